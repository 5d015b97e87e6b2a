/**
 * Runs a router as a single process without a supervisor, as the coordinators of sharded clusters
 * run. The configuration file contains a RouterFile as JSON, and must have mode 0600 because it
 * holds a password and a key. SIGHUP reloads it.
 */
import { mkdirSync, readFileSync } from 'node:fs';
import { claimFolder } from '../system/companion.ts';
import { endWith, log } from '../system/companion-log.ts';
import { PgorbitError } from '../system/errors.ts';
import { giveUpRoot } from '../system/give-up-root.ts';
import { readyLine } from './ready.ts';
import type { RouterConfig } from './router.ts';
import { loadParser } from './statement.ts';
import { decodeText } from '../contract/format.ts';
import { COORDINATOR_FILE } from '../contract/router.ts';

export interface RouterFile extends RouterConfig {
  /** The folder that belongs to the router's account. */
  dir: string;
  /** The agent's topology feed. */
  feed: string;
}

interface Running {
  /** Applies the only setting that can change while clients are connected: the certificate. */
  use(config: RouterConfig): void;
  stop(): Promise<void>;
}

/**
 * Starts a router that accepts clients.
 * @param reload reads the configuration again
 */
export type Start = (
  config: RouterFile,
  reload: () => Promise<void>,
  log: (text: string) => void,
) => Promise<Running>;

const STOP_MS = 9_000;

async function run(file: string | undefined, start: Start): Promise<void> {
  if (file === undefined)
    throw new PgorbitError('usage', 'the router needs the path of its configuration');
  const read = (): RouterFile => decodeText(COORDINATOR_FILE, readFileSync(file), file);
  const config = read();
  const { dir } = config;
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  const lock = await claimFolder(dir, 'router');
  await loadParser();
  const reload = async (): Promise<void> => router.use(read());
  const warn = (text: string): void => log('warning', text);
  const router = await start(config, reload, warn);
  process.on('SIGHUP', () => {
    reload().catch((error: unknown) => log('error', String(error)));
  });
  let stopping = false;
  const stop = (): void => {
    if (stopping) process.exit();
    stopping = true;
    // A client that does not read its results must not keep this process from exiting.
    setTimeout(() => process.exit(), STOP_MS).unref();
    const stopped = router.stop();
    lock
      .release()
      .then(() => stopped)
      .catch((error: unknown) => {
        log('error', String(error));
        process.exitCode = 1;
      });
  };
  process.on('SIGTERM', stop);
  process.on('SIGINT', stop);
  // The agent may send signals from now on.
  log('info', readyLine(process.pid));
}

export function runProgram(start: Start): void {
  giveUpRoot();
  run(process.argv[2], start).catch(endWith);
}
