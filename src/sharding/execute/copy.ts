/**
 * COPY between a client and distributed tables. The usual formats go directly between the client
 * and the datanodes. All others go through the gtm, where PostgreSQL handles every format.
 */
import type { CopyStmt, DefElem } from 'libpg-query';
import { quoteIdent } from '../../engine/quote.ts';
import { copyDone, query as simpleQuery } from '../../wire/frontend.ts';
import { commandComplete } from '../../wire/backend.ts';
import { relay, sumOfTags } from './answers.ts';
import { hasClockWords } from '../plan/clock-words.ts';
import { functionsIn, inspect } from '../plan/inspect.ts';
import { ClockFields, correctClock, timeColumnsOf } from './clock-fields.ts';
import { clockOf, withOneClock } from './clock-words.ts';
import { changeTable } from './copies.ts';
import { withTimesOf } from './planner.ts';
import { mentionsTime } from '../plan/time.ts';
import type { Context } from '../session/context.ts';
import { describe } from '../session/exchange.ts';
import { nodesWithAllRows } from '../catalog/distribution.ts';
import { callsIn } from '../catalog/routines.ts';
import { prepareQuery } from './select.ts';
import { beginIsolated } from '../commit/snapshot.ts';
import { formatOf, splitRows } from './split-rows.ts';
import { SqlText } from '../plan/sql-text.ts';
import { createStage } from './staging.ts';
import { readsGtmToo, targetOf } from '../plan/plan.ts';
import { fullName, isReplicated, writableColumns, type Relation } from '../catalog/tables.ts';
import { GTM, notSupported } from '../nodes.ts';
import { INSERTS, nameOf } from '../plan/tree.ts';
import { storeStage } from './new-rows.ts';
import { deniedColumns } from './stand-ins.ts';
import { checkTransitionTables } from './statement-triggers.ts';

/** @returns the end of the answer */
export function copy(text: string, statement: CopyStmt, context: Context): Promise<Buffer> {
  const { transaction } = context;
  const { query, relation, attlist, is_from: isFrom, filename, options: list = [] } = statement;
  const sql = new SqlText(text);
  const onGtm = async (command: string): Promise<Buffer> =>
    (await transaction.on(GTM, isFrom)).pass({ bytes: simpleQuery(command), dues: ['query'] });
  // In the oldest syntax, BINARY precedes the table.
  const rest = `${sql.slice(sql.find(0, 'from', 'to'))} ${sql.word(1) === 'binary' ? 'binary' : ''}`;
  const throughGtm = async (source: string): Promise<Buffer> =>
    onGtm(`copy (${await prepareQuery(await withOneClock(source, context), context)}) ${rest}`);
  const isolated = transaction.isSerializable ? 'begin' : 'begin isolation level repeatable read';
  if (query !== undefined) {
    // The gtm would take its snapshot later, and the client's rows can't be taken back.
    const isMixed = readsGtmToo(inspect(query, context.analyst()), context.analyst());
    return transaction.within(
      async () => {
        if (isMixed && !transaction.isolated && !context.barrier.isOff)
          throw notSupported(
            'with READ COMMITTED, COPY cannot read both distributed tables and data of the gtm',
            'Run it in a REPEATABLE READ transaction.',
          );
        if (isMixed) await beginIsolated(context);
        return throughGtm(sql.slice(2, sql.find(1, ')')));
      },
      isMixed ? isolated : 'begin',
    );
  }
  const table = targetOf({ CopyStmt: statement }, context.analyst());
  /** The client sends its rows only once, so the plan has to be final before it is asked for them. */
  const lock = async (): Promise<void> => {
    const at = sql.at(relation!.location);
    await describe(
      (await transaction.on(GTM)).backend,
      `select from ${sql.slice(at, sql.afterName(at))}`,
    );
    await context.revalidation.confirmWithMap();
  };
  if (table === null)
    return transaction.within(async () => {
      if (isFrom === true) await lock();
      return onGtm(text);
    });
  const columns = attlist?.map((one) => nameOf(one)!) ?? writableColumns(table);
  const options = new Map(
    list.map((one) => {
      const { defname, arg } = (one as { DefElem: DefElem }).DefElem;
      return [defname!, arg === undefined || 'Boolean' in arg ? 'on' : (nameOf(arg) ?? '?')];
    }),
  );
  if (isFrom !== true) {
    const canAppend =
      filename === undefined && !options.has('header') && options.get('format') !== 'binary';
    return transaction.within(async () => {
      // The datanodes run COPY one after another, which is consistent only with fixed snapshots.
      if (canAppend && transaction.isolated) return appendCopies(text, table, context);
      return throughGtm(
        `select ${columns.map(quoteIdent).join(', ')} from only ${fullName(table)}`,
      );
    }, isolated);
  }
  return transaction.within(async () => {
    await lock();
    checkTransitionTables(table, INSERTS, context.analyst().tables);
    const format = filename === undefined ? formatOf(options) : null;
    const hasCondition = statement.whereClause !== undefined;
    const { tables } = context.analyst();
    const calls = functionsIn(statement.whereClause, tables);
    const needsGtm = tables.routines.mayVary(calls) || tables.routines.needGtm(calls);
    const times = await timeColumnsOf(table, context);
    const mayDiffer =
      (hasCondition && (isReplicated(table) || needsGtm || hasClockWords(rest))) ||
      columns.some((name) => times.get(name));
    if (format !== null && !mayDiffer && !(await needsDefaults(table, columns, context))) {
      const isTime = columns.map((name) => times.has(name));
      const filter = isTime.includes(true)
        ? new ClockFields(isTime, format, await clockOf(context))
        : null;
      return changeTable(table, 'complete', context, (one, inner) =>
        splitRows(text, one, columns, format, filter, inner),
      );
    }
    const name = context.newName();
    const stage = `pg_temp.${name}`;
    await createStage(table, name, context);
    const at = sql.at(relation!.location);
    await onGtm(withTimesOf(context, sql.with([sql.replacement(at, sql.afterName(at), stage)])));
    await correctClock(stage, table, columns, context);
    const denied = await deniedDefaults(table, columns, context);
    return changeTable(table, 'complete', context, async (one, inner) =>
      commandComplete(`COPY ${await storeStage(stage, one, denied, inner)}`),
    );
  });
}

