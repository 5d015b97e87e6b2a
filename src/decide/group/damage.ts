/**
 * Keeps track of members with a damaged page. A server verifies the checksums of its pages during a
 * base backup, so every backup and every copy for another member is a check of its source.
 */
import type { Context } from './context.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { MemberProblem, PageCheck } from '../../model/report.ts';

export const isDamaged = ({ record }: Context, name: string): boolean =>
  record.members[name]?.damaged !== undefined;

/** Marks the member as damaged, or ends that. */
export function noteCheck(context: Context, { member: name, page, time }: PageCheck): void {
  const member = context.record.members[name];
  // The check concerns data that have been replaced since.
  if (member === undefined || !member.joined || (member.damaged?.page ?? null) === page) return;
  if (page === null) {
    forgetDamage(context, name);
    context.tell({
      level: 'info',
      kind: 'pages-sound',
      member: name,
      message: `${name} has no damaged page any more: a full copy of it has succeeded`,
    });
    return;
  }
  context.changeMember(name, { damaged: { page, since: member.damaged?.since ?? time } });
  context.tell({
    level: 'error',
    kind: 'page-damaged',
    member: name,
    message: `${name} has a damaged page: ${page} (${cureOf(context.record, name)})`,
  });
}

export function forgetDamage(context: Context, name: string): void {
  const { damaged: _, ...member } = context.member(name);
  context.change({ members: { ...context.record.members, [name]: member } });
}

/** The rule that takes note of what the members have found when they copied another one. */
export function damaged(context: Context): boolean {
  let changed = false;
  for (const { name, checked } of Object.values(context.record.members)) {
    const { check, empty } = context.report(name) ?? {};
    // Somebody has deleted the damaged data.
    if (empty === true && isDamaged(context, name)) {
      forgetDamage(context, name);
      changed = true;
    }
    // Reports repeat a check. It must count only once, or it would undo a later one.
    if (check === undefined || check.time === checked) continue;
    context.changeMember(name, { checked: check.time });
    noteCheck(context, check);
    changed = true;
  }
  return changed;
}

/** What a person can do about the damage. */
function cureOf(record: GroupRecord, name: string): string {
  const reinit = `\`pgorbit reinit ${name}\``;
  const again = `\`pgorbit backup --source ${name}\` checks it again`;
  if (name !== record.primary || record.standbySite === true)
    return `give it a new copy with ${reinit}; ${again}`;
  const sound = Object.values(record.members).find(
    (one) => one.role === 'replica' && one.joined && one.damaged === undefined,
  );
  return sound === undefined
    ? `no replica is sound: rebuild or drop the relation, or restore a backup; ${again}`
    : `run \`pgorbit switchover --to ${sound.name}\`, and then ${reinit}; ${again}`;
}

/** The problem that the status shows for a damaged member. */
export const damageProblems = (
  record: GroupRecord,
  { name, damaged: found }: MemberRecord,
): MemberProblem[] =>
  found === undefined
    ? []
    : [
        {
          code: 'page-damaged',
          level: 'warning',
          message: `a page is damaged: ${found.page}`,
          hint: cureOf(record, name),
          since: found.since,
        },
      ];
