/** What the members have to do while a restore in place stops the group and switches its data. */
import type { Goal, GroupRecord, MemberRecord } from '../../model/record.ts';
import { isDelta, type Restore } from '../../model/restore.ts';
import type { Context } from './context.ts';
import { followsAtOnce, goalBeforeSwitch } from './upgrade-followers.ts';

/** How long a delta restore waits for a server that does not stop. */
const OTHERS_MS = 120_000;

/** Whether a restore has stopped the group, or is stopping it. Nothing else is decided then. */
export const isSwitching = ({ restore }: Pick<GroupRecord, 'restore'>): boolean =>
  restore !== undefined && restore.step !== 'prepare';

/** The members that may accept writes. After a switch that was given up, that is any replica. */
export function writersOf({ record }: { record: GroupRecord }): string[] {
  const { primary, promotion, members } = record;
  if (primary !== null) return [primary];
  const names =
    promotion === null
      ? Object.keys(members).filter((name) => members[name]?.role === 'replica')
      : [...promotion.predecessors.map(({ member }) => member), promotion.candidate];
  return [...new Set(names)].filter((name) => name in members);
}

export function hasStopped(context: Context, name: string): boolean {
  const report = context.known(name);
  return report?.goalTerm === context.record.term && report.pid === null;
}

/** A delta restore begins to overwrite data once all members that report have stopped. */
function awaitsOthers(context: Context, { id, source }: Restore, own: MemberRecord): boolean {
  if (!isDelta(source) || own.goal.kind === 'restore') return false;
  const runs = Object.keys(context.record.members).some(
    (name) => name !== own.name && context.report(name) !== null && !hasStopped(context, name),
  );
  return runs && context.heldFor(`others:${id}`, true) < OTHERS_MS;
}

/** After the switch, the other members stay down until the primary runs and can be copied. */
function awaitsPrimary(context: Context, own: MemberRecord): boolean {
  const { name, goal, joined } = own;
  const { restores, primary } = context.record;
  if (restores === undefined || primary === null || name === primary) return false;
  if (followsAtOnce(context, own)) return false;
  return goal.kind === 'stop' && !joined && context.report(primary)?.ready !== true;
}

/** @returns null if the member's goal does not depend on a restore */
export function restoreGoal(context: Context, own: MemberRecord): Goal | null {
  const { record } = context;
  const { restore } = record;
  const { name, goal } = own;
  if (restore?.step === 'prepare' && restore.at !== undefined && name === record.primary)
    return { kind: 'checkpoint' };
  if (restore === undefined || restore.step === 'prepare')
    return awaitsPrimary(context, own) ? goal : null;
  const { member, prepared, abandoned, writers = [] } = restore;
  // The others receive the last WAL, which the archiver may need from them.
  if (restore.step === 'stop')
    return writersOf({ record }).includes(name) ? { kind: 'stop' } : goalBeforeSwitch(context, own);
  if (name !== member || prepared === undefined || abandoned === undefined)
    return goal.kind === 'remove' ? goal : { kind: 'stop' };
  if (awaitsOthers(context, restore, own)) return { kind: 'stop' };
  const others = writers.filter((one) => one !== name);
  return { kind: 'restore', suffix: prepared.suffix, writers: others, abandoned };
}
