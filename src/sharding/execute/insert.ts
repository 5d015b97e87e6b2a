/** Executes an INSERT that stores rows on several datanodes, or needs values from the gtm. */
import type { ColumnRef, InsertStmt, List, Node, ResTarget, SelectStmt } from 'libpg-query';
import { quoteIdent } from '../../engine/quote.ts';
import { WRITTEN } from '../../router/servers/durability.ts';
import { parseLsn } from '../../system/lsn.ts';
import { commandComplete } from '../../wire/backend.ts';
import { valueOf } from '../plan/analysis.ts';
import { parseTag, runOn } from './answers.ts';
import { checkFunctions } from '../plan/change.ts';
import { planStatement, type InsertPlan } from '../plan/plan.ts';
import { mentionsTime } from '../plan/time.ts';
import { changeTable } from './copies.ts';
import { withOneClock } from './clock-words.ts';
import { plannerOf, withTimesOf } from './planner.ts';
import { TEXT_BYTES, tooManyRows } from './collect.ts';
import type { Context } from '../session/context.ts';
import { nodeOf, type Distribution } from '../catalog/distribution.ts';
import { dependsOnStyle, exactly } from './exact-text.ts';
import { ALL_AS_TEXT, type Wanted } from '../session/exchange.ts';
import { functionsIn, inspect } from '../plan/inspect.ts';
import { GTM, onAll } from '../nodes.ts';
import { inOneSnapshot, notLast } from '../commit/one-snapshot.ts';
import { literal } from './parameter.ts';
import { constantOf } from '../plan/pins.ts';
import { NOTHING, simpleRequest } from '../session/request.ts';
import { callsIn } from '../catalog/routines.ts';
import { prepareQuery } from './select.ts';
import { SqlText } from '../plan/sql-text.ts';
import { createStage } from './staging.ts';
import { columnList, isIdentity, isReplicated, type Relation } from '../catalog/tables.ts';
import { eventsOf, INSERTS, nameOf, parseStatement, walk } from '../plan/tree.ts';
import { readRows, storeRows, storeStage, type NewRow, type NewRows } from './new-rows.ts';
import { checkPrivileges, deniedColumns } from './stand-ins.ts';
import { checkTransitionTables } from './statement-triggers.ts';

/** The maximum number of expressions in one query to the gtm. */
const ASKED_AT_ONCE = 1_000;

/**
 * @param isNew whether the transaction consists of this statement
 * @param listed the rows, if they are more than those of the plan's text
 * @returns CommandComplete
 */
export async function insert(
  plan: InsertPlan,
  wanted: Wanted,
  context: Context,
  isNew: boolean,
  listed?: NewRows,
): Promise<Buffer> {
  if (!plan.readsInClauses)
    return (await prepareRows(plan, context, listed))(wanted, (_, store) => store());
  return inOneSnapshot(context, isNew, async (inner) => {
    const { snapshot, transaction } = inner;
    return (await prepareRows(plan, notLast(inner), listed))(
      wanted,
      async ({ distribution }, store) => {
        if (snapshot === undefined) return store();
        // Nothing tells when a datanode has the snapshot for the subqueries, so commits wait to the end.
        const lines = await onAll(distribution!.nodes.map((node) => transaction.on(node)));
        let end = NOTHING;
        await snapshot.take(
          lines.map(({ backend }) => backend),
          async () => (end = await store()),
        );
        await snapshot.end();
        return end;
      },
    );
  });
}

/**
 * Computes the rows of a long INSERT batch by batch. Each datanode still gets one statement.
 * @returns CommandComplete; null if the statement has to be planned as a whole
 */
export async function insertInBatches(
  batches: readonly string[],
  wanted: Wanted,
  outer: Context,
  isNew: boolean,
): Promise<Buffer | null> {
  const context = { ...outer, began: performance.now() };
  const rows: NewRow[] = [];
  for (const [i, batch] of batches.entries()) {
    await context.transaction.pause(0);
    const plan = await planStatement(await withOneClock(batch, context), plannerOf(context));
    if (plan.kind !== 'insert' || plan.readsTables) return null;
    const statement = (parseStatement(plan.text) as { InsertStmt: InsertStmt }).InsertStmt;
    const denied = await deniedColumns(plan.target, 'insert', context);
    const found = await listedRows(statement, new SqlText(plan.text), plan.target, denied, context);
    if (found === null) return null;
    for (const row of found.rows) rows.push(row);
    if (i === batches.length - 1) return insert(plan, wanted, context, isNew, { ...found, rows });
  }
  return null;
}

/** Calls `store`, which executes the statement on the datanodes of the table. */
type Around = (table: Relation, store: () => Promise<Buffer>) => Promise<Buffer>;

