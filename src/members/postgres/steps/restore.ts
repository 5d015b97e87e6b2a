/** Puts the prepared data of a restore in place of the member's own. No server runs meanwhile. */
import type { Goal } from '../../../model/record.ts';
import { isDelta } from '../../../model/restore.ts';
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
  const restore = orders.restore?.wanted;
  // While a later restore is being verified, the goal is still that of the one that has failed.
  const isOfGoal = restore?.prepared?.suffix === goal.suffix;
  const delta = isOfGoal && isDelta(restore.source) ? restore : null;
  if (holding.kind !== 'data' || holding.marker.incarnation !== orders.record.incarnation) {
    const prepared = delta === null ? storage.preparedDir(goal.suffix) : place.dir;
    if (delta === null) await storage.openPrepared(goal.suffix);
    if (traitsOf(place).readsLeftWal && storage.image === undefined)
      for (const writer of goal.writers) await storage.fence(writer, orders.term, true);
    await storage.releaseLeftWal();
    if (delta !== null) await member.delta.overwrite(delta, signal);
    // Upgraded data are on timeline 1, which has no history file.
    if (restore?.source.kind !== 'upgrade')
      await machine.noteAbandonment(account, `${prepared}/data`, goal.abandoned);
    await machine.writeMarker(prepared, folder.marker(orders.record.incarnation, orders.term));
    if (delta === null) {
      await storage.setAside();
      await storage.usePrepared(goal.suffix);
    }
  }
  if (delta !== null) await member.delta.describe(delta);
  // Nothing has been acknowledged in this term, so the data can't have gone back in time.
  member.memory.noteVerified(orders.term, await member.data.walEnd(null, signal));
}
