/**
 * Keeps the meaning of expressions. SQL can't name the schema of the operator in NULLIF, IS DISTINCT
 * FROM, CASE or JOIN USING, so with an empty search path `citext` is compared as `text`. The bodies of
 * functions need a search path, too. So objects are created with one, and are checked afterwards.
 */
import type { Undone } from '../../model/mistake.ts';
import { DATABASE_OWNER, pathOf } from '../confined.ts';
import { FIRST_OID } from '../privileged.ts';
import { quoteLiteral } from '../quote.ts';
import type { Recipe } from './recipes/recipe.ts';
import type { Session } from './session.ts';

export const MEANING_ROUTINES = `
create procedure pg_temp.require_calls(query text, kind text, names text, args text, former text) language plpgsql as $$
declare present text;
begin
  execute query into present using (pg_get_object_address(kind, names::text[], args::text[])).objid;
  if present is distinct from former then
    raise 'it would use other operators or functions than before, perhaps because other roles than its owner can create objects in their schema';
  end if;
end $$`;

/** The stored expressions of the row `x` of each catalog. */
const TREES = {
  pg_attrdef: 'adbin',
  pg_class: `(select concat(indexprs, indpred) from pg_index where indexrelid = x.oid),
    (select partexprs from pg_partitioned_table where partrelid = x.oid)`,
  pg_constraint: 'conbin',
  pg_policy: 'polqual, polwithcheck',
  pg_proc: 'proargdefaults, prosqlbody',
  pg_rewrite: 'ev_qual, ev_action',
  pg_statistic_ext: 'stxexprs',
  pg_trigger: 'case tgparentid when 0 then tgqual end',
  pg_type: 'typdefaultbin',
};

/** How often they call operators and functions that are not built in. OIDs change, but this stays. */
const callsIn = (trees: string): string => String.raw`(
  select count(*) from regexp_matches(concat(${trees}), ' :(?:opno|funcid|opnos \(o) (\d+(?: \d+)*)', 'g') found,
    string_to_table(found[1], ' ') id where id::oid >= ${FIRST_OID})`;

export const MEANINGS: Recipe[] = Object.entries(TREES).map(([catalog, trees]) => ({
  catalog,
  join: 'cross join pg_identify_object_as_address(x.tableoid, x.oid, 0) a',
  where: `concat(${trees}) <> ''`,
  sql: `format('call pg_temp.require_calls(%L, %L, %L, %L, %L)',
    ${quoteLiteral(`select ${callsIn(trees)} from ${catalog} x where oid = $1`)},
    a.type, a.object_names, a.object_args, ${callsIn(trees)})`,
  inert: 'true',
  pieces: true,
}));

interface Meanings {
  path: string;
  calls: Map<string, number>;
}

/** Of a whole database, whose owners are all trusted (docs/security.md). */
export async function meaningsIn(session: Session): Promise<Meanings> {
  const withOperators = 'array(select distinct oprnamespace::regnamespace::text from pg_operator)';
  const [path] = await session.run(`select ${pathOf(DATABASE_OWNER, withOperators, 'true')}`);
  const rows = await session.rows<{ name: string; calls: number }>(
    Object.entries(TREES)
      .map(
        ([
          catalog,
          trees,
        ]) => `select pg_describe_object(tableoid, oid, 0) as name, ${callsIn(trees)} as calls
          from ${catalog} x where oid >= ${FIRST_OID} and concat(${trees}) <> ''`,
      )
      .join(' union all '),
  );
  return { path: path!, calls: new Map(rows.map(({ name, calls }) => [name, calls])) };
}

export const changedMeanings = (former: Meanings, present: Meanings): Undone['missing'] =>
  [...present.calls]
    .filter(([name, calls]) => (former.calls.get(name) ?? calls) !== calls)
    .map(([name]) => ({
      name: `the meaning of ${name}`,
      reason:
        'it is back, but uses other operators or functions than before: compare it in a branch',
    }));
