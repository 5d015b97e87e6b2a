/**
 * Upgrades the members of a running cluster to the minor release of PostgreSQL that is installed on
 * their hosts. In each group, the replicas and standbys restart one at a time, and then the primary
 * is upgraded by a switchover. Loggers do not run PostgreSQL and are skipped.
 */
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import { unhealthy } from '../../decide/cluster/health.ts';
import { chooseGroup } from '../../decide/cluster/names.ts';
import { hostsWithoutRelease, outdated } from '../../decide/cluster/releases.ts';
import { PgorbitError } from '../../system/errors.ts';
import { withCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { runOperation } from './operate.ts';
import { awaitReconnects } from '../observe/reconnects.ts';
import { checkedStatus, waitFor } from '../observe/wait.ts';
import { requireRelease } from '../../contract/release.ts';

/** Enough for every member to write a checkpoint, stop, and replay what it missed. */
const DEFAULT_TIMEOUT_MS = 1_800_000;

export interface Upgraded {
  /** The restarted members, with their old and new releases. */
  members: { group: string; member: string; from: string; to: string }[];
  /** The releases that the cluster runs now, usually one. */
  releases: string[];
  status: StatusDocument;
}

/**
 * @param wanted the release that all members have to run afterwards; default: the installed one
 * @throws `engine-missing` if a host does not have that release, `unsafe` for another major version
 * and while a member is down, and the errors of the restarts and the switchover
 */
export function upgrade(
  control: Control,
  { wanted, group }: { wanted?: string | undefined; group?: string | undefined },
): Promise<Upgraded> {
  const { progress } = control;
  return withCluster(control, async (cluster) => {
    const deadline = new Deadline(control, DEFAULT_TIMEOUT_MS);
    const { groups, agents } = await cluster.status();
    const names = groups.map(({ name }) => name);
    const chosen = group === undefined ? names : [chooseGroup(names, group)];
    const meant = groups.filter(({ name }) => chosen.includes(name));
    const silent = hostsWithoutRelease(meant);
    requireRelease(
      agents.filter(({ host }) => silent.includes(host)),
      'installed-release',
      'finding the installed release of PostgreSQL',
    );
    if (wanted !== undefined) refuseRelease(meant, wanted);
    const members: Upgraded['members'] = [];
    for (const one of meant) {
      const old = outdated(one);
      if (old.length === 0) continue;
      refuseUnhealthy(await awaitReconnects(control, cluster, deadline, one));
      progress.step(`upgrade group ${one.name}: ${old.map(({ name }) => name).join(', ')}`);
      await runOperation(
        control,
        cluster,
        {
          kind: 'restart',
          group: one.name,
          members: old.map(({ name }) => name),
          switchover: true,
        },
        deadline,
      );
      // The former primary is still starting as a replica.
      await waitFor(control, cluster, deadline, `for the members of group ${one.name}`, (status) =>
        status.groups
          .filter(({ name }) => name === one.name)
          .flatMap((now) => [...outdated(now).map(({ name }) => name), ...unhealthy(now)]),
      );
      progress.done();
      members.push(
        ...old.map(({ name, release }) => ({
          group: one.name,
          member: name,
          from: release.runs,
          to: release.installed,
        })),
      );
    }
    const status = await checkedStatus(control, cluster);
    const running = status.groups
      .filter(({ name }) => chosen.includes(name))
      .flatMap((one) => one.members.flatMap(({ release }) => release?.runs ?? []));
    return { members, releases: [...new Set(running)].sort(), status };
  });
}

/** Throws if a member is unhealthy: restarting another could leave commits without a quorum. */
function refuseUnhealthy(group: GroupStatus): void {
  const down = unhealthy(group);
  if (down.length === 0) return;
  throw new PgorbitError(
    'unsafe',
    `group ${group.name} is not upgraded, because ${down.join(', ')} ${down.length === 1 ? 'does' : 'do'} not work at present`,
    { hint: '`pgorbit status` says why; `pgorbit restart MEMBER` upgrades a single member' },
  );
}

/** Throws unless the wanted release is installed for every member. */
function refuseRelease(groups: readonly GroupStatus[], wanted: string): void {
  const members = groups.flatMap((group) => group.members);
  const running = members.find(({ release }) => release !== null)?.release?.runs;
  const major = running?.split('.')[0];
  if (major !== undefined && wanted.split('.')[0] !== major)
    throw new PgorbitError(
      'unsafe',
      `the cluster runs PostgreSQL ${running}, and ${wanted} is another major version, which can't use the same data files`,
      {
        hint: `\`pgorbit upgrade --major ${wanted.split('.')[0]}\` upgrades the data to a later major version`,
      },
    );
  const lacking = members.filter(
    ({ release }) => release !== null && wanted !== major && release.installed !== wanted,
  );
  if (lacking.length > 0)
    throw new PgorbitError(
      'engine-missing',
      `PostgreSQL ${wanted} is not installed for ${lacking.map(({ name, host, release }) => `${name} (host ${host} has ${release?.installed})`).join(', ')}`,
      { hint: 'update the packages of PostgreSQL on these hosts, then run the command again' },
    );
}
