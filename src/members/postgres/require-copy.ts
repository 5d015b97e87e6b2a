/**
 * Holds back a copy that nobody has asked for. The decider does so too, but only the member's agent
 * finds out that a rewind is impossible, or that the data have been deleted.
 */
import { inSession } from '../../engine/sql.ts';
import { leftToPerson, noRoomForCopy } from '../../model/repair.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Member } from './member.ts';

/** @throws `unsafe` with `reinit: manual`, and `volume-full` if the copy would not fit */
export async function requireCopyAllowed({ orders, storage, connections }: Member): Promise<void> {
  const { goal, record, spec } = orders;
  if (goal.kind !== 'follow' || !(record.joined || record.automatic === true)) return;
  if (spec.reinit === 'manual') throw PgorbitError.fromReport(leftToPerson(record.name));
  const source = goal.base ?? goal.upstream;
  const cloner = storage.clonerOf(source);
  if (cloner !== null) return cloner.requireRoom();
  const dataBytes = await inSession(connections.to(source), (sql) => sql.dataBytes());
  const space = await storage.space();
  const refusal = space && noRoomForCopy(record.name, dataBytes, space.freeBytes);
  if (refusal !== null) throw PgorbitError.fromReport(refusal);
}
