/**
 * Stores the events of one agent as JSON lines in two files of limited size. The events are
 * numbered across restarts. Events that repeat are counted (repeats.ts).
 * They are written in the background, because the agent has to keep working while its disk hangs.
 */
import { dirname } from 'node:path';
import { appendFile, rename, stat } from '../../system/paths/fs.ts';
import { readTextSync, withFile } from '../../system/durable.ts';
import { Bell } from '../../system/lifecycle.ts';
import {
  EVENTS_AT_ONCE,
  type EventDraft,
  type OrbitEvent,
  type SharedEvent,
} from '../../system/event.ts';
import { decodeText } from '../../contract/format.ts';
import { EVENT } from '../../contract/home.ts';
import { Repeats } from './repeats.ts';
import { withReserve } from '../../system/reserve.ts';

export interface EventLogOptions {
  /** The newer file. The older one has the same name with `.1` appended. The folder must exist. */
  file: string;
  host: string;
  /** The maximum size of each file in bytes. The default is 1 MB. */
  limit?: number;
  /** Returns the current time in milliseconds. The default is Date.now. */
  now?: () => number;
  /** Called for each event that is added to the log. */
  onEvent?: (event: OrbitEvent) => void;
  /** Called if an event could not be written. The event is still kept in memory. */
  onError: (error: unknown, what: string) => void;
}

const DEFAULT_LIMIT = 1024 * 1024;
/**
 * How many events are kept in memory. This is enough for clients that follow the log as it grows.
 * Older events are read from the files.
 */
const RECENT = 200;

export class EventLog {
  readonly #options: EventLogOptions;
  readonly #limit: number;
  #size: number;
  /**
   * Whether a crash or a failed write may have left the last line incomplete. The next event then
   * starts a new line.
   */
  #torn: boolean;
  #sequence: number;
  /** The newest events in order, without gaps. */
  #recent: OrbitEvent[];
  #written: Promise<void> = Promise.resolve();
  readonly #waiters = new Set<Bell>();
  readonly #repeats = new Repeats();
  /** The ids of the shared events that the log has. */
  readonly #copied: Set<string>;

  constructor(options: EventLogOptions) {
    this.#options = options;
    this.#limit = options.limit ?? DEFAULT_LIMIT;
    const text = readTextSync(options.file) ?? '';
    this.#size = Buffer.byteLength(text);
    this.#torn = text !== '' && !text.endsWith('\n');
    const stored = [...parse(readTextSync(`${options.file}.1`) ?? ''), ...parse(text)];
    this.#copied = new Set(stored.flatMap(({ id }) => id ?? []));
    this.#recent = stored.slice(-RECENT);
    this.#sequence = this.#recent.at(-1)?.sequence ?? 0;
  }

  /** The sequence number of the newest event, or 0. */
  get sequence(): number {
    return this.#sequence;
  }

  /** The newest events, oldest first. */
  newest(): readonly OrbitEvent[] {
    return this.#recent;
  }

  /** Appends the event, unless it repeats and is only counted. */
  tell(draft: EventDraft): void {
    for (const event of this.#repeats.take(draft, performance.now())) this.append(event);
  }

  /** Appends the counts that are due, or `all` of them. */
  flush(which: 'due' | 'all'): void {
    for (const event of this.#repeats[which](performance.now())) this.append(event);
  }

  /** Appends the event, unless the log has it already. */
  copy(event: SharedEvent): void {
    if (!this.#copied.has(event.id)) this.append(event);
    this.#copied.add(event.id);
  }

  append(draft: EventDraft | SharedEvent): OrbitEvent {
    const event: OrbitEvent = {
      time: new Date((this.#options.now ?? Date.now)()).toISOString(),
      sequence: ++this.#sequence,
      host: this.#options.host,
      group: draft.group ?? null,
      member: draft.member ?? null,
      level: draft.level,
      kind: draft.kind,
      message: draft.by && !draft.saysWho ? `${draft.message} (by ${draft.by})` : draft.message,
      operation: draft.operation ?? null,
      ...(draft.count !== undefined && { count: draft.count }),
      ...(draft.by && { by: draft.by }),
      ...('id' in draft && { id: draft.id, time: draft.time }),
      ...(draft.changes && { changes: draft.changes }),
    };
    const line = `${JSON.stringify(event)}\n`;
    this.#written = this.#written
      .then(() => withReserve(dirname(this.#options.file), () => this.#write(line), 'minor'))
      .then(() => (event.sequence === this.#sequence ? this.#flush() : undefined))
      .catch((error: unknown) => this.#options.onError(error, 'writing the event log'));
    this.#recent.push(event);
    if (this.#recent.length > RECENT) this.#recent.shift();
    for (const waiter of this.#waiters) waiter.ring();
    this.#options.onEvent?.(event);
    return event;
  }

  /**
   * Returns at most `limit` events after `sequence`, oldest first. Events that are no longer in the
   * files are omitted.
   */
  after(sequence: number, limit: number): OrbitEvent[] {
    const oldest = this.#recent[0]?.sequence ?? 0;
    const inMemory = sequence >= oldest - 1;
    const stored = inMemory
      ? []
      : [
          ...parse(readTextSync(`${this.#options.file}.1`) ?? ''),
          ...parse(readTextSync(this.#options.file) ?? ''),
        ];
    const all = [...stored.filter((event) => event.sequence < oldest), ...this.#recent];
    return all.filter((event) => event.sequence > sequence).slice(0, limit);
  }

  /**
   * Returns up to EVENTS_AT_ONCE events after `afterSequence`. If there are none, waits up to `ms` for the
   * first one, or until `signal` aborts.
   */
  async wait(afterSequence: number, ms: number, signal?: AbortSignal): Promise<OrbitEvent[]> {
    // A client may have received events that were lost from the file in a crash. It continues with
    // the next event.
    const after = Math.min(afterSequence, this.#sequence);
    if (this.#sequence === after) {
      const appended = new Bell();
      this.#waiters.add(appended);
      await appended.wait(ms, signal);
      this.#waiters.delete(appended);
    }
    return this.after(after, EVENTS_AT_ONCE);
  }

  /** Resolves when all events so far are in the file, or could not be written. */
  written(): Promise<void> {
    return this.#written;
  }

  /** The events before a power loss are those that explain it. A burst of them shares one flush. */
  #flush(): Promise<void> {
    return withFile(this.#options.file, 'r', (handle) => handle.sync());
  }

  async #write(line: string): Promise<void> {
    const text = this.#torn ? `\n${line}` : line;
    try {
      if (this.#size > 0 && this.#size + text.length > this.#limit) {
        await rename(this.#options.file, `${this.#options.file}.1`);
        this.#size = 0;
      }
      await appendFile(this.#options.file, text, { mode: 0o600 });
      this.#size += Buffer.byteLength(text);
      this.#torn = false;
    } catch (error) {
      // If the disk is full, part of the line may have been written.
      this.#torn = true;
      this.#size = (await stat(this.#options.file).catch(() => null))?.size ?? 0;
      throw error;
    }
  }
}

/** Parses the events, and ignores lines that can't be read, as after a crash or on a full disk. */
function parse(text: string): OrbitEvent[] {
  return text.split('\n').flatMap((line) => {
    if (line === '') return [];
    try {
      return [decodeText(EVENT, line, 'an event')];
    } catch {
      return [];
    }
  });
}