/** Computes the new rows, and returns a function that stores them. */
async function prepareRows(
  { text, target: table, readsTables, functions }: InsertPlan,
  context: Context,
  listed: NewRows | undefined,
): Promise<(wanted: Wanted, around: Around) => Promise<Buffer>> {
  const statement = (parseStatement(text) as { InsertStmt: InsertStmt }).InsertStmt;
  const sql = new SqlText(text);
  const nameAt = sql.at(statement.relation!.location);
  const nameEnd = sql.afterName(nameAt) + (statement.relation!.alias === undefined ? 0 : 2);
  const clausesAt =
    statement.onConflictClause === undefined
      ? sql.find(nameEnd, 'returning')
      : sql.at(statement.onConflictClause.location);
  const clauses = sql.slice(clausesAt);
  const denied = await deniedColumns(table, 'insert', context);
  if (denied.length > 0) await checkPrivileges(text, context);
  // If one datanode has all that the statement reads, it can evaluate the subqueries of the row.
  const analyst = context.analyst();
  const needsStage =
    readsTables && analyst.route(analyst.analyse(text), simpleRequest(text)) === null;
  let found =
    listed ?? (needsStage ? null : await listedRows(statement, sql, table, denied, context));
  if (found === null) {
    const name = context.newName();
    const stage = `pg_temp.${name}`;
    const { backend: gtm } = await context.transaction.on(GTM, true);
    await createStage(table, name, context);
    const filling = `${sql.slice(0, nameAt)} ${stage} ${sql.slice(nameEnd, clausesAt)}`;
    const end = await runOn(GTM, await prepareQuery(filling, context), ALL_AS_TEXT, context, true);
    if (statement.override === 'OVERRIDING_USER_VALUE')
      for (const column of table.columns)
        if (isIdentity(column))
          await gtm.run(`update ${stage} set ${quoteIdent(column.name)} = default`);
    // COPY is faster, but supports neither these clauses nor row security.
    if (clauses === '' && !table.hasRowSecurity && parseTag(end).count > ASKED_AT_ONCE) {
      checkTransitionTables(table, INSERTS, analyst.tables);
      return () =>
        changeTable(table, 'complete', context, async (one, inner) =>
          commandComplete(`INSERT 0 ${await storeStage(stage, one, denied, inner)}`),
        );
    }
    found = await stagedRows(stage, table, context);
  }
  const insertion = {
    ...found,
    target: sql.slice(nameAt, nameEnd),
    alias: aliasFor(statement),
    clauses,
    denied,
  };
  // No datanode is going to check them.
  if (found.rows.length === 0) await checkPrivileges(text, context);
  const events = eventsOf({ InsertStmt: statement });
  const distribution = table.distribution!;
  checkTransitionTables(table, events, analyst.tables, () =>
    distribution.method === 'roundrobin'
      ? Math.min(insertion.rows.length, distribution.nodes.length)
      : new Set(insertion.rows.map(({ key }) => nodeOf(distribution, key))).size,
  );
  return async (wanted, around) => {
    if (insertion.rows.length === 0) {
      if (table.triggers.length === 0) return commandComplete('INSERT 0 0');
      // Statement-level triggers fire even without rows.
      const nothing = `insert into ${insertion.target} select where false ${clauses}`;
      return runOn(distribution.nodes[0]!, nothing, { ...wanted, maxRows: 0 }, context, true);
    }
    return changeTable(
      table,
      events === INSERTS ? 'insert' : 'change',
      context,
      (one, inner, mustAgree) => {
        checkFunctions(functions, mustAgree, context.analyst().tables);
        return around(one, () => storeRows(one, insertion, wanted, inner));
      },
    );
  };
}

/** Returns null if the clauses use what a view lacks: constraints, system columns, or the table's type. */
function aliasFor({ relation, onConflictClause, returningClause }: InsertStmt): string | null {
  const alias = relation!.alias?.aliasname ?? relation!.relname!;
  let needsTable = onConflictClause?.infer?.conname !== undefined;
  walk([onConflictClause, returningClause], (kind, fields) => {
    const names = kind === 'ColumnRef' ? (fields as ColumnRef).fields!.map(nameOf) : [];
    const last = names.at(-1) ?? '';
    needsTable ||=
      names.length > 2 || last === alias || /^(?:[xc]m(?:in|ax)|ctid|tableoid)$/.test(last);
  });
  return needsTable ? null : alias;
}

/**
 * Returns the rows of a plain VALUES list, or null for any other source. The gtm evaluates only
 * what a datanode cannot: sequences, the distribution column, and everything that could differ
 * between the copies of a replicated table.
 */
