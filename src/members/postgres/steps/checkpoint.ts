/** Shortens the shutdown that follows, and finds the unlogged tables that a switchover would empty. */
import { mayLose } from '../../../decide/group/switchover-losses.ts';
import { hasProxy } from '../../../engine/routed-rules.ts';
import { NOT_EXAMINED } from '../../../engine/unlogged-contents.ts';
import { mayKeepWriting } from '../may-write.ts';
import type { Member } from '../member.ts';
import { awaitStatements } from './drain.ts';

/** Two searches have to leave time for the checkpoint within the limit of the step. */
const SEARCH_MS = 10_000;

export async function checkpoint(member: Member, signal: AbortSignal): Promise<void> {
  const { spec, refusesLoss } = member.orders;
  // A switchover that will be refused is not worth a checkpoint.
  const found = refusesLoss ? await unloggedAtRisk(member) : [];
  if (found.length > 0) return member.memory.noteCheckpoint(found);
  if (hasProxy(spec) && member.observation?.inRecovery === false) {
    member.nowDoing('waiting for running statements');
    await awaitStatements(member, signal);
    if (signal.aborted || !mayKeepWriting(member)) return;
  }
  member.nowDoing('checkpoint');
  await member.sql().checkpoint();
  member.memory.noteCheckpoint(await unloggedAtRisk(member));
}

async function unloggedAtRisk(member: Member): Promise<string[]> {
  const { orders, observation, connections, environment } = member;
  if (orders.successor === undefined || orders.successor === member.place.member) return [];
  if (observation?.inRecovery === true || mayLose(orders.spec, 'unlogged_tables')) return [];
  member.nowDoing('looking for unlogged tables');
  return environment.machine
    .findUnlogged(member.sql(), (database) => connections.toSelf(database), {
      timeoutMs: SEARCH_MS,
    })
    .catch((err: unknown) => {
      environment.log.warn({ err }, 'the unlogged tables are not known');
      return [NOT_EXAMINED];
    });
}
