/** Tells the archiving hosts of a cluster on this machine that their archive seems to have a gap. */
import type { Gap } from '../../backup/gaps.ts';
import { withCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { archivingHosts } from '../../contract/repositories.ts';

const TIMEOUT_MS = 8_000;

/**
 * Resolves when the status shows what they have found. It never rejects: the cluster may be stopped
 * or lost, or refuse the call, and its agents list the archive each hour in any case. A list does not
 * show a damaged segment, so the user is warned if they have not heard of one.
 */
export async function reportGap(control: Control, { cluster: name, ...gap }: Gap): Promise<void> {
  const late = new AbortController();
  const timer = setTimeout(() => late.abort(), TIMEOUT_MS);
  const signal = AbortSignal.any([control.signal, late.signal]);
  const isTold = await withCluster({ ...control, signal, wantedCluster: name }, async (cluster) => {
    const { agents, groups } = await cluster.status();
    cluster.learn(agents);
    const calls = await Promise.allSettled(
      archivingHosts(groups, gap.group).map((host) =>
        cluster.callHost(host, 'POST /v1/backups/look', gap, { signal }),
      ),
    );
    return calls.length > 0 && calls.every(({ status }) => status === 'fulfilled');
  }).catch(() => false);
  clearTimeout(timer);
  if (!isTold && gap.segment !== undefined)
    control.progress.warn(
      `cluster ${name} could not be told of the damaged segment ${gap.segment}. If it still archives here, its status is wrong until you run \`pgorbit backup verify\` on one of its hosts`,
    );
}
