/**
 * Finds a position in the WAL of each node, such that a restore to all of them has every transaction
 * on all its datanodes or on none, and no commit without those before it.
 * docs/architecture/sharding.md has the argument.
 */
import { MARK_AS_OWN } from '../../engine/own-transaction.ts';
import type { Sql } from '../../engine/sql.ts';
import { allEnded } from '../../system/all-ended.ts';
import { errnoOf } from '../../system/errors.ts';
import { areListed, type Connect } from '../catalog/servers.ts';
import { GATE } from './gate.ts';

export interface MarkedNode {
  name: string;
  /** A session in the primary's database `postgres`, which stays open between marks. */
  sql: Sql;
  connect: Connect;
}

export interface Moment {
  /** Milliseconds since 1970 by the gtm's clock, after all positions were read. */
  at: number;
  groups: Record<string, { systemIdentifier: string; timeline: number; lsn: string }>;
  /** Present if a statement such as CREATE INDEX CONCURRENTLY may have been under way. */
  unfinished?: true;
  /** What activityOf() returns for as long as no further transaction ends. */
  activity: string;
}

const IDLE_MS = 55;
/**
 * Commits wait while this process asks for its locks and while it holds them. The servers limit both
 * times, so a process that stalls can't hold commits back.
 */
const BEGIN = `begin; set local lock_timeout = '40ms'; set local idle_in_transaction_session_timeout = '${IDLE_MS}ms'`;
/** A commit may wait for voters. A second one beside it would only take another connection. */
const COMMIT = { timeoutMs: 3_600_000 };

type Engine = 'postgres' | 'citus';

const relation = (name: string): string => `to_regclass('pg_catalog.${name}')::text`;
const DECISIONS = `(select case when prosrc ~ 'pgxc_decision_lock' then 'pgxc_decision_lock' else 'pgxc_transaction' end
  from pg_proc where oid = to_regprocedure('pg_catalog.pgxc_commit(text)'))`;
/** The relations whose locks hold the commits of a database back, each null if it is missing. */
const HOLDING = {
  gtm: [DECISIONS, relation(GATE)],
  datanode: [relation(GATE)],
  // A commit takes them in this order.
  citus: [relation(GATE), relation('pg_dist_transaction')],
};
const LOGINS = `select datname::text as name, pg_stat_get_db_sessions(oid)::text as count from pg_database order by 1`;
const IN_USE = `select distinct datname::text as name from pg_stat_activity
  where backend_type !~ 'autovacuum|walsender|Citus Maintenance' and datname is not null`;
/**
 * The statements that take effect on one node after the other. The default engine holds a lock meanwhile,
 * and its session on the gtm may be idle. Citus has no such lock.
 */
const UNFINISHED = String.raw`
with defining as (select from pg_locks where relation = 'pg_catalog.pgxc_datanode'::regclass and mode = 'RowShareLock'),
  statements as (select query from pg_stat_activity
    where pid <> pg_backend_pid() and (state = 'active' or exists (table defining)))
select exists (table defining) or exists (select from statements where query ~* '\m(create|drop)\s+database\M') as "ofDatabase",
  exists (select from statements
    where query ~* '\m(index|partition)\s.*\mconcurrently\M|\m(create|drop)\s+tablespace\M') as other`;
const HOLDERS = `select format('process %s of role %s in database %s', pid, usename, datname) as holder,
    relation::regclass::text as name
  from pg_locks join pg_stat_activity using (pid)
  where relation = any ($1::regclass[]) and datname = current_database() and granted and mode <> 'AccessShareLock'
    and state_change < now() - interval '1 s'`;
const LOCK_NOT_AVAILABLE = '55P03';
/** no_active_sql_transaction, idle_in_transaction_session_timeout */
const LOCK_LOST = new Set(['25P01', '25P03']);
const SNAPSHOT = 'select pg_current_snapshot()::text as snapshot';

