/**
 * Changes the distribution of a table, and moves its rows from datanode to datanode in the same
 * transaction. The tables that move are locked until it ends.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { copyDone, copyFail, query } from '../../wire/frontend.ts';
import { AGENT_ROLE } from '../../wire/own-settings.ts';
import { ClientError } from '../../wire/server.ts';
import type { Context } from '../session/context.ts';
import { MAP_SETTING, REPAIR_SETTING } from '../catalog/datanode.sql.ts';
import {
  chooseMethod,
  findViolation,
  nodesOfGroup,
  record,
  rootOf,
  type Remedy,
} from '../catalog/placement.ts';
import { familyOf, type Distribution } from '../catalog/distribution.ts';
import { CHANGED_DEFINITIONS, oidArray } from '../catalog/extent.ts';
import { rowSteps, tablesToMove, type MovingTable } from '../plan/move-plan.ts';
import { addTriggers } from './computed.ts';
import { ownersMover, sessionMover, type RowMover } from './row-movers.ts';
import { beginCopy } from './staging.ts';
import { namesIn, type ClusterCommand } from '../plan/syntax.ts';
import { GTM, onAll } from '../nodes.ts';

type Command = Extract<ClusterCommand, { kind: 'alter-table' }>;
type Moves = Map<MovingTable, Distribution>;
/** Throws if a further table must not move. */
type Approve = (remedy: Remedy) => Promise<void>;

const EQ = 'operator(pg_catalog.=)';
/** With these settings, no row is hidden, and each value is read as it was written. */
const SETTINGS = `set local ${MAP_SETTING} = ''; set local row_security = off; set local extra_float_digits = 3;
set local datestyle = iso; set local intervalstyle = postgres; set local xmloption = content; set local array_nulls = on`;

/** The triggers on datanodes that belong to a distribution, as in pgxc_suspend(). */
const OWN_TRIGGERS = '{pgxc_change,pgxc_cascade,pgxc_copy,pgxc_key}';

function commandFor({ table, to }: Remedy): Command {
  const clause = { ...to, nodes: [...to.nodes], group: null };
  return { kind: 'alter-table', table: table.name, clause, add: [], remove: [] };
}

/** Gives a table another distribution, which the coordinator may change again. */
export const moveAutomatically = (
  remedy: Remedy,
  context: Context,
  approve?: Approve,
): Promise<void> => redistribute(commandFor(remedy), context, true, approve);

/** @param isAutomatic whether the coordinator has chosen the new distribution */
export async function redistribute(
  command: Command,
  context: Context,
  isAutomatic = false,
  approve?: Approve,
): Promise<void> {
  const { transaction, database } = context;
  const isImplicit = transaction.status === 'I';
  if (isImplicit) transaction.begin('begin isolation level read committed');
  // Rows that were committed after the snapshot would stay behind.
  if (transaction.isolated)
    throw new ClientError(
      '0A000',
      'the distribution of a table can be changed only at the isolation level READ COMMITTED',
    );
  await context.holdDatanodes();
  const { moves, neighbors } = await recordMoves(command, isAutomatic, context, approve);
  const oids = [...moves.keys()].map(({ oid }) => oid);
  const scope = database.hasScopes ? oids : null;
  const nodes = [
    ...new Set([...moves].flatMap(([table, next]) => [...table.distribution.nodes, ...next.nodes])),
  ];
  await moveTables(moves, neighbors, nodes, context);
  const seen = oids.filter((oid) => !transaction.createdTables.has(oid));
  if (seen.length > 0)
    transaction.moves.push({
      tables: seen,
      nodes,
      state: transaction.state,
      hasScopes: database.hasScopes,
    });
  await addTriggers(context, scope);
  await context.definitionsChanged({ ...CHANGED_DEFINITIONS, scope }, isImplicit);
  if (isImplicit) await transaction.commit();
}

/**
 * Stores the new distributions on the gtm. A table that becomes replicated takes along those that the
 * coordinator has placed, if it references them, or if ON UPDATE CASCADE would change their keys.
 * @throws ClientError if a definition does not allow the distributions
 */
