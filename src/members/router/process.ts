/** Starts, adopts and stops the routers of this host. A router outlives the agent that started it. */
import { mkdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { SupervisorFile } from '../../router/main.ts';
import type { RouterFile } from '../../router/program.ts';
import type { RouterConfig } from '../../router/router.ts';
import { task, type Account } from '../../system/account.ts';
import {
  adoptCompanion,
  companionOf,
  startCompanion,
  stopCompanion,
  type Companion,
} from '../../system/companion.ts';
import { exists, readText, writeDurably } from '../../system/durable.ts';
import { fatalIn } from '../../system/companion-log.ts';
import { PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { giveTo } from '../../system/os-user.ts';
import { belongsTo, isAlive, sendSignal, type ProcessId } from '../../system/proc.ts';
import { programFile } from '../../system/programs.ts';
import { reach } from '../../system/reach.ts';
import { socketIn } from '../../topology/lines.ts';
import { readTail } from '../../system/files.ts';
import { readyLine } from '../../router/ready.ts';
import { VERSIONS } from '../../contract/versions.ts';
import { decodeText } from '../../contract/format.ts';
import { COORDINATOR_FILE } from '../../contract/router.ts';

const WHAT = 'the router';
const RELOAD_MS = 60_000;
const POLL_MS = 20;
/**
 * A worker's heap grows with its clients and their prepared statements. Its other objects live for
 * one message, so a larger young generation would only waste memory. So would V8's optimizing
 * compiler for the WebAssembly SQL parser, which runs once for each kind of statement.
 */
const WORKER_FLAGS = ['--max-old-space-size=2048', '--max-semi-space-size=2', '--liftoff-only'];

/** A coordinator holds the rows that statements copy between nodes (sharding/collect.ts). */
const COORDINATOR_HEAP_MB = 4096;

/** The folder that belongs to a coordinator's account. Root does not open anything in it. */
const runDir = (dir: string): string => join(dir, 'run');
const configFile = (dir: string): string => join(dir, 'router.json');
const supervisorFile = (dir: string): string => join(dir, 'supervisor.json');
export const logFile = (dir: string): string => join(dir, 'router.log');

const findProcess = task(
  'router-process',
  async ({ dir }: { dir: string }): Promise<ProcessId | null> => companionOf(dir),
);

/** Where a router runs. */
export interface RouterPlace {
  /** The router's folder, which belongs to the agent. */
  dir: string;
  /** The folder of the agent's topology feed. */
  feed: string;
  account: Account;
}

/** Writes the configuration, which contains a password and a key. */
export async function writeConfig(
  { dir, feed, account: { user } }: RouterPlace,
  config: RouterConfig,
): Promise<void> {
  const common = { ...config, feed: socketIn(await reach(feed, user)) };
  if (config.datanodes === undefined) {
    // `dir` is passed so that a process listing shows to which router a worker belongs.
    const worker = [process.execPath, ...WORKER_FLAGS, programFile('router-worker'), dir];
    const file: SupervisorFile = { ...common, worker, supervisor: VERSIONS.supervisor };
    return writeDurably(supervisorFile(dir), textOf(file), { mode: 0o600 });
  }
  await mkdir(runDir(dir), { recursive: true, mode: 0o700 });
  await giveTo(runDir(dir), user);
  const file: RouterFile = { ...common, dir: await reach(runDir(dir), user) };
  await writeDurably(configFile(dir), textOf(file), { mode: 0o600, owner: user });
}

const textOf = (file: object): string => `${JSON.stringify(file, null, 2)}\n`;

/** The configuration that was written last for a coordinator, or null. */
export async function readConfig(dir: string): Promise<RouterConfig | null> {
  const text = await readText(configFile(dir));
  if (text === null) return null;
  const { dir: _, feed: __, ...config } = decodeText(COORDINATOR_FILE, text, configFile(dir));
  return config;
}

/** @throws the error that the router reports, such as `port-in-use` */
export async function startRouter(place: RouterPlace, config: RouterConfig): Promise<Companion> {
  const {
    dir,
    account: { user },
  } = place;
  await writeConfig(place, config);
  const log = logFile(dir);
  return startCompanion({
    what: WHAT,
    ...(config.datanodes === undefined
      ? { program: 'router', configFile: supervisorFile(dir) }
      : {
          program: 'sharding',
          configFile: configFile(await reach(dir, user)),
          heapMb: COORDINATOR_HEAP_MB,
        }),
    logFile: log,
    user,
    cgroup: null,
    ready: async (pid) => (await readTail(log)).includes(readyLine(pid)),
  });
}

/** Whether the process is a router's supervisor, which can reload any configuration change. */
export const isSupervisor = (dir: string, { id }: Companion): boolean =>
  companionOf(dir)?.pid === id.pid;

/**
 * Makes a supervisor load a configuration, and waits until it applies to new clients.
 * @throws the error that the router reports; the router then keeps its old configuration
 */
export async function reloadRouter(
  place: RouterPlace,
  config: RouterConfig,
  { id }: Companion,
): Promise<void> {
  const log = logFile(place.dir);
  await writeConfig(place, config);
  const { size } = await stat(log);
  sendSignal(id.pid, 'SIGHUP');
  const until = performance.now() + RELOAD_MS;
  while (isAlive(id) && performance.now() < until) {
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
  const supervisor = companionOf(dir);
  if (supervisor !== null) return adoptCompanion(supervisor);
  if (!(await exists(runDir(dir)))) return null;
  const id = await account.run(findProcess, { dir: await reach(runDir(dir), account.user) });
  return id !== null && isAlive(id) && belongsTo(id.pid, account.user) ? adoptCompanion(id) : null;
}

export const stopRouter = (router: Companion): Promise<void> => stopCompanion(router, WHAT);
