/**
 * The child process in which an agent takes or lists backups (agent/api/backups.ts). It runs one job.
 * If the API client disconnects or the agent exits, it removes the incomplete backup and exits.
 */
import type { BackupJob, BackupResult } from '../../agent/api/backups.ts';
import { toReport } from '../../system/errors.ts';
import type { ClusterState } from '../cluster.ts';
import type { Control } from '../control.ts';
import { backUp } from './back-up.ts';
import { placeOf } from './repository.ts';
import { listStored, plainBackup } from './stored.ts';
import { inheritBook } from '../../system/addresses.ts';

const ending = new AbortController();
for (const event of ['SIGTERM', 'disconnect']) process.on(event, () => ending.abort());

const checks: BackupResult<object>['checks'] = [];

const ignore = (): void => {};

async function carryOut(job: BackupJob): Promise<object> {
  const { spec } = job.document;
  const control: Control = {
    home: job.home,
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
  const { group, repository: named, source, checkpoint = 'fast' } = job.request;
  if (job.call === 'GET /v1/backups') {
    const place = await placeOf(control, {
      option: '--from',
      named,
      group,
      spec: async () => spec,
    });
    const list = await listStored(control, { from: place.where, ...(group && { group }) });
    return { ...list, backups: list.backups.map(plainBackup) };
  }
  const cluster: ClusterState = {
    name: spec.cluster,
    authorities: job.authorities,
    status: async () => job.status,
    document: async () => job.document,
    secrets: async () => job.secrets,
  };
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

inheritBook();
process.once('message', (job: BackupJob) => {
  carryOut(job).then(
    (answer) => reply({ answer }),
    (error: unknown) => reply({ error: toReport(error) }),
  );
});
