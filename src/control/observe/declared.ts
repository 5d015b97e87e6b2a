/** How the servers differ from the declared roles and databases, for `status` and `restore`. */
import { type Cluster, withNamedCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import type { StatusDocument } from '../../model/api.ts';
import { declares, type DeclaredReport, notChecked, withUnapplied } from '../../model/declared.ts';
import { toReport } from '../../system/errors.ts';

/** A server that hangs must not keep the status from being shown. */
const STATUS_MS = 10_000;

export interface Drift {
  group: string;
  message: string;
  /** Whether `pgorbit up` would repair it. */
  repairable: boolean;
}

export const driftIn = ({ group, drift, warnings }: DeclaredReport): Drift[] => [
  ...drift.map((message) => ({ group, message, repairable: true })),
  ...warnings.map((message) => ({ group, message, repairable: false })),
];

/**
 * Empty while no group accepts writes, and on a machine that may not manage the cluster.
 * @param last whether the leading agent's last comparison will do, whose age is then returned
 */
export async function readDrift(
  { signal }: Control,
  cluster: Cluster,
  { groups, agents }: StatusDocument,
  last: boolean,
): Promise<{ drift: Drift[]; ageMs?: number | undefined }> {
  const isUp = groups.some(({ state }) => state === 'healthy' || state === 'degraded');
  if (!isUp || !agents.some(({ state }) => state === 'leader')) return { drift: [] };
  const options = { signal, timeoutMs: STATUS_MS };
  try {
    const { groups: reports, ageMs } = await cluster.call('POST /v1/declared', { last }, options);
    return { drift: reports.map(withUnapplied).flatMap(driftIn), ageMs };
  } catch (error) {
    const { document } = await cluster
      .call('GET /v1/cluster', {}, options)
      .catch(() => ({ document: null }));
    const declaring = Object.values(document?.spec.groups ?? {}).filter(declares);
    const { message } = toReport(error);
    return { drift: declaring.flatMap(({ name }) => driftIn(notChecked(name, message))) };
  }
}

export function describeDrift({ group, message, repairable }: Drift): string {
  const advice = /^database ".*" is missing$/s.test(message)
    ? '`pgorbit up` creates an empty one; to get a dropped one back, see `pgorbit undo ls` first'
    : '`pgorbit up` repairs that';
  return `group ${group}: ${message}${repairable ? `; ${advice}` : ''}`;
}

/** For the end of a restore, which takes the roles and their passwords back in time, too. */
export const warnOfDrift = (control: Control, status: StatusDocument): Promise<void> =>
  withNamedCluster(control, status.cluster, async (cluster) => {
    for (const drift of (await readDrift(control, cluster, status, false)).drift)
      control.progress.warn(describeDrift(drift));
  });
