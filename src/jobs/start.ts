/** Starts the jobs of main.ts, with the privileges of the agent. It imports only their types. */
import { type Gap, noteGap } from '../backup/gaps.ts';
import type { LockOut } from '../model/lock-out.ts';
import { runJob, type Job } from '../system/job.ts';
import type { ScheduleNews } from './backup/messages.ts';
import type { ConvergeNews } from './declared/converge.ts';
import type { Jobs, Order } from './main.ts';
import type { DeltaJob } from './restore/delta.ts';
import type { PreparationJob } from './restore/prepare.ts';

interface Progress {
  doing: string;
  detail: string;
}

interface News {
  schedule: ScheduleNews;
  lockOuts: LockOut;
  converge: ConvergeNews;
  archive: Partial<Progress>;
  undo: Progress | { warning: string };
}

const NAMES: Partial<Record<keyof Jobs, string>> = {
  prepare: 'the process of the restore',
  delta: 'the process of the restore',
  branch: 'the process of the restore',
  undo: 'the process of the undo',
  archive: 'the archiving process',
  compare: 'the process that compares the roles and databases',
  converge: 'the process that sets up the roles and databases',
  wanted: 'the process that reads the manifest',
};

export const startJob = <Kind extends keyof Jobs>(
  kind: Kind,
  input: Parameters<Jobs[Kind]>[1],
  signal: AbortSignal,
  onNews: (news: Kind extends keyof News ? News[Kind] : Progress) => void = () => {},
): Job<Awaited<ReturnType<Jobs[Kind]>>> =>
  runJob({
    program: 'job',
    input: { kind, input } satisfies Order,
    name: NAMES[kind] ?? 'the backup process',
    hint: kind === 'schedule' ? "see the agent's log" : "see the agent's log, and try again",
    signal,
    // It only reads, and must not delay the agent's exit.
    ...(kind === 'lockOuts' && { graceMs: 0 }),
    // They have nothing to clean up, and notice no signal while they hash passwords.
    ...((kind === 'compare' || kind === 'converge') && { graceMs: 0 }),
    // An interrupted command exits after three seconds.
    ...(kind === 'archive' && { graceMs: 2_500 }),
    onNews: (news: object) => ('gap' in news ? noteGap(news.gap as Gap) : onNews(news as never)),
  });

export const prepareRestore = (
  job: PreparationJob,
  signal: AbortSignal,
  onProgress: (news: Progress) => void,
): ReturnType<Jobs['prepare']> => startJob('prepare', job, signal, onProgress).result;

export const deltaRestore = (
  job: DeltaJob,
  signal: AbortSignal,
  onProgress?: (news: Progress) => void,
): ReturnType<Jobs['delta']> => startJob('delta', job, signal, onProgress).result;
