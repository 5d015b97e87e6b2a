/** Keeps DDL, which each node executes for itself, from having different results on the nodes. */
import type { Node, PartitionBoundSpec } from 'libpg-query';
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import { FIRST_USER_OID } from '../catalog/definitions.sql.ts';
import { callsIn } from '../catalog/routines.ts';
import { collateClause, fullName, type Column, type Relation } from '../catalog/tables.ts';
import { GTM, notSupported, onAll } from '../nodes.ts';
import { withClockInCasts } from '../plan/clock-words.ts';
import { canonical } from '../plan/deparse.ts';
import { functionsIn, inspect } from '../plan/inspect.ts';
import { SqlText, type Replacement } from '../plan/sql-text.ts';
import { mentionsTime } from '../plan/time.ts';
import { parseStatement, walk } from '../plan/tree.ts';
import type { Context } from '../session/context.ts';
import { exactly } from './exact-text.ts';
import { guarded } from './guards.ts';
import { literal } from './parameter.ts';
import { headingOf, withTimesOf } from './planner.ts';
import { hasEqualCopies, onWholeCopy, withChildren } from './stand-ins.ts';

const EQ = 'operator(pg_catalog.=)';

/** Has the gtm evaluate an expression, and returns its value as a constant. */
function constantFor(expression: string, context: Context): Promise<string> {
  return guarded(context, async () => {
    const { backend: gtm } = await context.transaction.on(GTM, true);
    const query = withTimesOf(context, `select ${expression}`);
    const [column] = await headingOf(query, context);
    const [[value = null] = []] = await exactly(context.transaction, [gtm], () => gtm.run(query));
    return `${literal(value)}::${column!.type}`;
  });
}

/** Returns the first value of a query's result on each of the nodes. */
const valuesOn = (
  nodes: readonly string[],
  sql: string,
  { transaction }: Context,
): Promise<(string | null | undefined)[]> =>
  onAll(nodes.map(async (node) => (await (await transaction.on(node)).backend.run(sql))[0]?.[0]));

/** Replaces the bounds of a partition by their values, if the nodes might compute different ones. */
export async function withConstantBounds(text: string, context: Context): Promise<string> {
  if (!/\bpartition\b/i.test(text)) return text;
  const { routines } = context.analyst().tables;
  const sql = new SqlText(text);
  const lists: [open: number, bounds: Node[]][] = [];
  walk([parseStatement(text)], (_, fields) => {
    const {
      listdatums,
      lowerdatums = listdatums,
      upperdatums,
      location,
    } = fields as PartitionBoundSpec;
    if (lowerdatums === undefined) return;
    const open = sql.find(sql.at(location), '(');
    lists.push([open, lowerdatums]);
    if (upperdatums !== undefined) lists.push([sql.find(open, ')') + 2, upperdatums]);
  });
  const replacements: Replacement[] = [];
  for (const [open, bounds] of lists) {
    const items = sql.list(open);
    for (const [i, bound] of bounds.entries()) {
      const { functions } = inspect(bound, context.analyst());
      if (routines.mayVary(functions) || routines.needGtm(functions))
        items[i] = await constantFor(items[i]!, context);
    }
    if (items.join() !== sql.list(open).join())
      replacements.push(sql.replacement(open + 1, sql.find(open, ')'), items.join(', ')));
  }
  return replacements.length === 0 ? text : sql.with(replacements);
}

/**
 * Replaces the calls of stable functions in ALTER COLUMN … USING, such as now(), by their values.
 * Each node would otherwise compute its own value.
 */
export async function withConstantCalls(written: string, context: Context): Promise<string> {
  const commandsIn = (text: string): Node[] => {
    const statement = parseStatement(text);
    return 'AlterTableStmt' in statement ? statement.AlterTableStmt.cmds! : [];
  };
  const converts = (one: Node): boolean =>
    'AlterTableCmd' in one && one.AlterTableCmd.subtype === 'AT_AlterColumnType';
  if (!/\busing\b/i.test(written) || !commandsIn(written).some(converts)) return written;
  const scope = context.analyst();
  const { routines } = scope.tables;
  const text = commandsIn(written).every(converts) ? withClockInCasts(written, scope) : written;
  const sql = new SqlText(text);
  const calls: number[] = [];
  walk(commandsIn(text).filter(converts), (kind, fields) => {
    if (kind !== 'FuncCall' || fields['funcformat'] !== 'COERCE_EXPLICIT_CALL') return true;
    const functions = functionsIn({ FuncCall: fields }, scope.tables);
    const isConstant = !canonical(fields).includes('ColumnRef:') && !routines.areRandom(functions);
    if (!isConstant || !routines.computeOnGtm(functions) || functions.includes('to_regclass'))
      return true;
    calls.push(sql.at(fields['location'] as number));
    return false;
  });
  const replacements: Replacement[] = [];
  for (const from of calls) {
    const to = sql.find(from, ')') + 1;
    replacements.push(
      sql.replacement(from, to, `(${await constantFor(sql.slice(from, to), context)})`),
    );
  }
  return sql.with(replacements);
}

/**
 * Gives all rows one value in a new column whose default has one value in a statement, but another on
 * each node. A change of the type does that without firing triggers.
 */
