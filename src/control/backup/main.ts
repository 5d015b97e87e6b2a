/**
 * The child process in which an agent takes or lists backups (agent/api/backups.ts), or follows a
 * group's schedule (agent/host/backups.ts). If the agent ends it or exits, it gives up an incomplete
 * backup and exits.
 */
import type { BackupJob, BackupResult, KnownCluster } from '../../agent/api/backups.ts';
import type { ScheduleOrders } from '../../agent/host/backups.ts';
import { toReport } from '../../system/errors.ts';
import type { Control } from '../control.ts';
import { backUp } from './back-up.ts';
import { stateOf } from './job.ts';
import { Scheduler } from './scheduler.ts';
import { placeOf } from './repository.ts';
import { listStored, plainBackup } from './stored.ts';
import { inheritBook } from '../../system/addresses.ts';

const ending = new AbortController();
for (const event of ['SIGTERM', 'disconnect']) process.on(event, () => ending.abort());

const checks: BackupResult<object>['checks'] = [];

const ignore = (): void => {};

function controlFor({ home, document: { spec } }: KnownCluster): Control {
  return {
    home,
    // The default repository must not depend on the shell in which the agent was started.
    env: { ...process.env, PGORBIT_BACKUPS: undefined },
    cwd: '/',
    wantedCluster: spec.cluster,
    timeoutMs: undefined,
    signal: ending.signal,
    progress: {
      step: ignore,
      detail: ignore,
      done: ignore,
      note: ignore,
      warn: ignore,
      report: ignore,
      background: undefined,
    },
  };
}

async function carryOut(job: BackupJob): Promise<object> {
  const { spec } = job.document;
  const control = controlFor(job);
  const { group, repository: named, source, checkpoint = 'fast' } = job.request;
  if (job.call === 'GET /v1/backups') {
    const place = await placeOf(control, {
      option: '--from',
      named,
      group,
      spec: async () => spec,
      known: async () => spec,
    });
    const list = await listStored(control, {
      from: place.where,
      keyFile: place.keyFile,
      ...(group && { group }),
    });
    return { ...list, backups: list.backups.map(plainBackup) };
  }
  const cluster = stateOf(() => job);
  const incremental = job.request.incremental === true ? { from: null } : null;
  const request = { group, source, checkpoint, incremental, rate: job.request.rate ?? null };
  const parts = await backUp(
    control,
    cluster,
    { to: named },
    { ...request, noteCheck: async (check) => checks.push(check) },
  );
  return { repository: parts[0]!.system.store.where, backups: parts.map(({ info }) => info) };
}

const reply = (result: object): unknown =>
  process.send?.({ ...result, checks }, () => process.exit());

async function follow(first: ScheduleOrders): Promise<void> {
  let orders = first;
  process.on('message', (newer: ScheduleOrders) => (orders = newer));
  let sent: Promise<unknown> = Promise.resolve();
  const tell = (news: object): void =>
    void (sent = new Promise((resolve) => process.send?.(news, resolve)));
  await new Scheduler(controlFor(first), () => orders, tell).run();
  await sent;
  process.exit();
}

inheritBook();
process.once('message', (job: BackupJob | ScheduleOrders) => {
  if (job.call === 'schedule') return void follow(job);
  carryOut(job).then(
    (answer) => reply({ answer }),
    (error: unknown) => reply({ error: toReport(error) }),
  );
});
