/**
 * The router's main program, the supervisor of its workers: `node main.js CONFIG.json`. The file
 * contains a SupervisorFile. Only the agent's account may access it, because it holds secrets and a
 * command to run. SIGHUP reloads the configuration; SIGUSR2 also replaces the workers, even if
 * nothing has changed. SIGTERM ends all sessions at once, and SIGINT after their transactions.
 */
import { dirname } from 'node:path';
import { readFileSync } from '../system/paths/fs.ts';
import { claimFolder } from '../system/companion.ts';
import { endWith, fatalLine, log, logLine } from '../system/companion-log.ts';
import { PgorbitError, toReport, hasCode } from '../system/errors.ts';
import { replacePredecessor } from './compat.ts';
import { readyLine } from './ready.ts';
import { Supervisor, type SupervisorConfig } from './supervisor.ts';
import { decodeText } from '../contract/format.ts';
import { decodeConfig, SUPERVISOR_FILE } from '../contract/router.ts';
import { ownFolder } from '../system/paths/walk.ts';
import { writeFully } from '../system/log-output.ts';
import { inheritReserve, withReserve } from '../system/reserve.ts';

async function run(file: string | undefined): Promise<void> {
  if (file === undefined)
    throw new PgorbitError('usage', 'the router needs the path of its configuration');
  const read = (): SupervisorConfig => {
    try {
      return decodeConfig(decodeText(SUPERVISOR_FILE, readFileSync(file), file));
    } catch (error) {
      // The agent then starts a supervisor that can work with the new workers.
      if (hasCode(error, 'newer-release')) endWith(error);
      throw error;
    }
  };
  const lock = await claimFolder(ownFolder(dirname(file)), 'router');
  const supervisor = new Supervisor(read, (text) => log('warning', text));
  // The agent waits for these lines, so they are also written to a full disk.
  const answer = (line: string): Promise<void> =>
    withReserve(dirname(file), async () => writeFully(2, line)).catch(() => undefined);
  const load = async (restart: boolean): Promise<void> => {
    await supervisor.load({ restart });
    await answer(logLine('info', readyLine(process.pid)));
  };
  // Log a failed reload in the format of a failed start, so that the agent finds the reason.
  const report = (error: unknown): void =>
    void answer(fatalLine(new Date().toISOString(), toReport(error)));
  let released: Promise<void> | undefined;
  const stop = async (drain: boolean): Promise<void> => {
    await supervisor.stop(drain);
    await (released ??= lock.release());
    process.exit();
  };
  process.on('SIGHUP', () => void load(false).catch(report));
  process.on('SIGUSR2', () => void load(true).catch(report));
  for (const signal of ['SIGTERM', 'SIGINT'])
    process.on(signal, () => void stop(signal === 'SIGINT').catch(endWith));
  await replacePredecessor(supervisor, read);
  await load(false);
}

inheritReserve();
run(process.argv[2]).catch(endWith);