export async function fillAlike(
  table: Relation,
  added: readonly Column[],
  context: Context,
): Promise<void> {
  const { routines } = context.analyst().tables;
  const { nodes } = table.distribution!;
  for (const column of added) {
    const value = column.default ?? '';
    const calls = callsIn(value);
    const varies = mentionsTime(value) || routines.mayVary(calls);
    const isRandom = routines.areRandom(calls);
    if (isRandom || routines.writeOnGtm(calls) || !(varies || routines.needGtm(calls))) continue;
    const [name, relation] = [quoteIdent(column.name), fullName(table)];
    const stored = await firstRows(table, name, () => 'true', context);
    if (new Set(stored.flat()).size <= (varies ? 1 : 0)) continue;
    if (!(await isNewEverywhere(table, column, context))) continue;
    const type = column.type + collateClause(column);
    const sql = `alter table ${relation} alter ${name} type ${type} using ${await constantFor(value, context)}`;
    await valuesOn(nodes, sql, context);
  }
}

/**
 * Whether the column has no values but those of its default. Another transaction may have added it while
 * this one waited for the lock.
 * @throws ClientError if only a child had it, whose values must stay
 */
async function isNewEverywhere(
  table: Relation,
  { name }: Column,
  context: Context,
): Promise<boolean> {
  const { backend: gtm } = await context.transaction.on(GTM);
  const oids = withChildren(table, context).map(({ oid }) => oid);
  const [[isNew, isMerged] = []] = await gtm.run(
    `select pg_catalog.bool_and(pg_catalog.age(xmin) operator(pg_catalog.<=) 0),
      pg_catalog.bool_or(attislocal and not attrelid ${EQ} '${table.oid}')
    from pg_catalog.pg_attribute where attrelid ${EQ} any ('{${oids.join()}}') and attname ${EQ} ${quoteLiteral(name)}`,
  );
  if (isNew === 't' && isMerged === 't')
    throw notSupported(
      `a child of table "${table.name}" has column "${name}" already, so its default cannot be computed for the other rows`,
      'Add the column with a constant as its default, and then set the default.',
    );
  return isNew === 't';
}

/**
 * Returns up to one row from each datanode, for the table and each child. DDL changes all rows, so no
 * policy may hide one.
 * @param condition gets the index of the datanode
 */
export async function firstRows(
  table: Relation,
  list: string,
  condition: (index: number) => string,
  context: Context,
): Promise<(string | null)[][]> {
  const rows = await onAll(
    table.distribution!.nodes.map(async (node, i) => {
      const query = (from: string): string =>
        `select ${list} from ${from} where ${condition(i)} limit 1`;
      const found: (string | null)[][] = [];
      for (const one of withChildren(table, context))
        found.push(...(await onWholeCopy(node, one, query, context)));
      return found;
    }),
  );
  return rows.flat();
}

/** Whether the copies of a replicated table, or of its children, have different rows. */
export async function copiesDiffer(table: Relation, context: Context): Promise<boolean> {
  for (const one of withChildren(table, context))
    if (!(await hasEqualCopies(one, context))) return true;
  return false;
}

const NAME = `pg_catalog.format('%s.%I', relnamespace::pg_catalog.regnamespace, relname)`;
/** The tables and views whose definitions the transaction has changed. */
const DEFINED = `select pg_catalog.json_agg(${NAME}) from pg_catalog.pg_class
  where oid operator(pg_catalog.>=) ${FIRST_USER_OID} and relkind ${EQ} any ('{r,p,v}') and not relpersistence ${EQ} 't'
    and not relnamespace ${EQ} 11 and oid ${EQ} any (array(select relation from pg_catalog.pg_lock_status()
      where pid ${EQ} pg_catalog.pg_backend_pid() and mode operator(pg_catalog.~) '^(Share|AccessExclusive)'))`;

/**
 * A query for the columns, constraints and unique indexes of tables. DDL that changes these can
 * fail because of a table's rows, and so succeed on some nodes only.
 */
const definitionsOf = (names: readonly string[]): string => `
  select pg_catalog.string_agg(one, ' ' order by one collate pg_catalog."C") from pg_catalog.pg_class c, pg_catalog.concat(${NAME},
    array(select (attname, atttypid::pg_catalog.regtype, atttypmod, attnotnull) from pg_catalog.pg_attribute
      where attrelid ${EQ} c.oid and not attisdropped order by attname),
    array(select (contype, convalidated) from pg_catalog.pg_constraint where conrelid ${EQ} c.oid order by contype, convalidated),
    (select pg_catalog.count(*) from pg_catalog.pg_index where indrelid ${EQ} c.oid and indisunique), relispartition) as d(one)
  where ${NAME} ${EQ} any (array[${names.map(quoteLiteral).join(', ')}])`;

/**
 * To be called after a DO block. It may have caught an error that only the rows of some datanodes
 * cause, or have asked for something that differs between the nodes.
 * @throws ClientError if the nodes now have different tables
 */
export async function checkSameTables(context: Context): Promise<void> {
  const nodes = [GTM, ...context.database.datanodes];
  const lists = await valuesOn(nodes, DEFINED, context);
  const names = [...new Set(lists.flatMap((one) => JSON.parse(one ?? '[]') as string[]))];
  if (names.length > 0 && new Set(await valuesOn(nodes, definitionsOf(names), context)).size > 1)
    throw notSupported(
      'the DO block has defined different tables on different nodes',
      'Each node runs the block on its own rows. Send its statements to the coordinator one by one.',
    );
}
