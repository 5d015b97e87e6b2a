/**
 * Detaching a member, which becomes a cluster of its own: which members may detach, and what is
 * reported about a member whose detachment is incomplete.
 */
import { createHmac } from 'node:crypto';
import type { ClusterView } from '../documents.ts';
import { PgorbitError, type ErrorReport } from '../../system/errors.ts';
import type { ClusterRef } from '../../model/report.ts';
import type { MemberRecord } from '../../model/record.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import { sleep } from '../../system/lifecycle.ts';

/**
 * A cluster without a leading agent counts as lost after this time. Before that, its agents may
 * still be electing one, or this agent may just have started.
 */
const LOST_MS = 10_000;
const POLL_MS = 50;

/**
 * The error of a member that has begun to detach and therefore does nothing in its old cluster any
 * more.
 */
export const detachingError = (
  name: string,
  { cluster }: ClusterRef,
): ErrorReport & { hint: string } => ({
  code: 'not-ours',
  message: `${name} has begun to become the cluster ${cluster}, and takes no part here any more`,
  hint: `run that command again, or: pgorbit remove ${name}`,
});

/**
 * The accounts of the new cluster. If a replica or a primary detaches, the replication password
 * changes: members that followed it would otherwise find, at the old address, a server with their
 * own history but on another timeline. The new password is derived from the old one and the new
 * cluster's id, so that a repeated call gives the same result.
 */
export function secretsAfter(
  secrets: SecretsDocument,
  role: MemberRecord['role'],
  { clusterId }: ClusterRef,
): SecretsDocument {
  if (role === 'standby') return secrets;
  const { user, password } = secrets.replication;
  return {
    ...secrets,
    replication: {
      user,
      password: createHmac('sha256', password).update(clusterId).digest('base64url').slice(0, 24),
    },
  };
}

/**
 * Checks that a member may detach. A standby always may, because the cluster does not depend on it.
 * Any other member may count in an election, so it may detach only if the cluster has lost its
 * majority and so can't hold an election.
 * @param led returns whether a leading agent acknowledges this host's reports
 * @throws `usage`, `unsafe`
 */
export async function mustBeFree(
  view: Pick<ClusterView, 'cluster' | 'site'>,
  group: string,
  { name, role }: MemberRecord,
  led: () => boolean,
  signal: AbortSignal,
): Promise<void> {
  if (role === 'standby') return;
  const spec = view.cluster?.document.spec;
  if (spec?.groups[group] === undefined || traitsOf(spec.groups[group]).onVolume)
    throw new PgorbitError(
      'usage',
      `${name} is not a standby, and its data are on the group's volume`,
      { hint: '`pgorbit status`' },
    );
  if (view.site !== null)
    throw new PgorbitError(
      'unsafe',
      `${spec.cluster} has another site: detaching ${name} would leave that site without its source`,
      { hint: 'on the other site: pgorbit site promote --force' },
    );
  for (
    const end = performance.now() + LOST_MS;
    performance.now() < end;
    await sleep(POLL_MS, signal)
  ) {
    if (led())
      throw new PgorbitError(
        'unsafe',
        `the agents of ${spec.cluster} have a majority: they decide who is its primary`,
        { hint: `pgorbit switchover --to ${name}` },
      );
  }
}
