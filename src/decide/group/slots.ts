/** Records the users' slots on the primary, and tells of those that a change of primary has lost. */
import { same } from '../../system/same.ts';
import type { Context } from './context.ts';

export function recordSlots(context: Context): boolean {
  const { primary, term, slots: before } = context.record;
  const report = primary === null ? null : context.report(primary);
  if (report?.userSlots === undefined || report.inRecovery !== false || report.term !== term)
    return false;
  const names = report.userSlots.flatMap(({ name, temporary, lost }) =>
    temporary || lost ? [] : name,
  );
  const isSameTerm = before?.term === term;
  if ((isSameTerm || names.length === 0) && same(names, before?.names ?? [])) return false;
  const lost = isSameTerm
    ? before.lost
    : (before?.names ?? []).filter((name) => !names.includes(name));
  const inherited = isSameTerm ? before.inherited : names;
  context.change({ slots: { term, names, lost, inherited } });
  for (const name of isSameTerm ? [] : lost)
    context.tell({
      level: 'warning',
      kind: 'slot-lost',
      member: primary,
      message: `the new primary ${primary} lacks the replication slot ${name}: set up its consumer again`,
    });
  return true;
}