const positionQuery = (listed: string): string => `
${SNAPSHOT}, lsn::text, pg_walfile_name(lsn) as segment, pg_backend_pid() as pid,
  ceil(extract(epoch from clock_timestamp()) * 1000)::float8 as at, ${listed}::text[] as listed,
  (select md5(string_agg(datname || (datconnlimit = -2), ',' order by datname)) from pg_database) as databases
from pg_current_wal_insert_lsn() as lsn`;

interface Position {
  snapshot: string;
  lsn: string;
  segment: string;
  pid: number;
  at: number;
  listed: string[];
  databases: string;
}

const rowOf = async <T extends object>(sql: Sql, query: string): Promise<T> =>
  (await sql.query<T>(query))[0]!;

/** The part of a snapshot that changes whenever a transaction ends. */
const withoutXmin = (snapshot: string): string => snapshot.replace(/^\d+:/, '');

/** Throws unless all nodes answer. */
export async function activityOf(nodes: readonly MarkedNode[]): Promise<string> {
  const rows = await allEnded(nodes.map(({ sql }) => rowOf<{ snapshot: string }>(sql, SNAPSHOT)));
  return rows.map(({ snapshot }) => withoutXmin(snapshot)).join(' ');
}

/** A session in one database, and what it locks there. */
interface Locked {
  sql: Sql;
  tables: string[];
}

/** The locks on the commits of one server. Only a database with a client can commit anything. */
class CommitLocks {
  readonly #node: MarkedNode;
  readonly #query: string;
  readonly #open = new Map<string, Locked>();
  #logins = '';

  constructor(node: MarkedNode, kind: keyof typeof HOLDING) {
    this.#node = node;
    this.#query = `select array_remove(array[${HOLDING[kind].join()}], null) as names`;
  }

  async connect(): Promise<void> {
    const { sql, connect } = this.#node;
    const logins = await sql.query<{ name: string }>(LOGINS);
    for (const { name } of await sql.query<{ name: string }>(IN_USE))
      this.#open.set(name, { sql: connect(name), tables: [] });
    this.#logins = this.#ofOthers(logins);
    await this.#each(async (one) => (one.tables = await this.#tablesIn(one.sql)));
  }