async function listedRows(
  { cols, selectStmt, withClause, relation, override }: InsertStmt,
  sql: SqlText,
  table: Relation,
  denied: readonly string[],
  context: Context,
): Promise<NewRows | null> {
  const source = (selectStmt as { SelectStmt: SelectStmt } | undefined)?.SelectStmt;
  const targets = cols?.map((one) => (one as { ResTarget: ResTarget }).ResTarget);
  const lists = source === undefined ? [[]] : listsOf(source);
  let at = sql.find(sql.afterName(sql.at(relation!.location)), 'values');
  if (lists === null || sql.word(at) === '' || withClause !== undefined) return null;
  if (targets?.some((one) => 'indirection' in one)) return null;
  const { tables } = context.analyst();
  const distribution = table.distribution!;
  const hasCopies = isReplicated(table);
  const given = (targets ?? table.columns)
    .slice(0, lists[0]!.length)
    .map(({ name }) => table.columns.find((one) => one.name === name)!);
  const defaultsOnGtm = table.columns.filter(
    ({ name, default: value }) =>
      value !== null &&
      (hasCopies ||
        name === distribution.column ||
        (denied.includes(name) && mentionsTime(value)) ||
        tables.routines.computeOnGtm(callsIn(value))),
  );
  const timed = table.columns.filter((one) => mentionsTime(one.default ?? ''));
  const defaults = new Map(
    table.columns.map((one) => [one, withTimesOf(context, one.default ?? '')]),
  );
  const columns = [...new Set([...given, ...defaultsOnGtm, ...timed])];
  // PostgreSQL evaluates a single row in the order of the table's columns, which lastval() shows.
  const order = [...columns.entries()];
  if (lists.length === 1) order.sort(([, a], [, b]) => a.number - b.number);
  const asked: { expression: string; use: (value: string | null) => void }[] = [];
  const rows = lists.map((nodes) => {
    const written = nodes.length === 0 ? [] : sql.list(at + 1);
    if (nodes.length > 0) at = sql.find(at + 1, ')') + 1;
    const row: NewRow = { values: written, key: null };
    for (const [i, column] of order) {
      const isOverridden = override === 'OVERRIDING_USER_VALUE' && isIdentity(column);
      const node = (isOverridden ? undefined : nodes[i]) ?? { SetToDefault: {} };
      const isKey = column.name === distribution.column;
      const known = isKey ? keyIn(node, distribution) : undefined;
      if (known !== undefined) row.key = known;
      const isAsked =
        'SetToDefault' in node
          ? defaultsOnGtm.includes(column)
          : (isKey && known === undefined) ||
            (hasCopies && (!('A_Const' in node) || /^'\s*now\s*'$/i.test(written[i]!))) ||
            (tables.routines.computeOnGtm(functionsIn(node, tables)) &&
              inspect(node, context.analyst()).isLocal);
      if ('SetToDefault' in node && timed.includes(column)) row.values[i] = defaults.get(column)!;
      if (!isAsked) continue;
      asked.push({
        expression: `(${'SetToDefault' in node ? defaults.get(column) : written[i]})::${column.baseType}`,
        use: (value) => {
          row.values[i] = literal(value);
          if (isKey) row.key = value;
        },
      });
    }
    return row;
  });
  for (let from = 0; from < asked.length; from += ASKED_AT_ONCE) {
    const some = asked.slice(from, from + ASKED_AT_ONCE);
    const { transaction } = context;
    const isWithin =
      transaction.has(GTM) || (transaction.onUse !== null && tables.routines.hasCode);
    const line = await (isWithin ? transaction.on(GTM, true) : transaction.reach(GTM));
    const query = `select ${some.map(({ expression }) => expression).join(', ')}`;
    if (dependsOnStyle(query, transaction)) return null;
    const draws = tables.routines.useSequences(callsIn(query));
    // The expressions are evaluated from left to right.
    const answers = await exactly(transaction, [line.backend], () =>
      line.backend.run(draws ? `${query}, ${WRITTEN}` : query),
    );
    // A set-returning function has made several rows out of one.
    if (answers.length !== 1) return null;
    if (draws) await transaction.draws.secureNow(line.backend, parseLsn(answers[0]!.at(-1)!));
    for (const [i, { use }] of some.entries()) use(answers[0]![i] ?? null);
  }
  return { columns: columns.map(({ name }) => name), rows };
}

function listsOf(select: SelectStmt): Node[][] | null {
  const { valuesLists, withClause, sortClause, limitCount, limitOffset } = select;
  if (valuesLists === undefined || (withClause ?? sortClause ?? limitCount ?? limitOffset))
    return null;
  return valuesLists.map((one) => (one as { List: List }).List.items!);
}

/** Returns the value of a distribution column if it is a constant that needs no conversion. */
function keyIn(node: Node, distribution: Distribution): string | null | undefined {
  const key = constantOf(node, distribution.family, valueOf);
  const value = key !== null && 'value' in key ? key.value : undefined;
  return value === undefined || nodeOf(distribution, value) === null ? undefined : value;
}

async function stagedRows(stage: string, table: Relation, context: Context): Promise<NewRows> {
  const { backend: gtm } = await context.transaction.on(GTM);
  const [[bytes] = []] = await gtm.run(`select pg_catalog.pg_table_size('${stage}')`);
  if (Number(bytes) > TEXT_BYTES) throw tooManyRows(TEXT_BYTES);
  return readRows(`select ${columnList(table)} from ${stage}; drop table ${stage}`, table, context);
}
