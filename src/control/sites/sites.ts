/**
 * Operations on two sites (linked clusters, one of which replicates the other): switchover
 * and promotion. The agents perform these operations, and continue if this process exits.
 */
import type { StatusDocument } from '../../model/api.ts';
import type { RecoveryPoint } from '../../model/report.ts';
import type { SiteStatus } from '../../model/site.ts';
import { PgorbitError } from '../../system/errors.ts';
import {
  type Cluster,
  isLeaderless,
  withCluster,
  withNamedCluster,
} from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { awaitReclones } from '../observe/reclones.ts';
import { checkedStatus, waitFor } from '../observe/wait.ts';

/** Allows for the shutdown checkpoints of the old primaries and for the promotions. */
const SWITCHOVER_MS = 300_000;
/** Before it begins a hand-over, the primary site looks for unlogged tables. */
const ASK_MS = 40_000;

export interface SwitchedOver {
  primary: string;
  epoch: number;
  status: StatusDocument;
}

/**
 * Makes `to` the primary site. If `to` is null, the current standby site is chosen.
 * @throws `operation-failed` if the agents have canceled the switchover
 */
export function switchSites(
  control: Control,
  to: string | null,
  acceptLoss: boolean,
): Promise<SwitchedOver> {
  const { progress, signal } = control;
  return withCluster(control, async (cluster) => {
    const before = siteOf(await cluster.status());
    await awaitReclones(control, cluster);
    const answer = await cluster.call(
      'POST /v1/site/switchover',
      { to, acceptLoss },
      { signal, timeoutMs: ASK_MS },
    );
    progress.background =
      'The sites continue in the background: `pgorbit status` on either side shows how far they are.';
    progress.step(`make ${answer.to} the primary site`);
    await waitFor(
      control,
      cluster,
      new Deadline(control, SWITCHOVER_MS),
      `for ${answer.to} to be the primary site`,
      (seen) => missingForSwitchover(cluster, seen, answer.to, before),
    );
    const status = await checkedStatus(control, cluster);
    progress.done();
    const site = siteOf(status);
    return { primary: answer.to, epoch: site.epoch, status };
  });
}

function siteOf(status: StatusDocument): SiteStatus {
  if (status.site !== undefined) return status.site;
  throw new PgorbitError('usage', `cluster ${status.cluster} is on its own: it has no other site`, {
    hint: '`standby_of` in the manifest of another cluster makes that one a site of this',
  });
}

/** Returns the groups that have no running primary yet. */
const withoutPrimary = ({ groups }: StatusDocument): StatusDocument['groups'] =>
  groups.filter(
    (group) =>
      group.primary === null ||
      group.members.find((member) => member.name === group.primary)?.state !== 'running',
  );

function missingForSwitchover(
  cluster: Cluster,
  status: StatusDocument,
  to: string,
  before: SiteStatus,
): string[] {
  const site = siteOf(status);
  const there = to === site.peer.cluster;
  if (there) {
    if (
      site.role === 'primary' &&
      site.handOver === null &&
      site.note !== null &&
      site.note !== before.note
    )
      throw new PgorbitError('operation-failed', site.note, {
        hint: '`pgorbit status` and `pgorbit events`',
      });
    if (site.role === 'standby' && site.peer.role === 'primary' && site.peer.writable) return [];
    return [
      site.role === 'primary'
        ? `${cluster.name} runs a checkpoint and stops`
        : `${to} has all WAL and takes over`,
    ];
  }
  const groups = withoutPrimary(status);
  if (site.role === 'primary' && site.handOver === null && groups.length === 0) return [];
  if (
    site.role === 'standby' &&
    site.peer.role === 'primary' &&
    before.peer.role === 'primary' &&
    site.peer.epoch === before.peer.epoch &&
    site.peer.answers &&
    site.note?.startsWith('the hand-over was canceled')
  )
    throw new PgorbitError('operation-failed', site.note);
  return [
    site.role === 'standby'
      ? `${site.peer.cluster} stops, and ${to} fetches what it lacks`
      : `${groups.map(({ name }) => name).join(', ')} gets a primary`,
  ];
}

/** Allows the site to replay all WAL that it has received before it is promoted. */
const PROMOTE_MS = 300_000;
/** Allows the agents one more attempt to reach the other site before they answer. */
const CALL_MS = 60_000;

export interface PromotedSite {
  cluster: string;
  epoch: number;
  /** For each group, the position up to which this site had WAL when it was promoted. */
  points: Record<string, RecoveryPoint>;
  status: StatusDocument;
}

/**
 * Makes this site the primary site after the other site is lost.
 * @throws `unsafe` if the other site still answers, or if `force` is not set
 */
export function promoteSite(control: Control, force: boolean): Promise<PromotedSite> {
  const { progress, signal } = control;
  return withCluster(control, async (cluster) => {
    const before = siteOf(await cluster.status());
    const { epoch, points } = await cluster.call(
      'POST /v1/site/promote',
      { force },
      { signal, timeoutMs: CALL_MS },
    );
    progress.background =
      'This site continues in the background: `pgorbit status` shows how far it is.';
    if (before.role === 'standby')
      progress.warn(
        `make sure that nothing writes to ${before.peer.cluster} until it answers again: its transactions that ${cluster.name} lacks are then discarded`,
      );
    progress.step(`make ${cluster.name} the primary site`);
    await waitFor(
      control,
      cluster,
      new Deadline(control, PROMOTE_MS),
      `for ${cluster.name} to accept writes`,
      (seen) => withoutPrimary(seen).map((group) => `group ${group.name}: ${group.reason}`),
    );
    const status = await checkedStatus(control, cluster);
    progress.done();
    // The new timeline begins exactly where the promoted member's WAL ended.
    for (const { name, timeline } of siteOf(status).groups) {
      const point = points[name];
      if (point !== undefined && timeline !== null)
        points[name] = { ...point, lsn: timeline.begin };
    }
    return { cluster: cluster.name, epoch, points, status };
  });
}

/**
 * Tells the primary site that this standby site is about to be destroyed. Otherwise the primary
 * site would keep WAL in the replication slot forever. Only prints a warning on failure.
 */
export async function leaveSite(control: Control, name: string): Promise<void> {
  try {
    await withNamedCluster(control, name, async (cluster) => {
      if (await isLeaderless(control.home, cluster.file)) return;
      const { site } = await cluster.status();
      // If this is the primary site, the administrators decide whether the other site takes over.
      if (site?.role !== 'standby') return;
      const { told, peer } = await cluster.call(
        'POST /v1/site/detach',
        { destroying: true },
        { signal: control.signal },
      );
      if (!told)
        control.progress.warn(
          `${peer} could not be told, and keeps WAL for this site: pgorbit site detach --cluster ${peer} --yes`,
        );
    });
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    // A cluster that is incomplete, or whose agents are gone, is destroyed anyway.
    control.progress.note(
      `could not find out whether another site has to be informed: ${error.message}`,
    );
  }
}
