/**
 * Holds back a copy that nobody has asked for. The decider does so too, but only the member's agent
 * finds out that a rewind is impossible, or that the data have been deleted.
 */
import { inSession } from '../../engine/sql.ts';
import { leftToPerson, noRoomForCopy } from '../../model/repair.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Member } from './member.ts';

/** @throws `unsafe` with `reinit: manual`, and `volume-full` if the copy would not fit */
export async function requireCopyAllowed(member: Member): Promise<void> {
  const { orders, storage, connections, wal, environment } = member;
  const { goal, record, spec } = orders;
  if (goal.kind !== 'follow' || !(record.joined || record.automatic === true)) return;
  if (spec.reinit === 'manual') throw PgorbitError.fromReport(leftToPerson(record.name));
  // The room for an overlay is checked when the old one is gone.
  if (storage.image !== undefined && !orders.ceph?.leads) return;
  const source = goal.base ?? goal.upstream;
  const cloner = storage.clonerOf(source);
  if (cloner !== null) return cloner.requireRoom();
  const dataBytes = await inSession(connections.to(source), (sql) => sql.dataBytes());
  const space = await storage.space();
  // The WAL of data that were deleted goes before the copy begins, and `folder` is null then.
  const walSpace =
    wal.folder && (await environment.machine.diskSpace(wal.folder.path).catch(() => null));
  const disks = space && { ...space, ...(walSpace && { wal: walSpace }) };
  const refusal = disks && noRoomForCopy(record, dataBytes, disks);
  if (refusal !== null) throw PgorbitError.fromReport(refusal);
}
