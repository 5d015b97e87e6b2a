/**
 * Restores the data of a branch in a process of its own (control/branch/main.ts), so that copying
 * never delays a heartbeat of the agent.
 */
import { once } from 'node:events';
import type { CopyPlace } from '../../backup/copy/copy.ts';
import type { EngineSpec } from '../../model/spec.ts';
import { PgorbitError, type ErrorReport } from '../../system/errors.ts';
import { programFile } from '../../system/programs.ts';
import type { OnStep } from './context.ts';
import { forkBehind } from '../../system/priority.ts';

export interface RestoreJob {
  home: string;
  repository: string;
  keyFile: string | undefined;
  /** The name of the database system's folder in the repository. */
  system: string;
  target: string;
  engine: EngineSpec;
  /** Its folder exists, and is empty. */
  place: CopyPlace;
}

export interface Restored {
  label: string;
  lsn: string;
}

export type RestoreNews =
  | { step: string; detail?: string }
  | { restored: Restored }
  | { error: ErrorReport };

/** Resolves or throws only when the process has exited, so that the caller may remove its files. */
export async function restoreInChild(
  job: RestoreJob,
  onStep: OnStep,
  signal: AbortSignal,
): Promise<Restored> {
  signal.throwIfAborted();
  const child = forkBehind(programFile('branch'), [], { execArgv: [] });
  const outcome: { restored?: Restored; error?: ErrorReport } = {};
  child.on('message', (news: RestoreNews) => {
    if ('step' in news) onStep(news.step, news.detail);
    else Object.assign(outcome, news);
  });
  const abort = (): void => void child.kill('SIGTERM');
  signal.addEventListener('abort', abort);
  child.send(job);
  const [code, killedBy] = (await once(child, 'close').finally(() =>
    signal.removeEventListener('abort', abort),
  )) as [number | null, string | null];
  signal.throwIfAborted();
  if (outcome.restored !== undefined) return outcome.restored;
  throw PgorbitError.fromReport(
    outcome.error ?? {
      code: 'operation-failed',
      message: `the process that restores the backup has ended (${killedBy ?? `exit code ${code}`})`,
      hint: "see the agent's log, and try again",
    },
  );
}
