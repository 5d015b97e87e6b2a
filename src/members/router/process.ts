/** Starts, adopts and stops the routers of this host. A router outlives the agent that started it. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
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
import { readText, writeDurably } from '../../system/durable.ts';
import { giveTo } from '../../system/os-user.ts';
import { belongsTo, isAlive, type ProcessId } from '../../system/proc.ts';
import { reach } from '../../system/reach.ts';
import { socketIn } from '../../topology/lines.ts';
import { readTail } from '../../system/files.ts';
import { readyLine } from '../../router/ready.ts';

const WHAT = 'the router';

/** The folder that belongs to the router's account. Root does not open anything in it. */
const runDir = (dir: string): string => join(dir, 'run');
const configFile = (dir: string): string => join(dir, 'router.json');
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
  replaces: ProcessId | null = null,
): Promise<void> {
  const file: RouterFile = {
    ...config,
    replaces,
    dir: await reach(runDir(dir), user),
    feed: socketIn(await reach(feed, user)),
  };
  await writeDurably(configFile(dir), `${JSON.stringify(file, null, 2)}\n`, {
    mode: 0o600,
    owner: user,
  });
}

/** The configuration that was written last, or null. */
export async function readConfig(dir: string): Promise<RouterConfig | null> {
  const text = await readText(configFile(dir));
  if (text === null) return null;
  const { dir: _, feed: __, replaces: ___, ...config } = JSON.parse(text) as RouterFile;
  return config;
}

/**
 * @param replaces the running router whose place the new one takes: it stops when the new one is ready
 * @throws the error that the router reports, such as `port-in-use`
 */
export async function startRouter(
  place: RouterPlace,
  config: RouterConfig,
  replaces: ProcessId | null = null,
): Promise<Companion> {
  const {
    dir,
    account: { user },
  } = place;
  await mkdir(runDir(dir), { recursive: true, mode: 0o700 });
  await giveTo(runDir(dir), user);
  await writeConfig(place, config, replaces);
  const log = logFile(dir);
  return startCompanion({
    what: WHAT,
    program: config.datanodes === undefined ? 'router' : 'sharding',
    configFile: configFile(await reach(dir, user)),
    logFile: log,
    user,
    cgroup: null,
    ready: async (pid) => (await readTail(log)).includes(readyLine(pid)),
  });
}

/** The router that an earlier agent has started, or null. */
export async function adoptRouter({
  dir,
  account,
}: Pick<RouterPlace, 'dir' | 'account'>): Promise<Companion | null> {
  const id = await account.run(findProcess, { dir: await reach(runDir(dir), account.user) });
  return id !== null && isAlive(id) && belongsTo(id.pid, account.user) ? adoptCompanion(id) : null;
}

export const stopRouter = (router: Companion): Promise<void> => stopCompanion(router, WHAT);
