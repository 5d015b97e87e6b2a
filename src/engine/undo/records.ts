/**
 * Finds the record of what a mistake has done to each table. It is in the plan (plans.ts). A merge
 * adds a line to the comment of the private table `before`, or of `after` if the mistake has only
 * inserted rows. By that line the owner's SQL knows of the merge.
 */
import type { UndoPlan, UndoRecord } from '../../contract/undo.ts';
import type { Mistake } from '../../model/mistake.ts';
import { quoteLiteral } from '../quote.ts';
import { commentReader } from './compat.ts';
import { emptyPlan, type Plans, type Standing } from './plans.ts';
import { hasGivenName } from './private-tables.ts';
import type { Session } from './session.ts';

interface Holder {
  oid: number;
  name: string;
  label: string;
  schema: string;
  owner: string;
  comment: string;
}

/** A record, and the private table that has its copy. */
export interface Recorded extends Omit<Holder, 'comment'>, Standing {
  mistake: Mistake;
  /** Unless `plan.made` has it, the table's owner can have written it. */
  record: UndoRecord;
  /** If a merge has left rows out: the OID of the table with their keys. */
  conflicts: number | null;
}

const NOTE = /\nmerged(?: except (\d{1,10}))?$/;

const commentOf = ({ oid }: Recorded): string => `obj_description(${oid}, 'pg_class')`;

export const isMergedSql = (one: Recorded): string => `${commentOf(one)} ~ (chr(10) || 'merged$')`;
export const isBegunSql = (one: Recorded): string => `${commentOf(one)} ~ (chr(10) || 'merged')`;

/** An expression for the statement that notes a merge. */
export const noteMerge = (one: Recorded, conflicts: number | null): string =>
  `format('COMMENT ON TABLE %s IS %L', ${one.oid}::regclass, concat(${commentOf(one)}, chr(10), ${quoteLiteral(conflicts === null ? 'merged' : `merged except ${conflicts}`)}))`;

/** The comment counts only for merges that the plan can't know of, and can only make a merge do less. */
function recordedOf(
  { comment, ...table }: Holder,
  mistake: Mistake,
  record: UndoRecord,
  standing: Standing,
): Recorded {
  const last = standing.plan.merges.at(-1);
  const note = last !== undefined || standing.wasUndone ? null : NOTE.exec(comment);
  const isMerged = standing.isMerged || (note !== null && note[1] === undefined);
  const conflicts = last?.conflicts?.oid ?? (note?.[1] === undefined ? null : Number(note[1]));
  return { ...table, ...standing, mistake, record, isMerged, conflicts };
}

/** @returns those of these mistakes whose first private table exists under its name, in their order */
export async function findRecords(
  primary: Session,
  mistakes: readonly Mistake[],
  plans: Plans,
): Promise<Recorded[]> {
  const tables = await primary.rows<Holder>(`
    select oid::int8, oid::regclass as name, relname as label, relnamespace::regnamespace as schema,
      pg_get_userbyid(relowner) as owner, concat(obj_description(oid, 'pg_class')) as comment
    from pg_class c where relkind = 'r' and relpersistence <> 't' and ${hasGivenName('c')} order by relname`);
  const recordInComment = await commentReader(primary, mistakes);
  return mistakes.flatMap((mistake) => {
    const own = plans.of(mistake);
    return tables.flatMap((table) => {
      const planned = own.find(({ plan: { made } }) =>
        made?.tables.some(
          ({ oid, label }, at) => at === 0 && oid === table.oid && label === table.label,
        ),
      );
      if (planned !== undefined)
        return recordedOf(table, mistake, planned.plan.made!.record, planned);
      const record = recordInComment(table, mistake);
      if (record === null) return [];
      const [former, target] = [record.before.oid, record.table.oid];
      const standing = own.find(({ plan }) => plan.table === former) ?? {
        plan: emptyPlan(mistake, former, target),
        isMerged: false,
        wasUndone: false,
      };
      return standing.plan.made === null ? recordedOf(table, mistake, record, standing) : [];
    });
  });
}

/** The plan for private tables that are made again. What was merged stays so. Pure. */
export function planAfter(earlier: Standing | undefined, fresh: UndoPlan): UndoPlan {
  if (earlier === undefined) return fresh;
  const { plan, isMerged } = earlier;
  return isMerged
    ? { ...plan, made: fresh.made }
    : { ...fresh, wasPartlyMerged: plan.wasPartlyMerged || plan.merges.length > 0 };
}
