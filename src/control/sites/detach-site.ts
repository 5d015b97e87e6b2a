/**
 * Separates two sites. The standby site goes on beside its source, so it is cut off from other systems:
 * this command holds its workers before the promotion, and its agents do the rest after it.
 */
import { workersOf } from '../../backup/copy/workers.ts';
import { fetchLogins } from '../../common/client/access.ts';
import { readCluster } from '../../common/client/admin.ts';
import { type Cluster, withCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { requireRelease } from '../../contract/release.ts';
import { activeLibraries } from '../../engine/extensions.ts';
import { inSession, PATIENT, SqlSession } from '../../engine/sql.ts';
import type { StatusDocument } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';
import { warnOfCutOff } from '../backup/reconnect.ts';
import { aboutHeld } from '../backup/workers.ts';
import { editManifest } from '../change/change.ts';
import { waitFor } from '../observe/wait.ts';
import { runOperation } from '../operate/operate.ts';

/** Allows for the restart of a group's members, or for their promotion. */
const STEP_MS = 340_000;
const COMMAND = 'site detach';

export interface DetachedSite {
  cluster: string;
  peer: string;
  /** Whether the other site is on its own, too. */
  told: boolean;
}

/** Throws `unsafe` without `confirmed`. */
export function detachSite(control: Control, confirmed: boolean): Promise<DetachedSite> {
  const { progress, signal } = control;
  return withCluster(control, async (cluster) => {
    const status = await cluster.status();
    const { site } = status;
    if (site !== undefined && !confirmed) {
      const standby = site.role === 'standby' ? cluster.name : site.peer.cluster;
      throw new PgorbitError(
        'unsafe',
        `${cluster.name} and ${site.peer.cluster} would become independent clusters, and ${standby} would accept writes of its own`,
        { hint: 'pgorbit site detach --yes' },
      );
    }
    if (site?.role === 'primary' && site.peer.answers && site.peer.role === 'standby') {
      const there = { ...control, wantedCluster: site.peer.cluster };
      if (await isStandbyHere(there, cluster.name)) {
        const { told } = await detachSite(there, true);
        return { cluster: cluster.name, peer: site.peer.cluster, told };
      }
    }
    if (site !== undefined)
      requireRelease(
        status.agents.filter(({ release }) => release !== null),
        'safe-defaults',
        `\`${COMMAND}\``,
      );
    const held = site?.role === 'standby' ? await holdWorkers(control, cluster, status) : [];
    progress.step(`detach ${cluster.name}`);
    const { told, peer, cutOff } = await cluster.call(
      'POST /v1/site/detach',
      {},
      { signal, timeoutMs: STEP_MS },
    );
    progress.done();
    if (cutOff !== undefined) warnOfCutOff(control, cluster.name, cutOff);
    if (!told)
      progress.warn(
        `${peer} still regards ${cluster.name} as its other site${site?.role === 'primary' ? ', and accepts no writes' : ''}; where you manage it, run: pgorbit site detach --cluster ${peer} --yes`,
      );
    for (const { group, libraries, wasHeld } of held) {
      if (libraries.length > 0) progress.warn(aboutHeld(cluster.name, libraries));
      // Subscriptions are disabled by now. In either case, the restart brings the libraries back.
      const workers = wasHeld || libraries.length > 0 ? 'held' : null;
      await editManifest(
        control,
        { command: COMMAND },
        { kind: 'set', group, settings: { workers } },
      );
    }
    return { cluster: cluster.name, peer, told };
  });
}

/** Whether the cluster that `control` selects is managed from here, and is the standby site of `primary`. */
async function isStandbyHere(control: Control, primary: string): Promise<boolean> {
  if ((await readCluster(control.home, control.wantedCluster!)) === null) return false;
  const { site } = await withCluster(control, (cluster) => cluster.status());
  return site?.role === 'standby' && site.peer.cluster === primary;
}

/** It waits for no health, because a site whose source is gone has none. */
async function holdWorkers(
  control: Control,
  cluster: Cluster,
  status: StatusDocument,
): Promise<{ group: string; libraries: string[]; wasHeld: boolean }[]> {
  const { agent } = await fetchLogins(control, cluster);
  const { spec } = await cluster.document();
  const held = [];
  for (const { name: group, members, major } of status.groups) {
    const { usesCitus, heldWorkers } = spec.groups[group]!;
    const libraries = new Set(heldWorkers?.libraries);
    let acts = false;
    for (const { address: host, port, pid, role } of members) {
      if (pid === null || role === 'logger') continue;
      const sql = new SqlSession({ host, port, major, ...agent, ...PATIENT });
      const { preloaded, isSubscriber } = await inSession(sql, workersOf);
      const active = activeLibraries(preloaded, usesCitus);
      for (const one of active) libraries.add(one);
      acts ||= isSubscriber || active.length > 0;
    }
    if (acts || heldWorkers)
      held.push({ group, libraries: [...libraries], wasHeld: heldWorkers !== undefined });
    if (!acts) continue;
    await editManifest(
      control,
      { command: COMMAND, restart: false, waits: false },
      { kind: 'set', group, settings: { workers: 'held' } },
    );
    control.progress.step(`restart group ${group} without its workers`);
    const deadline = new Deadline(control, STEP_MS);
    await waitFor(control, cluster, deadline, 'for the manifest to be in force', ({ change }) =>
      change?.phase === 'drain' || change?.phase === 'apply' ? ['the agents apply it'] : [],
    );
    await runOperation(control, cluster, { kind: 'restart', group, members: null }, deadline);
  }
  return held;
}
