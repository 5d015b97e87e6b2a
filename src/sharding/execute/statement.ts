/** Executes a SELECT, INSERT, UPDATE or DELETE that no single node can execute as it is. */
import type { CommonTableExpr, Node, RangeVar, WithClause } from 'libpg-query';
import { change } from './change.ts';
import { queryFor, TEXT_BYTES, tooManyRows } from './collect.ts';
import type { Context } from '../session/context.ts';
import { exactly } from './exact-text.ts';
import { ALL_AS_TEXT, type Description, type Wanted } from '../session/exchange.ts';
import { insert } from './insert.ts';
import { CHANGES, inspect, type Scope } from '../plan/inspect.ts';
import { GTM, notSupported } from '../nodes.ts';
import { inOneSnapshot, notLast } from '../commit/one-snapshot.ts';
import { headingOf, planQuery, select } from './select.ts';
import { SqlText, type Replacement } from '../plan/sql-text.ts';
import type { Relation } from '../catalog/tables.ts';
import { isTime, kindOf, parseStatement, walk, type Fields } from '../plan/tree.ts';

const NO_SHARED_DATA = /^(?:pg_temp|pg_catalog|information_schema|pgorbit)$/;

/**
 * Executes the statement in the open transaction, and sends its rows without their description.
 * @param known what the caller knows: the description of the statement, and whether the
 * transaction consists of this statement
 * @returns the last message of the answer
 */
export async function runStatement(
  original: string,
  wanted: Wanted,
  context: Context,
  known: { description?: Description; isNew?: boolean } = {},
): Promise<Buffer> {
  const statement = parseStatement(original);
  const target = targetOf(statement, context);
  if (target !== null && 'MergeStmt' in statement)
    throw notSupported('MERGE cannot change distributed tables', 'Use INSERT with ON CONFLICT.');
  const { description, isNew = false } = known;
  if (withQueriesOf(statement).some(({ ctequery }) => CHANGES.has(kindOf(ctequery!)))) {
    const lastRead = lastReadIn(new SqlText(original), statement, context.analyst());
    const run = async (inner: Context): Promise<Buffer> =>
      runStatement(await runWithQueries(original, statement, lastRead, inner), wanted, inner);
    return lastRead < 0 ? run(context) : inOneSnapshot(context, isNew, run);
  }
  const text = await withTime(original, statement, context);
  if (target !== null && !('InsertStmt' in statement)) return change(text, wanted, context, isNew);
  const run = async (inner: Context, isAlone: boolean): Promise<Buffer> =>
    target === null
      ? select(await planQuery(text, inner, description), wanted, inner, isAlone)
      : insert(text, wanted, inner, isAlone);
  if (!readsGtmAndDatanodes(statement, context.analyst())) return run(context, isNew);
  // The gtm reads its own rows last, so the statement keeps its snapshot to the end.
  return inOneSnapshot(context, isNew, (inner) => run(notLast(inner), false));
}

/** Whether a statement reads both distributed tables and shared data that is stored on the gtm. */
function readsGtmAndDatanodes(statement: Node, scope: Scope): boolean {
  const relations = [...inspect(statement, scope).relations.values()];
  const isData = ({ kind, schema, name }: Relation): boolean =>
    kind === 'local' && (!NO_SHARED_DATA.test(schema) || name.startsWith('pg_largeobject'));
  return relations.some(isData) && relations.some(({ kind }) => kind !== 'local');
}

/** Returns the distributed table that a statement changes, not counting its WITH queries. */
export function targetOf(statement: Node, context: Context): Relation | null {
  const { relation } = Object.values(statement)[0] as { relation?: RangeVar };
  const { tables, path } = context.analyst();
  const found = relation && tables.find(relation.schemaname, relation.relname!, path);
  return found?.kind === 'table' ? found : null;
}

const withQueriesOf = (statement: Node): CommonTableExpr[] =>
  ((Object.values(statement)[0] as { withClause?: WithClause }).withClause?.ctes ?? []).map(
    (one) => (one as { CommonTableExpr: CommonTableExpr }).CommonTableExpr,
  );

/**
 * Replaces now() and its relatives in conditions and assignments by the time on the gtm, so that
 * datanodes can evaluate them, and all get the same result.
 */
