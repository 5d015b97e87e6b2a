/** The liveness check: has the group recovered completely after all faults have ended? */
import { PREPARED } from '../../src/members/storage/folders.ts';
import { isAside, isKept } from '../world/disks.ts';
import { ModelLogger } from '../model/logger.ts';
import { cephLeftovers } from './ceph.ts';
import type { World } from '../world/world.ts';

/** @returns the first problem, or null if everything is settled. */
export function unsettled(world: World): string | null {
  const { record, spec } = world.store.documents;
  if (record === null) return 'there is no record';
  const { primary, promotion, operation, members, term, voters, voterChange } = record.value;
  if (record.value.pausedSince !== undefined) return 'the group is paused';
  if (record.value.restore !== undefined) return 'a restore is in progress';
  if (operation !== null) return `${operation.kind} ${operation.id} is in progress`;
  if (promotion !== null) return `${promotion.candidate} is being promoted (${promotion.phase})`;
  if (primary === null) return 'there is no primary';
  const wanted = new Set([...Object.keys(spec.value.members), primary]);
  for (const name of Object.keys(members)) if (!wanted.has(name)) return `${name} still exists`;
  for (const name of wanted) {
    const reason = memberUnsettled(world, name, name === primary, term);
    if (reason !== null) return `${name} ${reason}`;
  }
  for (const [path, { marker }] of world.disks.folders)
    if (
      path.includes(PREPARED) ||
      (marker.incarnation > 0 && ((isAside(path) && !isKept(path)) || !wanted.has(marker.member)))
    )
      return `${path} still exists`;
  for (const name of world.storage?.images.keys() ?? [])
    if (!wanted.has(name) && !isKept(name)) return `the image ${name} still exists`;
  for (const [dir, { isView, name }] of world.disks.mounts)
    if (isView || !wanted.has(name)) return `${dir} is still attached`;
  const leftover = cephLeftovers(world);
  if (leftover !== null) return leftover;
  if (voterChange !== null) return `the voters change to ${voterChange.to.join()}`;
  const electorate =
    spec.value.commit === 'quorum'
      ? Object.values(spec.value.members)
          .filter(({ role }) => role !== 'standby')
          .map(({ name }) => name)
          .sort()
          .join()
      : '';
  // A primary that is no longer in the manifest remains a voter as long as it is the primary.
  const present = voters
    .filter((name) => name !== primary || spec.value.members[name] !== undefined)
    .sort()
    .join();
  return present === electorate ? null : `${voters.join() || 'nobody'} votes`;
}

function memberUnsettled(
  world: World,
  name: string,
  primary: boolean,
  term: number,
): string | null {
  const member = world.store.documents.record?.value.members[name];
  if (member === undefined) return 'is not in the record';
  if (member.stoppedSince !== undefined) return 'is stopped on request';
  const report = world.agents.get(member.host)?.runners.get(name)?.report();
  const server = world.disks.servers.find(
    (one) => one.alive && one.member === name && one.host === member.host,
  );
  if (!report || server === undefined)
    return `does not run (goal ${member.goal.kind}, ${report?.error?.message ?? report?.state ?? 'no report'})`;
  if (!server.reachesImage) return 'has lost its image';
  if (server instanceof ModelLogger !== (member.role === 'logger'))
    return `has the role ${member.role}, but runs as another one`;
  if (
    !report.ready ||
    report.incarnation !== member.incarnation ||
    report.restarts < member.restarts
  )
    return `is ${report.state} (incarnation ${report.incarnation} of ${member.incarnation}, restarts ${report.restarts} of ${member.restarts})`;
  if (report.reached !== member.goal.kind)
    return `has not reached its goal ${member.goal.kind}: ${report.error?.message ?? report.state}`;
  if (server.inRecovery === primary)
    return primary ? 'is the primary, but still in recovery' : 'accepts writes';
  if (!primary && server.receiver?.stream == null) return 'does not stream';
  if (report.term !== term) return `has data of term ${report.term}, not ${term}`;
  if (!member.joined) return 'has not joined';
  // The members that follow a logger create their slots on it themselves.
  if (member.role === 'logger') return null;
  const slots = 'slots' in member.goal ? (member.goal.slots ?? []) : [];
  const unwanted = [...server.data.slots].filter((slot) => !slots.includes(slot));
  return unwanted.length > 0 ? `has unwanted slots: ${unwanted.join(', ')}` : null;
}
