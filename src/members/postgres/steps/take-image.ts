/**
 * Gives a member on Ceph the group's image, and promotes it there. The image has every acknowledged
 * commit, so the successor recovers as the old primary would have after a crash, but as a standby,
 * which then begins a new timeline.
 */
import { basename, dirname } from 'node:path';
import type { Marker } from '../../../contract/member-files.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { parseLsn, parseSegmentName } from '../../../system/lsn.ts';
import { tablespaceOutside } from '../../storage/ceph-watch.ts';
import { acceptingLoss, type GroupImage } from '../../storage/storage.ts';
import type { Member } from '../member.ts';
import { notePromotion } from './promote.ts';
import { stopServer } from './stop.ts';

const POLL_MS = 20;
/** Recovery may wait for Ceph without a limit. Otherwise, it fails if it does not run for this long. */
const STALLED_MS = 60_000;

export async function takeImage(
  member: Member,
  image: GroupImage,
  signal: AbortSignal,
): Promise<void> {
  const { place, orders, environment } = member;
  const started = member.now();
  member.nowDoing('attaching the image', { isLong: true });
  await member.folder.prepareHome();
  await image.take(async () => void (await stopServer(member, 'immediate')), signal);
  await refuseRollback(member, image, signal);
  const marker = await environment.machine.readMarker(place.dir);
  if (orders.goal.kind === 'follow') {
    if (marker !== null) await passToLeader(member, marker);
    return image.settle();
  }
  const top = dirname(place.dir);
  const found =
    marker === null && orders.goal.kind === 'create' ? await environment.machine.list(top) : [];
  const kept = found.filter((name) => name.startsWith(`${basename(place.dir)}.`));
  if (kept.length > 0)
    throw new PgorbitError(
      'unsafe',
      `the former cluster was lost during a restore or an upgrade, and has left ${kept.join(' and ')} in ${top}`,
      {
        hint: `rename the one that is to continue to ${basename(place.dir)}`,
      },
    );
  // A person has let this cluster take the image over.
  const isInherited =
    orders.goal.kind === 'create' && marker !== null && marker.clusterId !== place.clusterId;
  if (orders.goal.kind === 'promote' || isInherited) {
    const attachedMs = member.now() - started;
    await requireWholeData(member, marker, signal);
    signal.throwIfAborted();
    await member.data.finishClone(null);
    await member.configurator.becomeStandby();
    await member.folder.writeMarker(orders.record.incarnation, orders.term);
    Object.assign(member.memory.recovery ?? {}, { attachedMs, since: started + attachedMs });
  }
  await image.settle();
}

/**
 * Makes the data in the image those of a standby site's leader. They are good if the leader has joined
 * (decide/group/standby-site.ts). Otherwise they are due for a rewind or a new copy, whoever had them.
 */
async function passToLeader({ place, orders, folder }: Member, marker: Marker): Promise<void> {
  const { joined, incarnation } = orders.record;
  const isGroups = marker.clusterId === place.clusterId && marker.group === place.group;
  if (!isGroups || marker.incarnation === 0) return;
  if (joined) await folder.writeMarker(incarnation, orders.term);
  else if (marker.member !== place.member) await folder.writeMarker(incarnation - 1, orders.term);
}

async function refuseRollback(
  member: Member,
  image: GroupImage,
  signal: AbortSignal,
): Promise<void> {
  const { goal } = member.orders;
  // A standby site gets the missing WAL again.
  const isHarmless = goal.kind === 'restore' || goal.kind === 'follow';
  const accepts = isHarmless || (goal.kind === 'promote' && goal.acceptLoss === true);
  if (!(await image.isRolledBack(accepts, signal)) || isHarmless) return;
  const remedy =
    goal.kind === 'create' ? 'pgorbit up --take-over --force' : acceptingLoss(member.place.member);
  if (!accepts)
    throw new PgorbitError(
      'wal-invalid',
      `the image lacks acknowledged commits, because somebody has rolled it back; restore it, or continue without them: ${remedy}`,
    );
  member.tell({
    level: 'error',
    kind: 'loss-accepted',
    message: 'the image has been rolled back, and is used because of --accept-loss',
  });
}

