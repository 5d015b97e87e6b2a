/** Passes the logs of a container's hosts on to its own. The files remain, for `pgorbit logs`. */
import { listAgents } from '../../common/client/admin.ts';
import { logsOfHost } from '../../members/host-logs.ts';
import type { Log } from '../../system/log.ts';
import { followLog, type LogPlace } from '../../system/tail.ts';

/** A file that grows faster than this many chunks in a round must not hold the others up. */
const CHUNKS = 8;

interface Source {
  file: string;
  fields: { host: string; source: string; group?: string; member?: string };
}

export class LogRelay {
  readonly #home: string;
  readonly #log: Log;
  readonly #places = new Map<string, LogPlace>();

  /** What earlier containers have logged is left out. */
  static async open(home: string, log: Log): Promise<LogRelay> {
    const relay = new LogRelay(home, log);
    for (const { file } of await sourcesIn(home))
      relay.#places.set(file, await followLog(file, { offset: -1 }, 0));
    return relay;
  }

  private constructor(home: string, log: Log) {
    this.#home = home;
    this.#log = log;
  }

  /** Passes on the new lines. Calls must not overlap. */
  async pass(): Promise<void> {
    for (const { file, fields } of await sourcesIn(this.#home))
      for (let left = CHUNKS; left > 0; left--) {
        const { text, ...place } = await followLog(
          file,
          this.#places.get(file) ?? { offset: 0 },
          0,
        );
        this.#places.set(file, place);
        if (text === '') break;
        for (const line of text.trimEnd().split('\n')) {
          // A client can put any text into a server's log, which must not pass for an event.
          const { level, msg, time: _, ...rest } = fields.source === 'agent' ? parsed(line) : {};
          this.#log[level === 'warn' || level === 'error' ? level : 'info'](
            { ...rest, ...fields },
            typeof msg === 'string' ? msg : line,
          );
        }
      }
  }
}

function parsed(line: string): Record<string, unknown> {
  try {
    return line.startsWith('{') ? JSON.parse(line) : {};
  } catch {
    return {};
  }
}

async function sourcesIn(home: string): Promise<Source[]> {
  const found: Source[] = [];
  for (const { cluster, host } of await listAgents(home))
    for (const { file, ...fields } of await logsOfHost(home, cluster, host))
      found.push({ file, fields: { host, ...fields } });
  return found;
}
