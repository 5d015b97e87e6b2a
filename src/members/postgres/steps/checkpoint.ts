/** Shortens the shutdown that follows, and finds the unlogged tables that a switchover would empty. */
import { mayLose, strandedSlots } from '../../../decide/group/switchover-losses.ts';
import { hasProxy } from '../../../engine/routed-rules.ts';
import { prepareLook, searchLosses } from '../losses.ts';
import { mayKeepWriting } from '../may-write.ts';
import type { Member } from '../member.ts';
import { awaitStatements } from './drain.ts';

export async function checkpoint(member: Member, signal: AbortSignal): Promise<void> {
  const { spec, refusesLoss } = member.orders;
  // A switchover that will be refused is not worth a checkpoint.
  const early = refusesLoss ? await searchLosses(member) : null;
  const slots = mayLose(spec, 'logical_slots') ? [] : strandedSlots(spec, member.observation);
  if (early !== null && early.found.length + slots.length > 0)
    return member.memory.noteCheckpoint(early);
  await prepareLook(member, signal);
  if (hasProxy(spec) && member.observation?.inRecovery === false) {
    member.nowDoing('waiting for running statements');
    await awaitStatements(member, signal);
    if (signal.aborted || !mayKeepWriting(member)) return;
  }
  member.nowDoing('checkpoint');
  await member.sql().checkpoint();
  member.memory.noteCheckpoint(await searchLosses(member));
}