/** Changes nothing, so that a person can examine an image that is refused. */
async function requireWholeData(
  member: Member,
  marker: Marker | null,
  signal: AbortSignal,
): Promise<void> {
  const { place, orders, environment } = member;
  const { goal } = orders;
  const isOwn = marker?.clusterId === place.clusterId || goal.kind === 'create';
  if (marker === null || !isOwn || marker.group !== place.group || marker.incarnation === 0)
    throw new PgorbitError(
      'wal-invalid',
      `the image has no complete data of group ${place.group}`,
      {
        hint: 'restore a backup with `pgorbit restore`',
      },
    );
  // The member that has the tablespace copies it into the image when it starts.
  const hasFiles = marker.member === place.member && goal.kind === 'promote';
  if (!hasFiles && (await environment.machine.hasLinkedTablespaces(place.dir, environment.account)))
    throw tablespaceOutside();
  member.nowDoing('replaying', { isLong: true });
  const { atLeast = null, acceptLoss = false } = goal.kind === 'promote' ? goal : {};
  const wal = await member.data.wholeWal(
    { systemIdentifier: orders.systemIdentifier, atLeast },
    signal,
  );
  member.memory.recovery = { ...wal, attachedMs: 0, since: member.now() };
  if (wal.doubt === null) return;
  if (!acceptLoss)
    throw new PgorbitError(
      'wal-invalid',
      `the image lacks acknowledged commits: ${wal.doubt}. Somebody may have rolled it back; restore it, or continue without them: ${acceptingLoss(place.member)}`,
    );
  member.tell({
    level: 'error',
    kind: 'loss-accepted',
    message: `commits that the image lacks are discarded because of --accept-loss: ${wal.doubt}`,
  });
}

/**
 * The promotion is requested by a signal, which takes effect at the end of the WAL. A standby may
 * accept no session before that, if a transaction with many subtransactions was running.
 */
export async function promoteOnImage(member: Member, signal: AbortSignal): Promise<void> {
  const { server, folder, orders, place } = member;
  const { machine } = member.environment;
  const { postmaster } = server;
  if (postmaster === null) return;
  if ((await folder.look()).standbySignal) {
    const wanted = orders.goal.kind === 'promote' ? orders.goal.timeline : null;
    const present = wanted === null ? 0 : await member.data.newestTimeline();
    if (wanted !== null && wanted > present + 1)
      await member.data.reserveTimelines(present, wanted);
    await notePromotion(member);
    signal.throwIfAborted();
    await member.data.requestPromotion();
  }
  let moved = { runs: -1, at: member.now() };
  // If the server exits, its next start says why.
  while (server.postmaster === postmaster) {
    const { control, standbySignal } = await folder.look();
    if (!standbySignal && 'state' in control && control.state === 'in production')
      return tellPromoted(member);
    machine.signalPromotion(postmaster);
    const startup = machine
      .serverChildren(postmaster.id.pid)
      .find(({ title }) => /: startup/.test(title));
    const step = `replaying${progressOf(member, startup?.title ?? '')}`;
    if (step !== member.doing) member.nowDoing(step, { isLong: true });
    const runs = startup?.runs ?? 0;
    if (runs !== moved.runs || member.storage.problems.length > 0)
      moved = { runs, at: member.now() };
    if (member.now() - moved.at > STALLED_MS) {
      await stopServer(member, 'immediate');
      throw new PgorbitError(
        'postgres-failed',
        `the recovery has stood still for ${STALLED_MS / 1000} s`,
        {
          hint: `pgorbit logs ${place.member}`,
        },
      );
    }
    await member.sleep(POLL_MS, signal);
    signal.throwIfAborted();
  }
}

/** The startup process names the segment that it replays in its title. */
function progressOf({ memory: { recovery } }: Member, title: string): string {
  const name = /recovering ([0-9A-F]{24})/.exec(title)?.[1];
  const segment = recovery && name && parseSegmentName(name, recovery.segmentSize);
  if (!recovery || !segment) return '';
  const [from, to] = [parseLsn(recovery.redo), parseLsn(recovery.end)];
  const done = segment.start > from ? segment.start - from : 0n;
  return `: ${megabytes(done)} of ${megabytes(to - from)} MB of WAL`;
}

const megabytes = (bytes: bigint): number => Math.round(Number(bytes) / 2 ** 20);

function tellPromoted(member: Member): void {
  const { recovery } = member.memory;
  member.memory.recovery = null;
  if (recovery === null) return;
  const { redo, end, attachedMs, since } = recovery;
  member.tell({
    level: 'info',
    kind: 'took-over',
    message: `${member.place.member} took over: fenced the image's writers and attached it in ${Math.round(attachedMs)} ms, replayed ${megabytes(parseLsn(end) - parseLsn(redo))} MB of WAL to ${end} and was promoted in ${Math.round(member.now() - since)} ms`,
  });
}
