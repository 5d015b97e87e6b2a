/** Runs the child process that prepares the data of a restore (control/backup/prepare/main.ts). */
import type { Engine } from '../../engine/find.ts';
import type { PreparedData, RestoreReport, RestoreSource } from '../../model/restore.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { PgorbitError, type ErrorReport } from '../../system/errors.ts';
import { programFile } from '../../system/programs.ts';
import type { Room } from '../storage/storage.ts';
import { forkBehind } from '../../system/priority.ts';

export interface PreparationJob {
  /** Null if `dir` has data already, which only need a new timeline. */
  source: Extract<RestoreSource, { kind: 'backup' }> | null;
  home: string;
  cluster: string;
  group: string;
  systemIdentifier: string;
  dir: string;
  /** Takes the place of the free space that `dir` shows. */
  room?: Room | undefined;
  logFile: string;
  timeline: number;
  engine: Engine;
  secrets: SecretsDocument;
}

export type PreparationNews =
  | Pick<RestoreReport, 'doing' | 'detail'>
  | { prepared: Omit<PreparedData, 'suffix'> }
  | { error: ErrorReport };

/** Settles only when the process has exited, so that its folder can be renamed or deleted. */
export function prepareRestore(
  job: PreparationJob,
  signal: AbortSignal,
  onProgress: (news: Pick<RestoreReport, 'doing' | 'detail'>) => void,
): Promise<Omit<PreparedData, 'suffix'>> {
  signal.throwIfAborted();
  return new Promise((resolve, reject) => {
    const child = forkBehind(programFile('restore'), [], { execArgv: [] });
    const stop = (): boolean => child.kill();
    signal.addEventListener('abort', stop, { once: true });
    let last: PreparationNews | null = null;
    child.on('message', (news: PreparationNews) => {
      last = news;
      if ('doing' in news) onProgress(news);
    });
    child.on('error', reject);
    child.once('close', (code, killedBy) => {
      signal.removeEventListener('abort', stop);
      if (last !== null && 'prepared' in last) return resolve(last.prepared);
      if (last !== null && 'error' in last) return reject(PgorbitError.fromReport(last.error));
      const how = killedBy ?? `exit code ${code}`;
      reject(
        new PgorbitError('operation-failed', `the process of the restore has ended (${how})`, {
          hint: "see the agent's log, and run the command again",
        }),
      );
    });
    child.send(job);
  });
}