  take(): Promise<unknown> {
    return this.#each(async ({ sql, tables }) => {
      if (tables.length === 0) return;
      const names = tables.map((table) => `pg_catalog.${table}`);
      try {
        await sql.query(`${BEGIN}; lock ${names.join()} in exclusive mode`);
      } catch (error) {
        if (errnoOf(error) !== LOCK_NOT_AVAILABLE) throw error;
        await sql.query('rollback');
        const [found] = await sql.query<{ holder: string; name: string }>(HOLDERS, [names]);
        if (found === undefined) throw error;
        throw new Error(`on ${this.#node.name}, ${found.holder} keeps a lock on ${found.name}`, {
          cause: error,
        });
      }
    });
  }

  /** A savepoint fails in a session that has been opened again, and so has lost its lock. */
  release(): Promise<unknown> {
    return this.#each(async ({ sql, tables }) => {
      try {
        if (tables.length > 0) await sql.query('savepoint held; rollback');
      } catch (cause) {
        if (!LOCK_LOST.has(errnoOf(cause) ?? '')) throw cause;
        throw new Error(
          `${this.#node.name} has let commits go on before all primaries had answered, which may take only ${IDLE_MS} ms: a machine or the network is too slow`,
          { cause },
        );
      }
    });
  }

  /** A session that has come and gone is counted before it disappears from pg_stat_activity. */
  async requireComplete(): Promise<void> {
    const { sql, name: node } = this.#node;
    const inUse = await sql.query<{ name: string }>(IN_USE);
    const tables = await this.#each(
      async (one) => one.tables.join() === (await this.#tablesIn(one.sql)).join(),
    );
    const isComplete =
      !tables.includes(false) &&
      inUse.every(({ name }) => this.#open.has(name)) &&
      this.#logins === this.#ofOthers(await sql.query(LOGINS));
    if (!isComplete) throw new Error(`another database of ${node} has come into use meanwhile`);
  }

  close(): Promise<unknown> {
    return this.#each(({ sql }) => sql.close());
  }

  async #tablesIn(sql: Sql): Promise<string[]> {
    return (await rowOf<{ names: string[] }>(sql, this.#query)).names;
  }

  #ofOthers(logins: readonly { name: string }[]): string {
    return JSON.stringify(logins.filter(({ name }) => !this.#open.has(name)));
  }

  #each<T>(work: (one: Locked) => T): Promise<Awaited<T>[]> {
    return allEnded([...this.#open.values()].map(async (one) => await work(one)));
  }
}

/**
 * @param nodes the gtm, and then all datanodes
 * @throws if the moment is of no use, with the reason
 */
export async function markMoment(nodes: readonly MarkedNode[], engine: Engine): Promise<Moment> {
  const { positions, isUnfinished } = await readPositions(nodes, engine);
  const ends = await allEnded(nodes.map((node, i) => makeDurable(node, positions[i]!)));
  const groups = nodes.map(({ name }, i) => {
    const { lsn, segment } = positions[i]!;
    const timeline = Number.parseInt(segment.slice(0, 8), 16);
    return [name, { systemIdentifier: ends[i]!.systemIdentifier, timeline, lsn }] as const;
  });
  // The next snapshot lacks nothing but this mark's own transaction, if no other has begun before it.
  const activity = positions.map(({ snapshot }, i) => {
    const [xmax, running] = withoutXmin(snapshot).split(':');
    return ends[i]!.xid === xmax ? `${BigInt(xmax) + 1n}:${running}` : 'unknown';
  });
  return {
    at: positions[0]!.at,
    groups: Object.fromEntries(groups),
    ...(isUnfinished && { unfinished: true }),
    activity: activity.join(' '),
  };
}

async function readPositions(
  nodes: readonly MarkedNode[],
  engine: Engine,
): Promise<{ positions: Position[]; isUnfinished: boolean }> {
  const [gtm, ...datanodes] = nodes as [MarkedNode, ...MarkedNode[]];
  const locks = nodes.map(
    (one) => new CommitLocks(one, engine === 'citus' ? engine : one === gtm ? 'gtm' : 'datanode'),
  );
  const unfinished = (): Promise<{ ofDatabase: boolean; other: boolean }> =>
    rowOf(gtm.sql, UNFINISHED);
  try {
    await allEnded(locks.map((one) => one.connect()));
    const before = await unfinished();
    await allEnded(locks.map((one) => one.take()));
    const others = await Promise.all(
      datanodes.map(({ sql }) => rowOf<Position>(sql, positionQuery("'{}'"))),
    );
    const own = await rowOf<Position>(gtm.sql, positionQuery('array(table pgxc_datanode)'));
    await allEnded(locks.map((one) => one.release()));
    await allEnded(locks.map((one) => one.requireComplete()));
    const names = datanodes.map(({ name }) => name);
    if (!areListed(names, own.listed)) throw new Error('a datanode is being added or removed');
    const differ = others.some(({ databases }) => databases !== own.databases);
    const after = await unfinished();
    if (differ && (before.ofDatabase || after.ofDatabase))
      throw new Error('a database is being created or dropped');
    return { positions: [own, ...others], isUnfinished: before.other || after.other };
  } finally {
    await allEnded(locks.map((one) => one.close()));
  }
}

/**
 * The commit flushes the WAL up to the position. It also proves that the server had no successor
 * then, because there are never two writers.
 */
async function makeDurable(
  { name, sql }: MarkedNode,
  position: Position,
): Promise<{ xid: string; systemIdentifier: string }> {
  // The server would log each restore point.
  await sql.query('set synchronous_commit = on; set log_min_messages = fatal');
  const [end] = await sql.query<{ xid: string; pid: number; systemIdentifier: string }>(
    `select (${MARK_AS_OWN}), pg_current_xact_id()::text as xid, pg_backend_pid() as pid,
      system_identifier::text as "systemIdentifier" from pg_control_system()`,
    [],
    COMMIT,
  );
  if (end!.pid !== position.pid) throw new Error(`the connection to ${name} was lost`);
  return end!;
}
