/**
 * Gives a replica on Ceph an overlay on a snapshot of the image. A snapshot is what a power cut would
 * leave, so PostgreSQL recovers from it as it is.
 */
import { inSession } from '../../../engine/sql.ts';
import { errnoOf } from '../../../system/errors.ts';
import { parseLsn } from '../../../system/lsn.ts';
import { tablespaceOutside } from '../../storage/ceph-watch.ts';
import type { GroupImage } from '../../storage/storage.ts';
import type { PostgresClient } from '../client.ts';
import type { Member } from '../member.ts';
import { makeStandby, type AttachOrder, type AttachTimes } from './attach.ts';

/**
 * A checkpoint only shortens the replica's start. On a busy Ceph it can take many minutes, and the
 * replay of the same changes takes seconds.
 */
const CHECKPOINT_TIMEOUT_MS = 10_000;

async function tryCheckpoint(server: PostgresClient): Promise<boolean> {
  try {
    await server.checkpoint(CHECKPOINT_TIMEOUT_MS);
    return true;
  } catch (error) {
    if (errnoOf(error) === 'timed-out') return false;
    throw error;
  }
}

export async function attachBySnapshot(
  member: Member,
  image: GroupImage,
  order: AttachOrder,
  signal: AbortSignal,
): Promise<AttachTimes> {
  const { upstream, slot } = order.goal;
  await member.folder.prepareHome();
  await image.requireRoom();
  const started = member.now();
  let checkpoint = 0;
  const snapshot = await inSession(member.connections.to(upstream), async (server) => {
    if (await server.hasTablespacesOutside()) throw tablespaceOutside();
    // Replicas that are made together take turns, so that the later ones find the first one's snapshot.
    await server.awaitTurn();
    const kept = await server.renewSlot(slot);
    const wal = { from: parseLsn(kept.from), to: parseLsn(kept.to) };
    const shared = await image.findSnapshot(wal, signal);
    if (shared !== undefined) return shared;
    member.nowDoing(`waiting for a checkpoint of ${upstream.member}`);
    const isCheckpointed =
      order.checkpoint === 'fast' &&
      (await inSession(member.connections.to(upstream), tryCheckpoint));
    // The leader of a standby site writes no WAL.
    if (!isCheckpointed && !(await server.isInRecovery())) await server.commitNothing();
    checkpoint = member.now() - started;
    member.nowDoing('taking a snapshot');
    return image.takeSnapshot(parseLsn((await server.renewSlot(slot)).to), signal);
  });
  member.nowDoing('attaching a snapshot');
  await image.overlay(snapshot, member.folder.marker(0, order.term), signal);
  await makeStandby(member, null);
  await member.folder.writeMarker(order.incarnation, order.term);
  return { checkpoint, copy: member.now() - started - checkpoint, method: 'snapshot' };
}
