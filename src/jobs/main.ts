/** The program in which an agent does long work, as with a backup repository. start.ts starts it. */
import { once } from 'node:events';
import { onFirstGap } from '../backup/gaps.ts';
import type { wantedBy } from '../common/change.ts';
import type { Control } from '../common/control.ts';
import { inheritBook } from '../system/addresses.ts';
import { serveJob, tellParent } from '../system/job.ts';
import type { ArchiveJob } from './backup/archive.ts';
import { answerCall, windowOf } from './backup/calls.ts';
import { readLockOuts } from './backup/lock-outs.ts';
import type { ScheduleOrders } from './backup/messages.ts';
import { Scheduler } from './backup/scheduler.ts';
import type { ConvergeJob } from './declared/converge.ts';
import type { compare } from './declared/survey.ts';
import { restoreBranch } from './restore/branch.ts';
import { deltaRestore } from './restore/delta.ts';
import { prepareData } from './restore/prepare.ts';
import type { UndoJob } from './undo/tasks.ts';

/** Each piece of news may make the agent send a report. */
const DETAIL_MS = 500;

async function schedule(control: Control, orders: ScheduleOrders): Promise<void> {
  const scheduler = new Scheduler(control, () => orders, tellParent);
  process.on('message', (newer: ScheduleOrders) => {
    const isAsked = newer.looks !== orders.looks;
    orders = newer;
    if (isAsked) scheduler.lookAgain();
  });
  await scheduler.run();
}

const JOBS = {
  call: answerCall,
  window: windowOf,
  schedule,
  lockOuts: readLockOuts,
  prepare: prepareData,
  delta: deltaRestore,
  branch: restoreBranch,
  // The scheduler runs all the time, and need not hold this code.
  archive: async (control: Control, job: ArchiveJob) =>
    (await import('./backup/archive.ts')).archiveJob(control, job),
  undo: async (control: Control, job: UndoJob) =>
    (await import('./undo/tasks.ts')).answerTask(control, job),
  compare: async (_: Control, job: Parameters<typeof compare>[0]) =>
    (await import('./declared/survey.ts')).compare(job),
  converge: async ({ signal }: Control, job: ConvergeJob) =>
    (await import('./declared/converge.ts')).converge(job, async (news) => {
      tellParent(news);
      return (await once(process, 'message', { signal }))[0] as object;
    }),
  wanted: async (_: Control, job: Order['input'] & { of: Parameters<typeof wantedBy> }) =>
    (await import('../common/change.ts')).wantedBy(...job.of),
};
export type Jobs = typeof JOBS;

export interface Order {
  kind: keyof Jobs;
  /** `cluster` selects the backups in the repository. */
  input: { home: string; cluster: string };
}

function controlFor({ home, cluster }: Order['input'], signal: AbortSignal): Control {
  let doing = '';
  let sentAt = 0;
  const detail = (text: string): void => {
    if (text !== '' && performance.now() - sentAt < DETAIL_MS) return;
    sentAt = performance.now();
    tellParent({ doing, detail: text });
  };
  const step = (text: string): void => {
    doing = text;
    detail('');
  };
  const ignore = (): void => {};
  const silent = { done: ignore, note: ignore, warn: ignore, report: ignore };
  return {
    home,
    // The default repository must not depend on the shell in which the agent was started.
    env: { ...process.env, PGORBIT_BACKUPS: undefined },
    cwd: '/',
    wantedCluster: cluster,
    timeoutMs: undefined,
    signal,
    progress: { ...silent, step, detail, background: undefined },
  };
}

inheritBook();
serveJob(({ kind, input }: Order, signal) => {
  // The scheduler is the one that would be told. It reads the archive anew after a test restore.
  if (kind !== 'schedule') onFirstGap((gap) => tellParent({ gap }));
  return JOBS[kind](controlFor(input, signal), input as never);
});
