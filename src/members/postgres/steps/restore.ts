/** Puts the prepared data of a restore in place of the member's own. No server runs meanwhile. */
import type { Goal } from '../../../model/record.ts';
import { traitsOf } from '../../../model/storage.ts';
import type { Member } from '../member.ts';

/** After a crash between the two renames, the member has no folder, and the step is repeated. */
export async function switchData(
  member: Member,
  goal: Extract<Goal, { kind: 'restore' }>,
  signal: AbortSignal,
): Promise<void> {
  const { place, orders, storage, folder } = member;
  const { machine, account } = member.environment;
  const holding = await folder.holding();
  member.nowDoing('switching to the restored data');
  if (holding.kind !== 'data' || holding.marker.incarnation !== orders.record.incarnation) {
    const prepared = storage.preparedDir(goal.suffix);
    await storage.openPrepared(goal.suffix);
    if (traitsOf(place).readsLeftWal)
      for (const writer of goal.writers) await storage.fence(writer, orders.term, true);
    // Upgraded data are on timeline 1, which has no history file.
    if (orders.restore?.wanted.source.kind !== 'upgrade')
      await machine.noteAbandonment(account, `${prepared}/data`, goal.abandoned);
    await machine.writeMarker(prepared, folder.marker(orders.record.incarnation, orders.term));
    await storage.releaseLeftWal();
    await storage.setAside();
    await storage.usePrepared(goal.suffix);
  }
  // Nothing has been acknowledged in this term, so the data can't have gone back in time.
  member.memory.noteVerified(orders.term, await member.data.walEnd(null, signal));
}