async function withTime(text: string, statement: Node, context: Context): Promise<string> {
  const locations = new Set<number>();
  const search = (tree: unknown): void =>
    walk([tree], (kind, fields) => {
      if (isTime(kind, fields)) locations.add(fields['location'] as number);
      return kind !== 'SelectStmt';
    });
  walk([statement], (kind, fields: Fields) => {
    search([fields['whereClause'], fields['onConflictClause']]);
    if (kind === 'UpdateStmt') search(fields['targetList']);
  });
  if (locations.size === 0) return text;
  const sql = new SqlText(text);
  const calls = [...locations].map((location): [number, number] => {
    const end = sql.afterName(sql.at(location));
    return [sql.at(location), sql.word(end) === '(' ? sql.find(end, ')') + 1 : end];
  });
  const list = calls
    .map((call) => sql.slice(...call))
    .map((call) => `pg_catalog.format('(%L::%s)', ${call}, pg_catalog.pg_typeof(${call}))`);
  const { backend: gtm } = await context.transaction.on(GTM);
  const [values = []] = await exactly(context.transaction, [gtm], () =>
    gtm.run(`select ${list.join(', ')}`),
  );
  return sql.with(calls.map((call, i) => sql.replacement(...call, values[i]!)));
}

/** Refuses a statement that would see its WITH queries' changes, which PostgreSQL would hide. */
export function refuseSeenChanges(sql: SqlText, statement: Node, scope: Scope): void {
  const { relations } = inspect(statement, scope);
  for (const { location, ctequery } of withQueriesOf(statement)) {
    const close = sql.find(sql.find(sql.find(sql.at(location), 'as'), '('), ')');
    const changed = inspect(ctequery, scope).targets.flatMap((one) =>
      scope.tables.changedWith(one),
    );
    const isSeen = [...relations].some(
      ([node, one]) =>
        sql.at(node.location) > close &&
        changed.length > 0 &&
        (one.definition !== null ||
          scope.tables.changedWith(one).some(({ name }) => changed.some((c) => c.name === name))) &&
        sql.word(sql.at(node.location) - 1) !== 'into',
    );
    if (isSeen)
      throw notSupported(
        'a statement cannot read a distributed table that one of its WITH queries changes',
        'Use two statements in a transaction.',
      );
  }
}

/** Returns the last token that names a relation whose rows need a snapshot; -1 if there is none. */
function lastReadIn(sql: SqlText, statement: Node, scope: Scope): number {
  const read = [...inspect(statement, scope).relations]
    .filter(([, { kind }]) => kind !== 'local')
    .map(([{ location }]) => sql.at(location))
    .filter((at) => sql.word(at - 2) !== 'insert' || sql.word(at - 1) !== 'into');
  return Math.max(-1, ...read);
}

/** Types whose text may not be exact (exact-text.ts). */
const INEXACT =
  /^(?:real|double|timestamp.* with time|tstz|point|line|lseg|box|path|polygon|circle)/;

/**
 * Executes the WITH queries one by one, up to the last one that changes rows.
 * @param lastRead the result of lastReadIn()
 * @returns the statement with their results in place of these queries
 */
async function runWithQueries(
  text: string,
  statement: Node,
  lastRead: number,
  context: Context,
): Promise<string> {
  const sql = new SqlText(text);
  refuseSeenChanges(sql, statement, context.analyst());
  const queries = withQueriesOf(statement);
  const last = queries.findLastIndex(({ ctequery }) => CHANGES.has(kindOf(ctequery!)));
  const replacements: Replacement[] = [];
  const results: string[] = [];
  for (const { location, ctequery } of queries.slice(0, last + 1)) {
    const open = sql.find(sql.find(sql.at(location), 'as'), '(');
    const close = sql.find(open, ')');
    if (sql.word(1) === 'recursive' || withQueriesOf(ctequery!).length > 0)
      throw notSupported(
        'this data-modifying WITH query is not supported for distributed tables',
        'WITH must be neither recursive nor nested.',
      );
    const query = `${results.length > 0 ? `with ${results.join(', ')}` : ''} ${sql.slice(open + 1, close)}`;
    const columns = await headingOf(query, context);
    if (context.transaction.inexactStyle !== null && columns.some(({ type }) => INEXACT.test(type)))
      throw notSupported(
        'this data-modifying WITH query needs the default DateStyle and extra_float_digits',
      );
    const rows: Buffer[] = [];
    let bytes = 0;
    const write = (message: Buffer): boolean => {
      if (message.toString('latin1', 0, 1) !== 'D') return context.write(message);
      if ((bytes += message.length) <= TEXT_BYTES) rows.push(message);
      return true;
    };
    await runStatement(query, ALL_AS_TEXT, {
      ...(close < lastRead ? notLast(context) : context),
      write,
    });
    if (bytes > TEXT_BYTES) throw tooManyRows(TEXT_BYTES);
    const result = queryFor(rows, columns);
    results.push(`${sql.slice(sql.at(location), open)} (${result})`);
    replacements.push(sql.replacement(open + 1, close, result));
  }
  return sql.with(replacements);
}
