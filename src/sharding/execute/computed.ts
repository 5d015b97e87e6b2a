/** After DDL: mends what the datanodes have computed separately, and gives them their triggers. */
import type { Node } from 'libpg-query';
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import { familyOf, placeExpression, type Distribution } from '../catalog/distribution.ts';
import { oidArray, type Extent } from '../catalog/extent.ts';
import { clausesFor } from '../catalog/placement.ts';
import { callsIn } from '../catalog/routines.ts';
import { fullName, METHODS, type Column, type Relation, type Tables } from '../catalog/tables.ts';
import { GTM, notSupported, onAll } from '../nodes.ts';
import { computedColumns } from '../plan/definition-scope.ts';
import { functionsIn } from '../plan/inspect.ts';
import { targetOf } from '../plan/plan.ts';
import { SqlText } from '../plan/sql-text.ts';
import { mentionsTime } from '../plan/time.ts';
import { isTime, walk } from '../plan/tree.ts';
import type { Context } from '../session/context.ts';
import { withTimesOf } from './planner.ts';
import { copiesDiffer, fillAlike, firstRows } from './same-definitions.ts';
import { isUpgraded } from './stand-ins.ts';

/** Each datanode reads these literals from its own clock, and USING may find them in the rows. */
const clockIn = (text: string): string[] =>
  /'\s*(?:now|today|tomorrow|yesterday)\b|\busing\b/i.test(text) ? ['now'] : [];

/** Returns a statement for the datanodes in which all existing rows get the same time. */
export function withOneTime(text: string, statement: Node, context: Context): string {
  if ('DoStmt' in statement) return withOneTimeInCode(text, context);
  if (!('AlterTableStmt' in statement)) return text;
  const locations = new Set<unknown>();
  walk(computedColumns(statement.AlterTableStmt), (kind, fields) => {
    if (isTime(kind, fields)) locations.add(fields['location']);
    return kind !== 'Constraint' || fields['contype'] === 'CONSTR_DEFAULT';
  });
  return locations.size === 0 ? text : withTimesOf(context, text, (at) => locations.has(at));
}