/** Whether the gtm has to compute the value of a column that the client does not send. */
async function needsDefaults(
  table: Relation,
  sent: readonly string[],
  context: Context,
): Promise<boolean> {
  const { method, column } = table.distribution!;
  const { routines } = context.analyst().tables;
  const missing = table.columns.filter(({ name }) => !sent.includes(name));
  const defaults = missing.flatMap((one) => one.default ?? []);
  const calls = defaults.flatMap(callsIn);
  if (missing.some(({ name }) => name === column) || routines.needGtm(calls)) return true;
  if (method === 'replication') return defaults.length > 0;
  if (!defaults.some((one) => mentionsTime(one) || routines.computeOnGtm(callsIn(one))))
    return false;
  // If the role can't create a staging table, each datanode reads its own clock.
  return isTrue(
    "pg_catalog.has_database_privilege(pg_catalog.current_database(), 'temp')",
    context,
  );
}

/** Returns the columns that the role has to leave to their defaults; none if it may not run the COPY. */
async function deniedDefaults(
  table: Relation,
  sent: readonly string[],
  context: Context,
): Promise<string[]> {
  const denied = await deniedColumns(table, 'insert', context);
  if (denied.length === 0 || sent.some((name) => denied.includes(name))) return [];
  return (await isTrue(`pg_catalog.row_security_active(${table.oid})`, context)) ? [] : denied;
}

const isTrue = async (condition: string, { transaction }: Context): Promise<boolean> =>
  (await (await transaction.reach(GTM)).backend.run(`select ${condition}`))[0]![0] === 't';

/** Executes COPY TO on one datanode after the other, as one COPY for the client. */
async function appendCopies(text: string, table: Relation, context: Context): Promise<Buffer> {
  const nodes = nodesWithAllRows(table.distribution!);
  await beginIsolated(context, nodes);
  const ends: Buffer[] = [];
  for (const node of nodes) {
    const { backend } = await context.transaction.on(node);
    const end = await relay(
      backend,
      (hear) =>
        backend.exchange(simpleQuery(text), (type, bytes) => {
          if (type === 'H' && ends.length === 0) context.write(bytes);
          else hear(type, bytes);
        }),
      context.write,
    );
    ends.push(end);
  }
  return Buffer.concat([copyDone(), sumOfTags(ends)]);
}