async function recordMoves(
  command: Command,
  isAutomatic: boolean,
  context: Context,
  approve?: Approve,
): ReturnType<typeof lockMoves> {
  const { transaction, database } = context;
  const { backend: gtm } = await transaction.on(GTM, true);
  const moves = new Map<string, [MovingTable, Distribution]>();
  const neighbors: string[] = [];
  for (let next = command; ;) {
    const step = await lockMoves(next, gtm, context);
    neighbors.push(...step.neighbors);
    for (const [i, [table, to]] of [...step.moves].entries()) {
      moves.set(table.oid, [moves.get(table.oid)?.[0] ?? table, to]);
      await record(gtm, table.oid, to, (i === 0 && (isAutomatic || next !== command)) || null);
    }
    const found = await findViolation(gtm, database.hasScopes ? [...moves.keys()] : null);
    if (found === null) return { moves: new Map(moves.values()), neighbors };
    const follows =
      command.clause.method === 'replication' && /^(?:action|foreign key)$/.test(found.kind);
    const table = follows ? await rootOf(gtm, found.culprit) : null;
    if (!table?.isAutomatic || !table.isOwned || table.method === 'replication') throw found.error;
    const remedy: Remedy = {
      table,
      to: { method: 'replication', column: null, nodes: database.datanodes },
    };
    await approve?.(remedy);
    tellOfMove(remedy, found.error, context);
    next = commandFor(remedy);
  }
}

/** @param neighbors the OIDs of the tables that foreign keys tie to these */
async function moveTables(
  moves: Moves,
  neighbors: readonly string[],
  nodes: readonly string[],
  { transaction }: Context,
): Promise<void> {
  const { backend: gtm } = await transaction.on(GTM);
  const names = [...moves.keys()].map(({ name }) => name);
  const tables = `array[${names.map(quoteLiteral).join(', ')}]::pg_catalog.regclass[]`;
  const lines = await onAll(nodes.map((node) => transaction.on(node, true)));
  const used = await onAll(
    lines.map(({ backend }) =>
      backend.run(`lock table ${names.join(', ')};
        select from pg_catalog.unnest(${tables}) as id
        where session_user ${EQ} '${AGENT_ROLE}' or pg_catalog.pg_relation_size(id) operator(pg_catalog.>) 0
          or exists (select from pg_catalog.pg_trigger where tgrelid ${EQ} id and tgname ${EQ} any ('${OWN_TRIGGERS}'))`),
    ),
  );
  // Migrations mostly move tables that have never had a row. pgorbit's superuser checks the owners of all.
  if (used.every((rows) => rows.length === 0)) return;
  // The datanodes are going to lock these for their foreign keys, each in an order of its own.
  const [[user, others] = []] = await gtm.run(
    `select session_user, pg_catalog.string_agg(pg_catalog.concat('only ', oid::pg_catalog.regclass), ', ' order by oid)
    from pg_catalog.pg_class where oid ${EQ} any (${oidArray(neighbors)})
      and pg_catalog.pg_has_role(relowner, 'usage') and pg_catalog.has_schema_privilege(relnamespace, 'usage')
      and pg_catalog.has_table_privilege(oid, 'update, delete, truncate')`,
  );
  if (others != null) await gtm.run(`lock table ${others}`);
  const movers = new Map<string, RowMover>(
    lines.map(({ node, backend }) => [
      node,
      (user === AGENT_ROLE ? ownersMover : sessionMover)(backend, tables),
    ]),
  );
  const resumes = await onAll(
    [...movers.values()].map(async ({ backend, suspend }) => {
      await backend.run(SETTINGS);
      return suspend();
    }),
  );
  for (const [table, next] of moves) if (table.hasRows) await moveRows(table, next, movers);
  await onAll(resumes.map((resume) => resume()));
  // The next statement gets the session's own settings again.
  for (const { backend } of lines) backend.state = null;
}

/** Tells the client that the coordinator has chosen another distribution, and why. */
export const tellOfMove = ({ table, to }: Remedy, reason: Error, { notice }: Context): void =>
  notice({
    message: `table ${table.name} is now distributed by ${to.method}${to.column === null ? '' : ` (${to.column})`}`,
    detail: `With its former distribution: ${reason.message}.`,
  });

