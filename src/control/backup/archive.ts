/** `pgorbit backup archive`. Its writes block, so a job makes them, and the command stays in control. */
import { timeoutIn, unanswered } from '../../backup/open-store.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import type { ArchiveJob } from '../../jobs/backup/archive.ts';
import { groupOf } from '../../jobs/backup/take.ts';
import { startJob } from '../../jobs/start.ts';
import { repositoryAt } from '../../contract/repositories.ts';
import { PgorbitError } from '../../system/errors.ts';

/** Time is counted in ticks, so that a suspension of both processes does not count. */
const TICK_MS = 250;

/**
 * Archives WAL until the caller's signal aborts. Throws `locked` if the cluster itself already
 * archives to this repository, and `timed-out` if a write hangs.
 */
export async function archiveOf(
  { home, cwd, env, signal, progress }: Control,
  cluster: Cluster,
  request: Pick<ArchiveJob, 'repository' | 'source' | 'zstd'> & { group: string | undefined },
): Promise<void> {
  const group = await groupOf(cluster, request.group);
  const { where } = request.repository;
  if (repositoryAt(group, where) !== undefined)
    throw new PgorbitError('locked', `cluster ${cluster.name} archives to ${where} by itself`, {
      hint: 'nothing has to be done: `pgorbit status` shows how far it is. Name another repository for a second archive',
    });
  const timeoutMs = timeoutIn(env);
  const hung = new AbortController();
  let silentMs = -Infinity;
  const timer = setInterval(() => {
    if ((silentMs += TICK_MS) >= timeoutMs) hung.abort(unanswered(where, timeoutMs));
  }, TICK_MS);
  let step = '';
  const job = {
    ...request,
    home,
    cwd,
    cluster: cluster.name,
    clusterId: cluster.id,
    group: group.name,
  };
  await startJob('archive', job, AbortSignal.any([signal, hung.signal]), ({ doing, detail }) => {
    silentMs = 0;
    if (doing !== undefined && doing !== step) progress.step((step = doing));
    if (detail) progress.detail(detail);
  }).result.finally(() => clearInterval(timer));
  hung.signal.throwIfAborted();
}
