/**
 * The router's program, which is its supervisor: `node main.js CONFIG.json`. The file contains a
 * SupervisorFile. It names a command and holds secrets, so only the agent's account may have access.
 *
 * SIGHUP has the configuration read again, and SIGUSR2 replaces the workers in any case.
 */
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { claimFolder } from '../system/companion.ts';
import { endWith, fatalLine, log } from '../system/companion-log.ts';
import { PgorbitError, toReport } from '../system/errors.ts';
import { SUPERVISOR_VERSION } from './channel.ts';
import { readyLine } from './ready.ts';
import { Supervisor, type SupervisorConfig } from './supervisor.ts';

export interface SupervisorFile extends SupervisorConfig {
  /** The SUPERVISOR_VERSION that the workers need. */
  supervisor: number;
}

async function run(file: string | undefined): Promise<void> {
  if (file === undefined)
    throw new PgorbitError('usage', 'the router needs the path of its configuration');
  const read = (): SupervisorFile => {
    const config = JSON.parse(readFileSync(file, 'utf8')) as SupervisorFile;
    if (config.supervisor !== SUPERVISOR_VERSION)
      endWith(new PgorbitError('operation-failed', 'this version of pgorbit restarts the router'));
    return config;
  };
  const lock = await claimFolder(dirname(file), 'router');
  const supervisor = new Supervisor(read, (text) => log('warning', text));
  const load = async (restart: boolean): Promise<void> => {
    await supervisor.load({ restart });
    log('info', readyLine(process.pid));
  };
  // The agent finds the reason in the log, as after a start that has failed.
  const report = (error: unknown): void =>
    void process.stderr.write(fatalLine(new Date().toISOString(), toReport(error)));
  const stop = async (): Promise<void> => {
    await supervisor.stop();
    await lock.release();
    process.exit();
  };
  process.on('SIGHUP', () => void load(false).catch(report));
  process.on('SIGUSR2', () => void load(true).catch(report));
  for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => void stop().catch(endWith));
  await load(false);
}

run(process.argv[2]).catch(endWith);