/** Plans the move and locks its tables on the gtm. Repeats until a plan needs no further locks. */
async function lockMoves(
  command: Command,
  gtm: Backend,
  context: Context,
): Promise<{ moves: Moves; neighbors: string[] }> {
  for (const locked = new Set<string>(); ;) {
    // After a wait for locks, the name may be that of another table.
    const [[oid, repaired] = []] = await gtm.run(
      `select ${quoteLiteral(command.table)}::pg_catalog.regclass::pg_catalog.oid, pg_catalog.current_setting('${REPAIR_SETTING}', true)`,
    );
    const others = new Set(repaired?.match(/\d+/g));
    const all = await tablesFrom(
      gtm,
      context.database.hasScopes
        ? `pgxc_neighbors(${oidArray([oid!, ...others, ...locked])})`
        : `pgxc_related(${oid})`,
    );
    const table = all.find((one) => one.oid === oid);
    if (table === undefined)
      throw new ClientError('42809', `${command.table} is not a distributed table`);
    const moves = tablesToMove(all, table, await wanted(command, table, gtm, context));
    for (const other of all.filter((one) => others.has(one.oid)))
      for (const [one, same] of tablesToMove(all, other, other.distribution))
        if (!moves.has(one)) moves.set(one, same);
    const more = [...moves.keys()].filter((one) => !locked.has(one.oid));
    const isTied = (one: MovingTable): boolean =>
      !moves.has(one) &&
      [...moves.keys()].some(
        (other) => other.references.includes(one.oid) || one.references.includes(other.oid),
      );
    if (more.length === 0) return { moves, neighbors: all.filter(isTied).map((one) => one.oid) };
    await gtm.run(`lock table ${more.map(({ name }) => name).join(', ')}`);
    for (const one of more) locked.add(one.oid);
  }
}

async function tablesFrom(gtm: Backend, call: string): Promise<MovingTable[]> {
  const rows = await gtm.run(`select pg_catalog.${call}`);
  return rows.map(([json]) => {
    const { keyType, ...table } = JSON.parse(json!) as MovingTable & { keyType: string | null };
    return { ...table, distribution: { ...table.distribution, family: familyOf(keyType ?? '') } };
  });
}

async function wanted(
  { table, clause, add, remove }: Command,
  { oid, distribution: old }: MovingTable,
  gtm: Backend,
  { database }: Context,
): Promise<Distribution> {
  const chosen =
    clause.nodes ?? (clause.group === null ? old.nodes : await nodesOfGroup(gtm, clause.group));
  const nodes = [...chosen.filter((node) => !remove.includes(node)), ...add];
  database.checkDatanodes([...nodes, ...remove]);
  if (nodes.length === 0 || new Set(nodes).size < nodes.length)
    throw new ClientError(
      '22023',
      'a table must have at least one datanode, and cannot have the same datanode twice',
    );
  const method =
    clause.method === null ? old : await chooseMethod(gtm, oid, clause, namesIn(table).at(-1)!);
  return { ...method, nodes };
}

async function moveRows(
  table: MovingTable,
  next: Distribution,
  movers: ReadonlyMap<string, RowMover>,
): Promise<void> {
  for (const { from, to, where } of rowSteps(table.distribution, next)) {
    const source = movers.get(from)!;
    const rows = `from only ${table.name} as moving where ${where}`;
    if (to === null) await source.run(table, `delete ${rows}`);
    else {
      const target = movers.get(to)!;
      const select = await source.read(table, rows);
      await target.write(table, (into) => pipe(source.backend, select, target.backend, into));
    }
  }
}

/** Copies the result of a query on one server into a table on another. */
async function pipe(
  source: Backend,
  select: string,
  target: Backend,
  table: string,
): Promise<void> {
  const { end } = await beginCopy(target, `copy ${table} from stdin`);
  let isPaused = false;
  try {
    await source.exchange(query(`copy (${select}) to stdout`), (type, rows) => {
      if (type !== 'd' || target.closed || target.send(Buffer.from(rows)) || isPaused) return;
      isPaused = true;
      source.pause();
      void target.drained().then(() => {
        isPaused = false;
        source.resume();
      });
    });
  } catch (error) {
    target.send(copyFail('the rows could not be read'));
    await Promise.allSettled([end]);
    throw error;
  }
  target.send(copyDone());
  await end;
}
