/** Chooses and records the distribution of tables, and checks that their definitions allow it. */
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { ClientError } from '../../wire/server.ts';
import { FIRST_USER_OID } from './definitions.sql.ts';
import { familyOf, type Distribution } from './distribution.ts';
import { oidArray, type Extent } from './extent.ts';
import { literal } from '../execute/parameter.ts';
import type { DistributionClause } from '../plan/syntax.ts';
import { LOCATORS, METHODS } from './tables.ts';

/** These queries run with the client's search path, in which another user may define operators. */
const EQ = 'operator(pg_catalog.=)';

export const NO_CLAUSE: DistributionClause = {
  method: null,
  column: null,
  nodes: null,
  group: null,
};

type Scope = Extent['scope'];
type Choice = Pick<Distribution, 'method' | 'column' | 'family'>;
type Placement = Pick<Distribution, 'method' | 'column' | 'nodes'>;

/** Returns the clauses of ALTER TABLE that give a table this distribution. */
export const clausesFor = ({ method, column, nodes }: Placement): string =>
  `distribute by ${method}${column === null ? '' : ` (${quoteIdent(column)})`} to node (${nodes.map(quoteIdent).join(', ')})`;

export async function nodesOfGroup(gtm: Backend, group: string): Promise<string[]> {
  const rows = await gtm.run(
    `select pg_catalog.unnest(group_members) from pg_catalog.pgxc_group where group_name ${EQ} ${quoteLiteral(group)}`,
  );
  if (rows.length === 0) throw new ClientError('42704', `node group "${group}" does not exist`);
  return rows.map(([node]) => node ?? '');
}

/**
 * Returns the distribution that the clause requests. Without a clause, the first column that
 * belongs to all unique constraints and has a suitable type is the distribution column.
 */
export async function chooseMethod(
  gtm: Backend,
  oid: string,
  { method, column }: DistributionClause,
  table: string,
): Promise<Choice> {
  if (method === 'replication' || method === 'roundrobin')
    return { method, column: null, family: null };
  const columns = (await gtm.run(`select * from pg_catalog.pgxc_candidates(${oid})`)).map(
    ([name, type, fits]) => ({ name: name!, family: familyOf(type!), fits: fits === 't' }),
  );
  if (column !== null) {
    const chosen = columns.find(({ name }) => name === column);
    if (chosen === undefined)
      throw new ClientError('42703', `column "${column}" of relation "${table}" does not exist`);
    if (chosen.family === null || (method === 'modulo' && chosen.family !== 'integer'))
      throw new ClientError('0A000', `column "${column}" cannot be the distribution column`, {
        detail:
          'HASH supports integers, text, varchar and uuid. MODULO supports integers. The column must not be generated, and its collation must be deterministic.',
      });
    return { method: method ?? 'hash', column, family: chosen.family };
  }
  const usable = columns.find(({ family, fits }) => family !== null && fits);
  if (usable !== undefined) return { method: 'hash', column: usable.name, family: usable.family };
  const hasKeys = columns.some(({ fits }) => !fits);
  return { method: hasKeys ? 'replication' : 'roundrobin', column: null, family: null };
}

/**
 * Stores a table's distribution in pgxc_class.
 * @param automatic whether the coordinator, not the user, chose the distribution. With null, an
 * automatic distribution stays automatic if its method and column are unchanged.
 */
export async function record(
  gtm: Backend,
  oid: string,
  { method, column, nodes }: Placement,
  automatic: boolean | null = null,
): Promise<void> {
  await gtm.run(
    `select pg_catalog.pgxc_distribute(${oid}, '${LOCATORS[method]}',
      coalesce((select attnum from pg_catalog.pg_attribute where attrelid ${EQ} ${oid} and attname ${EQ} ${literal(column)}), '0'),
      array[${nodes.map(quoteLiteral).join(', ')}]::pg_catalog.name[], ${automatic})`,
  );
}

