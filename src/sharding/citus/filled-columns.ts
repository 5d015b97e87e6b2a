/**
 * Each node computes the values of a new or converted column for its own rows, with its own clock, settings
 * and random numbers. This checks the outcome, however the ALTER TABLE was written.
 */
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import { callsIn, type Routines } from '../catalog/routines.ts';
import { GTM, notSupported } from '../nodes.ts';
import { mentionsTime } from '../plan/time.ts';
import type { Context } from '../session/context.ts';
import { passOnSettings } from './settings.ts';

const IS = 'operator(pg_catalog.=)';
const CITUS_TABLES = `pg_catalog.pg_dist_partition join pg_catalog.pg_class c on c.oid ${IS} logicalrelid::pg_catalog.oid`;
const SHAPES = `select c.oid, relnatts, relfilenode from ${CITUS_TABLES}`;
/** The tables whose columns the transaction may have changed. TRUNCATE gives a table a new file, too. */
const LOCKED = `
select c.oid, relnatts, relfilenode, logicalrelid, repmodel ${IS} 't', pg_catalog.pg_has_role(relowner, 'usage'), relforcerowsecurity
from ${CITUS_TABLES} where pg_catalog.pg_current_xact_id_if_assigned() is not null and c.oid ${IS} any (array(select relation from pg_catalog.pg_lock_status()
  where pid ${IS} pg_catalog.pg_backend_pid() and mode ${IS} 'AccessExclusiveLock'))
  and exists (select from pg_catalog.pg_attribute where attrelid ${IS} c.oid and pg_catalog.age(xmin) operator(pg_catalog.<=) 0)`;

const columnsAfter = (oid: string, number: string): string => `
select attname, coalesce(pg_catalog.pg_get_expr(adbin, adrelid), pg_catalog.pg_get_expr(typdefaultbin, 0)),
  pg_catalog.array_to_string(attmissingval, ''), typcategory ${IS} 'D'
from pg_catalog.pg_attribute join pg_catalog.pg_type t on t.oid ${IS} atttypid
  left join pg_catalog.pg_attrdef on adrelid ${IS} attrelid and adnum ${IS} attnum
where attrelid ${IS} ${oid} and attnum operator(pg_catalog.>) ${number} and not attisdropped and attgenerated ${IS} ''`;

const CLOCK_WORD = /'\s*(?:now|today|tomorrow|yesterday)\b/i;
const NAMES_LOCAL_THINGS =
  /::reg(?:class|collation|config|dictionary|namespace|oper(?:ator)?|proc(?:edure)?|role|type|database)\b|(?<!::)\b(?:current|session)_/i;
const DIVISION_BY_ZERO = '22012';

interface Table {
  oid: string;
  /** As SQL can name it. */
  name: string;
  isReplicated: boolean;
  isOwned: boolean;
  forcesPolicies: boolean;
  isRewritten: boolean;
  /** Its new columns whose values may depend on the node, each with the gtm's value if that has one for all rows. */
  doubtful: { column: string; value: string | null }[];
}

/**
 * To be called before a statement that may alter tables.
 * @param code the statement, and the code that it may run
 * @returns the check that has to follow it in its transaction, and throws ClientError 0A000
 */
export async function watchColumns(code: string, context: Context): Promise<() => Promise<void>> {
  const { backend: gtm } = await context.transaction.on(GTM);
  const before = new Map((await gtm.run(SHAPES)).map(([oid, ...shape]) => [oid, shape]));
  const { routines } = context.analyst().tables;
  return async () => {
    for (const [oid, columns, file, name, replicated, owned, forces] of await gtm.run(LOCKED)) {
      const [formerColumns, formerFile] = before.get(oid!) ?? ['0', oid];
      const isReplicated = replicated === 't';
      const added =
        columns === formerColumns ? [] : await gtm.run(columnsAfter(oid!, formerColumns!));
      const doubtful = added.flatMap(([column, expression = null, value = null, isTime]) => {
        // The default may be gone already, and PostgreSQL has turned 'now' into a constant.
        const isDoubtful =
          expression === null
            ? value !== null && (isReplicated || isTime === 't')
            : dependsOnNode(expression, isReplicated || value !== null, routines) ||
              (value !== null && CLOCK_WORD.test(code));
        // A table that the statement has created got its rows in other ways.
        return isDoubtful && (value !== null || before.has(oid!))
          ? { column: quoteIdent(column!), value }
          : [];
      });
      const table: Table = {
        oid: oid!,
        name: name!,
        isReplicated,
        isOwned: owned === 't',
        forcesPolicies: forces === 't',
        isRewritten: file !== formerFile,
        doubtful,
      };
      if (isReplicated && (table.isRewritten || doubtful.length > 0))
        await compareCopies(table, gtm, context);
      else if (doubtful.length > 0) await compareRows(table, gtm, context);
    }
  };
}