function withOneTimeInCode(code: string, context: Context): string {
  return code.replaceAll(/\balter\s+table\s[^;]*/gi, (alter) => {
    const sql = new SqlText(alter);
    const fillsRows = (location: number): boolean => {
      const words = sql.tokens.slice(0, sql.at(location)).map(({ word }) => word);
      const clauses = words.filter((word) => /^(?:add|alter|check|default|using)$/.test(word));
      return /(?:add default|alter using)$/.test(clauses.join(' '));
    };
    const timed = withTimesOf(context, alter, fillsRows);
    // The code itself may be in single quotes.
    return timed.replaceAll(/cast\('([\d.:T-]+Z)'/g, (_, time) => `cast($time$${time}$time$`);
  });
}

const addedColumns = (table: Relation, old: Relation | undefined): Column[] =>
  table.columns.filter(({ number }) => !old?.columns.some((one) => one.number === number));

/** Undoes withOneTime() for the rows that are inserted later. */
async function restoreDefaults(
  table: Relation,
  added: readonly Column[],
  { transaction, database }: Context,
): Promise<void> {
  for (const { name, default: value } of added) {
    if (value === null || !mentionsTime(value)) continue;
    const sql = `alter table ${fullName(table)} alter ${quoteIdent(name)} set default ${value}`;
    await onAll(
      database.datanodes.map(async (node) => (await transaction.on(node, true)).backend.run(sql)),
    );
  }
}

/**
 * Moves the rows whose distribution column has a new value, and makes the copies of a replicated
 * table equal again.
 * @param before the definitions before the statement
 * @throws ClientError if the values should have come from the gtm
 */
export async function mendComputedValues(
  text: string,
  statement: Node,
  before: Tables,
  context: Context,
): Promise<void> {
  await context.readDefinitions();
  const { tables } = context.analyst();
  if ('DoStmt' in statement) return mendAfterCode(text, before, context);
  const table = targetOf(statement, context.analyst());
  if (table === null || !('AlterTableStmt' in statement)) return;
  const commands = computedColumns(statement.AlterTableStmt);
  const functions = functionsIn(
    [{ RangeVar: statement.AlterTableStmt.relation }, commands],
    tables,
  );
  const names = new Set<unknown>();
  walk(commands, (kind, { colname }) => void (kind === 'ColumnDef' && names.add(colname)));
  // IF NOT EXISTS may name a column that the table has.
  const old = before.relations.find(({ oid }) => oid === table.oid);
  const added = addedColumns(table, old).filter(({ name }) => names.has(name));
  functions.push(...added.flatMap((one) => callsIn(one.default ?? '')));
  await restoreDefaults(table, added, context);
  await fillAlike(table, added, context);
  const changesKey = commands.some(({ name }) => name === table.distribution!.column);
  await mend(table, [...functions, ...clockIn(text)], changesKey, context);
}

/** The statements that a DO block has executed are not known, but what it has changed is. */
async function mendAfterCode(code: string, before: Tables, context: Context): Promise<void> {
  const { backend: gtm } = await context.transaction.on(GTM);
  const locked = new Set(
    (
      await gtm.run(`select relation from pg_catalog.pg_lock_status()
      where pid operator(pg_catalog.=) pg_catalog.pg_backend_pid() and mode operator(pg_catalog.=) 'AccessExclusiveLock'`)
    ).flat(),
  );
  const conversions = code.match(/\btype\b[^;]*\busing\b[^;]*/gi) ?? [];
  const former = new Map(before.relations.map((one) => [one.oid, one]));
  for (const table of context.analyst().tables.relations) {
    const old = former.get(table.oid);
    if (table.kind !== 'table' || old === undefined || !locked.has(table.oid)) continue;
    const added = addedColumns(table, old);
    const expressions = [...added.map((one) => one.default ?? ''), ...conversions];
    await restoreDefaults(table, added, context);
    await fillAlike(table, added, context);
    const changesKey =
      conversions.length > 0 || old.distribution?.family !== table.distribution!.family;
    await mend(table, [...expressions.flatMap(callsIn), ...clockIn(code)], changesKey, context);
  }
}

const isMisplaced = (distribution: Distribution, key: string, index: number): string =>
  `${placeExpression(distribution, key)} operator(pg_catalog.<>) ${index}`;

export async function mend(
  table: Relation,
  functions: readonly string[],
  changesKey: boolean,
  context: Context,
): Promise<void> {
  const { routines } = context.analyst().tables;
  const distribution = table.distribution!;
  const { method, column: key } = distribution;
  const hasRows = async (condition: (index: number) => string): Promise<boolean> =>
    (await firstRows(table, '', condition, context)).length > 0;
  routines.check(functions);
  if (routines.writeOnGtm(functions) && (await hasRows(() => 'true')))
    throw notSupported(
      'ALTER TABLE cannot fill a column of a distributed table from a sequence',
      'Create a new table with the column, and copy the rows with INSERT … SELECT.',
    );
  const hasToMove =
    method === 'replication'
      ? (routines.mayVary(functions) || functions.some((name) => !routines.isPortable(name))) &&
        (await copiesDiffer(table, context))
      : changesKey &&
        key !== null &&
        (await hasRows((i) => isMisplaced(distribution, quoteIdent(key), i)));
  if (hasToMove) await context.run(`alter table ${fullName(table)} ${clausesFor(distribution)}`);
}

/** A row of pgxc_defined(). */
interface Defined {
  name: string;
  locator: string;
  nodes: string[];
  column: string | null;
  keyType: string | null;
}

/**
 * Gives the tables that the transaction has defined the triggers that their distribution needs: those
 * that report the rows of a replicated table, and one that refuses a row if the user's trigger has
 * given it the key of another datanode.
 */
export async function addTriggers(context: Context, scope: Extent['scope']): Promise<void> {
  const { transaction, database } = context;
  if (!context.analyst().tables.isCurrent) return;
  const { backend: gtm } = await transaction.on(GTM);
  const rows = await gtm.run(
    `select pg_catalog.pgxc_defined(${scope === null ? '' : oidArray(scope)})`,
  );
  const tables = rows.map(([json]) => JSON.parse(json!) as Defined);
  await onAll(
    [...new Set(tables.flatMap(({ nodes }) => nodes))].map(async (node) => {
      const { backend } = await transaction.on(node, true);
      const proof = await database.proofs.for(node, backend);
      if (proof === null) return;
      const open = (await isUpgraded(backend)) ? ', pg_catalog.pgxc_open_copy(id)' : '';
      const statements = tables
        .filter(({ nodes }) => nodes.includes(node))
        .map(({ name, locator, nodes, column, keyType }) => {
          if (column === null)
            return `select pg_catalog.pgxc_prepare_copies(array[id])${open}
              from (select ${quoteLiteral(name)}::pg_catalog.regclass::pg_catalog.oid) as copy(id)`;
          const distribution = {
            method: METHODS.get(locator)!,
            column,
            family: familyOf(keyType!),
            nodes,
          };
          return `create or replace trigger pgxc_key after insert or update on ${name} for each row
            when (${isMisplaced(distribution, `new.${quoteIdent(column)}`, nodes.indexOf(node))})
            execute function pg_catalog.pgxc_refuse_key()`;
        });
      await backend.run([proof, ...statements].join('; '));
    }),
  );
}