/** A distributed table as the gtm's catalogs describe it at this moment. */
export interface Placed extends Placement {
  oid: string;
  /** The name as it is written in SQL. */
  name: string;
  isAutomatic: boolean;
  /** Whether the current role may alter it. */
  isOwned: boolean;
  parent: string | null;
  /** The OIDs of the other tables that its foreign keys reference. */
  referenced: string[];
  isReferenced: boolean;
}

async function placedAs(gtm: Backend, oid: string | null | undefined): Promise<Placed | null> {
  if (oid == null) return null;
  const [row] = await gtm.run(
    `select pclocatortype, pg_catalog.json_build_object(
      'oid', pcrelid, 'name', pcrelid::pg_catalog.regclass, 'nodes', pcnodes, 'isAutomatic', pcautomatic,
      'isOwned', (select pg_catalog.pg_has_role(relowner, 'usage') from pg_catalog.pg_class where oid ${EQ} pcrelid),
      'column', (select attname from pg_catalog.pg_attribute where attrelid ${EQ} pcrelid and attnum ${EQ} pcattnum),
      'parent', (select inhparent from pg_catalog.pg_inherits where inhrelid ${EQ} pcrelid limit 1),
      'referenced', array(select confrelid from pg_catalog.pg_constraint
        where conrelid ${EQ} ${oid} and contype ${EQ} 'f' and not confrelid ${EQ} pcrelid),
      'isReferenced', exists (select from pg_catalog.pg_depend
        where refclassid ${EQ} 'pg_catalog.pg_class'::pg_catalog.regclass and refobjid ${EQ} ${oid}
          and classid ${EQ} 'pg_catalog.pg_constraint'::pg_catalog.regclass
          and (select confrelid ${EQ} refobjid from pg_catalog.pg_constraint where oid ${EQ} objid)))
    from pg_catalog.pgxc_class where pcrelid ${EQ} ${oid}`,
  );
  return row ? { ...(JSON.parse(row[1]!) as Placed), method: METHODS.get(row[0]!)! } : null;
}

/** Lists the tables that this transaction has created and not distributed, and their parents. */
const newTables = (scope: Scope): string => `
select c.oid, relname, (select inhparent from pg_catalog.pg_inherits where inhrelid ${EQ} c.oid limit 1)
from pg_catalog.pg_class c
where c.oid ${scope === null ? `operator(pg_catalog.>=) ${FIRST_USER_OID}` : `${EQ} any (${oidArray(scope)})`}
  and pg_catalog.age(c.xmin) operator(pg_catalog.<=) 0
  and relkind ${EQ} any ('{r,p}') and not relpersistence ${EQ} 't' and not relnamespace ${EQ} 11
  and case when exists (select from pg_catalog.pgxc_class where pcrelid ${EQ} c.oid)
    or exists (select from pg_catalog.pg_depend where classid ${EQ} c.tableoid and objid ${EQ} c.oid and deptype ${EQ} 'e')
    then false else pg_catalog.pg_relation_size(c.oid) ${EQ} 0 end
order by 1`;

/**
 * Records the distribution of the tables that a statement has just created. The tables of
 * extensions are not distributed, so their rows are on the gtm.
 * @returns the OIDs of the tables
 */
export async function placeNewTables(
  gtm: Backend,
  clause: DistributionClause,
  nodes: readonly string[],
  scope: Scope,
): Promise<string[]> {
  const rows = await gtm.run(newTables(scope));
  for (const [oid, name, parent] of rows) {
    const inherited = clause === NO_CLAUSE ? await placedAs(gtm, parent) : null;
    const placement = inherited ?? { ...(await chooseMethod(gtm, oid!, clause, name!)), nodes };
    await record(gtm, oid!, placement, clause.method === null);
  }
  return rows.map(([oid]) => oid!);
}