/** @param countsVolatile false if an expression is right in giving each row another value */
function dependsOnNode(expression: string, countsVolatile: boolean, routines: Routines): boolean {
  const bare = expression.replaceAll(/'[^']*'/g, ' ');
  const calls = callsIn(bare.replaceAll(/::[\w ]+\(/g, ' '));
  if (!countsVolatile && calls.some((name) => routines.isVolatile(name))) return false;
  return (
    mentionsTime(bare) ||
    CLOCK_WORD.test(expression) ||
    NAMES_LOCAL_THINGS.test(bare) ||
    calls.some(
      (name) => routines.named(name).length > 0 || !(routines.isPortable(name) || name === 'zone'),
    )
  );
}

const differing = (what: string): Error =>
  notSupported(
    `Citus would compute other values ${what}`,
    "As the table's owner, add a column without a default, then set the default, and update the rows with constants.",
  );

/** Runs `work` so that no policy hides rows, and undoes what it has changed. */
async function seeingAllRows<T>(
  { name, forcesPolicies }: Table,
  gtm: Backend,
  { transaction }: Context,
  work: () => Promise<T>,
): Promise<T> {
  await gtm.run('savepoint pgorbit_columns');
  try {
    // The values are compared as text.
    await passOnSettings(transaction, null);
    if (forcesPolicies) await gtm.run(`alter table ${name} no force row level security`);
    return await work();
  } finally {
    await gtm.run('rollback to pgorbit_columns; release pgorbit_columns');
  }
}

async function compareCopies(table: Table, gtm: Backend, context: Context): Promise<void> {
  const { oid, name, isOwned, isRewritten, doubtful } = table;
  const [[bytes, isPublished] = []] = await gtm.run(
    `select pg_catalog.pg_relation_size(pg_catalog.to_regclass(pg_catalog.shard_name(logicalrelid, shardid, false))),
      exists (select from pg_catalog.pg_publication)
    from pg_catalog.pg_dist_shard where logicalrelid::pg_catalog.oid ${IS} ${oid}`,
  );
  // A rewrite may follow a DELETE that has left other rows in each copy.
  if (bytes === '0' && !(isRewritten && isOwned)) return;
  const row = isRewritten ? 'x.*' : doubtful.map(({ column }) => `x.${column}`).join();
  const digest = `select coalesce(pg_catalog.sum(pg_catalog.hashtextextended(row(${row})::pg_catalog.text, 0)), 0) from ${name} as x`;
  const areEqual = async (): Promise<boolean> => {
    const [[own] = []] = await gtm.run(digest);
    // An earlier snapshot may lack the rows. A rewrite makes all of them visible.
    if (own === '0' && !isRewritten && context.transaction.isolated) return false;
    if (isPublished === 't') await gtm.run(`alter table ${name} replica identity full`);
    // Only a change runs on all copies. This one finds no row, and fails where the digest is another.
    try {
      await gtm.run(`delete from ${name} where (select 1 operator(pg_catalog./)
        (sum ${IS} ${own})::pg_catalog.int4 from (${digest}) as copy (sum)) ${IS} 0`);
      return true;
    } catch (error) {
      if (error instanceof UpstreamError && error.state === DIVISION_BY_ZERO) return false;
      throw error;
    }
  };
  if (!isOwned || !(await seeingAllRows(table, gtm, context, areEqual)))
    throw differing(`for each copy of replicated table ${name}`);
}

/** PostgreSQL computes a default that is not volatile once, for all rows. */
async function compareRows(table: Table, gtm: Backend, context: Context): Promise<void> {
  const areEqual = async (): Promise<boolean> => {
    for (const { column, value } of table.doubtful) {
      const values = await gtm.run(
        `select distinct pg_catalog.concat(${column}) from ${table.name}
        ${value === null ? '' : `where not pg_catalog.concat(${column}) ${IS} ${quoteLiteral(value)}`} limit 2`,
      );
      if (values.length > (value === null ? 1 : 0)) return false;
    }
    return true;
  };
  if (!table.isOwned || !(await seeingAllRows(table, gtm, context, areEqual)))
    throw differing(`on each datanode for the rows of table ${table.name}`);
}
