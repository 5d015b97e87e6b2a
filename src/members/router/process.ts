/**
 * Starts, adopts and stops the routers of this host. A router outlives the agent that started it, and
 * so does the supervisor of a PgBouncer, which has the same folder and files.
 */
import { join } from 'node:path';
import { stat } from '../../system/paths/fs.ts';
import { PREDECESSOR, readyLine } from '../../router/index.ts';
import type { Account } from '../../system/account.ts';
import {
  adoptCompanion,
  companionOf,
  startCompanion,
  stopCompanion,
  type Companion,
} from '../../system/companion.ts';
import { readText, writeDurably } from '../../system/durable.ts';
import { fatalIn } from '../../system/companion-log.ts';
import { PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { isAlive, sendSignal, type ProcessId } from '../../system/proc.ts';
import { programFile } from '../../system/programs.ts';
import { reach } from '../../system/reach.ts';
import { socketIn } from '../../topology/lines.ts';
import { readTail } from '../../system/files.ts';
import { until } from '../../system/wait.ts';
import { decodeIfSound } from '../../contract/format.ts';
import {
  encodeConfig,
  SUPERVISOR_FILE,
  type ProxyConfig,
  type StoredConfig,
  type SupervisorFile,
} from '../../contract/router.ts';
import { VERSIONS } from '../../contract/versions.ts';
import { requirePgBouncer } from '../../engine/pgbouncer.ts';
import { findSingleProcess } from './compat.ts';
import { kill, stopPgBouncer } from '../pgbouncer/state.ts';

const WHAT = 'the router';
const RELOAD_MS = 60_000;
const POLL_MS = 20;
/**
 * A worker's heap grows with its clients and their prepared statements. Its other objects live for
 * one request. V8 enlarges the young generation only while many of them survive, as when hundreds of
 * clients wait for a connection; a small one would then pass them all to the old generation. V8's
 * optimizing compiler would waste memory on the SQL parser, which runs once for each kind of statement.
 */
const WORKER_FLAGS = ['--max-old-space-size=2048', '--max-semi-space-size=16', '--liftoff-only'];

/** A coordinator holds the rows that statements copy between nodes (sharding/execute/collect.ts). */
const COORDINATOR_FLAGS = ['--max-old-space-size=4096'];

const supervisorFile = (dir: string): string => join(dir, 'supervisor.json');
export const logFile = (dir: string): string => join(dir, 'router.log');

/** Where a router runs. */
export interface RouterPlace {
  /** The router's folder, which belongs to the agent. */
  dir: string;
  /** The folder of the agent's topology feed. */
  feed: string;
  account: Account;
}

/** The programs of the supervisors, and their names in errors. */
const SUPERVISORS = {
  router: { program: 'router', what: WHAT },
  coordinator: { program: 'router', what: WHAT },
  pgbouncer: { program: 'pgbouncer', what: 'the supervisor of PgBouncer' },
} as const;

/** The command that the supervisor runs. With `dir`, a process listing shows a worker's router. */
async function workerCommand(config: ProxyConfig, dir: string): Promise<string[]> {
  const node = [process.execPath, '--expose-gc'];
  switch (config.kind) {
    case 'router':
      return [...node, ...WORKER_FLAGS, programFile('router-worker'), dir];
    case 'coordinator':
      return [...node, ...COORDINATOR_FLAGS, programFile('sharding'), dir];
    case 'pgbouncer':
      return [await requirePgBouncer(config.pgbouncer.settings)];
  }
}

/** Writes the configuration, which contains a password and a key. */
async function writeConfig(
  { dir, feed, account: { user } }: RouterPlace,
  config: ProxyConfig,
): Promise<void> {
  const file: SupervisorFile = {
    ...encodeConfig(config),
    feed: socketIn(await reach(feed, user)),
    worker: await workerCommand(config, dir),
    supervisor: VERSIONS.supervisor,
  };
  await writeDurably(supervisorFile(dir), `${JSON.stringify(file, null, 2)}\n`, { mode: 0o600 });
}

/** The configuration that the last process has got; null if there is none. */
export async function storedConfig(dir: string): Promise<StoredConfig | null> {
  const text = await readText(supervisorFile(dir));
  return text === null ? null : decodeIfSound(SUPERVISOR_FILE, text, supervisorFile(dir));
}

/**
 * @param predecessor a coordinator without a supervisor, which the new router stops; or the former
 * supervisor of a PgBouncer
 * @throws the error that the router reports, such as `port-in-use`
 */
export async function startRouter(
  place: RouterPlace,
  config: ProxyConfig,
  predecessor?: ProcessId,
): Promise<Companion> {
  await writeConfig(place, config);
  const log = logFile(place.dir);
  if (config.kind === 'pgbouncer') await kill(predecessor ?? null);
  return startCompanion({
    ...SUPERVISORS[config.kind],
    configFile: supervisorFile(place.dir),
    logFile: log,
    user: place.account.user,
    cgroup: null,
    environment: { ...(predecessor && { [PREDECESSOR]: JSON.stringify(predecessor) }) },
    ready: async (pid, logFrom) => (await readTail(log, logFrom)).includes(readyLine(pid)),
  });
}

/**
 * Makes a supervisor load a configuration, and waits until it applies to new clients.
 * @throws the error that the router reports; the router then keeps its old configuration
 */
export async function reloadRouter(
  place: RouterPlace,
  config: ProxyConfig,
  { id }: Companion,
): Promise<void> {
  const log = logFile(place.dir);
  await writeConfig(place, config);
  const { size } = await stat(log);
  sendSignal(id.pid, 'SIGHUP');
  const deadline = performance.now() + RELOAD_MS;
  while (isAlive(id) && performance.now() < deadline) {
    await sleep(POLL_MS);
    const said = await readTail(log, size);
    if (said.includes(readyLine(id.pid))) return;
    const failure = fatalIn(said);
    if (failure !== null) throw PgorbitError.fromReport(failure);
  }
  throw new PgorbitError(
    'operation-failed',
    'the router has not taken over its new configuration',
    { hint: `see ${log}` },
  );
}

/** The router that an earlier agent has started, or null. */
export async function adoptRouter({
  dir,
  account,
}: Pick<RouterPlace, 'dir' | 'account'>): Promise<Companion | null> {
  const id = companionOf(dir) ?? (await findSingleProcess(dir, account));
  return id && adoptCompanion(id);
}

/** Asks the router to stop when its transactions have ended, and waits for that. */
export async function drainRouter(
  { id }: Companion,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<void> {
  if (isAlive(id)) sendSignal(id.pid, 'SIGINT');
  await until(() => !isAlive(id), timeoutMs, POLL_MS, signal);
}

export async function stopRouter(dir: string, router: Companion | null): Promise<void> {
  if (router !== null) await stopCompanion(router, WHAT);
  await stopPgBouncer(dir);
}