/** A definition that a distributed table cannot have: a row of pgxc_violations(). */
export interface Violation {
  error: ClientError;
  kind: string;
  culprit: string;
  model: string | null;
}

export async function findViolation(gtm: Backend, scope: Scope = null): Promise<Violation | null> {
  const [row] = await gtm.run(
    `select * from pg_catalog.pgxc_violations(${scope === null ? '' : oidArray(scope)}) limit 1`,
  );
  if (row === undefined) return null;
  const [text, hint, kind, culprit, model = null] = row;
  const error = new ClientError('0A000', text!, { hint: hint! });
  return { error, kind: kind!, culprit: culprit!, model };
}

export const isAutomatic = async (gtm: Backend, oid: string): Promise<boolean> =>
  (await placedAs(gtm, oid))?.isAutomatic === true;

/** A new distribution for a table whose present one the coordinator has chosen. */
export interface Remedy {
  table: Placed;
  to: Placement;
}

export async function rootOf(gtm: Backend, oid: string): Promise<Placed | null> {
  const one = await placedAs(gtm, oid);
  return one?.parent == null ? one : rootOf(gtm, one.parent);
}

/**
 * A replicated table can reference only replicated tables, so those are replicated first. Tables that
 * need each other move together (execute/redistribute.ts).
 * @returns null if the user has chosen the distribution that would have to change
 */
export async function replicationStep(
  gtm: Backend,
  oid: string,
  datanodes: readonly string[],
): Promise<Remedy | null> {
  const replicate = async (table: Placed | null, seen: string[]): Promise<Remedy | null> => {
    if (table?.isAutomatic !== true) return null;
    for (const referenced of table.referenced) {
      const other = await rootOf(gtm, referenced);
      if (
        other !== null &&
        ![...seen, table.oid].includes(other.oid) &&
        other.method !== 'replication'
      )
        return replicate(other, [...seen, table.oid]);
    }
    return { table, to: { method: 'replication', column: null, nodes: datanodes } };
  };
  return replicate(await rootOf(gtm, oid), []);
}

/**
 * Returns another distribution of a table that removes a violation, or is a step towards that.
 * Dumps and migrations add constraints long after CREATE TABLE, so the first choice cannot be final.
 * @param datanodes all datanodes of the cluster
 * @returns null if the user has chosen the distribution that would have to change
 */
export async function remedyFor(
  gtm: Backend,
  { kind, culprit, model }: Violation,
  datanodes: readonly string[],
): Promise<Remedy | null> {
  if (kind === 'foreign key') return replicationStep(gtm, culprit, datanodes);
  const table = await (kind === 'parent' ? placedAs(gtm, culprit) : rootOf(gtm, culprit));
  if (table?.isAutomatic !== true) return null;
  if (kind === 'parent') {
    const to = await placedAs(gtm, model);
    return to === null ? null : { table, to };
  }
  const hasForeignKeys = table.isReferenced || table.referenced.length > 0;
  if (table.oid === culprit && !hasForeignKeys) {
    const { method, column } = await chooseMethod(gtm, culprit, NO_CLAUSE, table.name);
    if (method !== table.method || column !== table.column)
      return { table, to: { method, column, nodes: table.nodes } };
  }
  return replicationStep(gtm, table.oid, datanodes);
}

/**
 * The table moves before the statement runs, and so still has the constraints that the statement drops,
 * such as its former primary key. If these lack the new distribution column, it is replicated instead.
 */
export async function orReplication(
  gtm: Backend,
  remedy: Remedy,
  datanodes: readonly string[],
): Promise<Remedy | null> {
  const { table, to } = remedy;
  if (to.column === null) return remedy;
  const misfits = await gtm.run(
    `select from pg_catalog.pgxc_candidates(${table.oid})
    where name operator(pg_catalog.=) ${quoteLiteral(to.column)} and not fits`,
  );
  return misfits.length === 0 ? remedy : replicationStep(gtm, table.oid, datanodes);
}
