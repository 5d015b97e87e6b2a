/**
 * Takes a backup of a whole sharded cluster. The gtm (the group that stores the table definitions
 * and commit decisions) and all datanodes are copied in parallel. Then one restore point is created
 * on all of them while commits are blocked. Each copy includes the WAL up to that point, so the
 * backup needs no archive.
 */
import { randomBytes } from 'node:crypto';
import type { Gtm } from '../../decide/cluster/shards.ts';
import type { Sql } from '../../engine/sql.ts';
import {
  citusDatabases,
  hasCitus,
  holdDefinitions,
  areListed,
  confirmLocks,
  databasesOf,
  type Connect,
} from '../../sharding/index.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { type Lsn, parseLsn } from '../../system/lsn.ts';
import type { StoredBackup } from '../stored.ts';
import { takeOf, type TakeRequest } from './take.ts';
import type { ClusterState } from '../../common/client/cluster.ts';
import { Interrupted, SILENT, type Control, type Progress } from '../../common/control.ts';
import type { ShardServers } from '../../common/shards/servers.ts';
import { reachShards } from '../../common/client/shards.ts';

const ATTEMPTS = 20;
const BACKUP_ATTEMPTS = 3;
const SLOW = { timeoutMs: 120_000 };

/** Returns the backups of the gtm and of the datanodes, in this order. */
export async function takeSharded(
  control: Control,
  cluster: ClusterState,
  gtm: Gtm,
  request: TakeRequest,
  attempt = 1,
): Promise<StoredBackup[]> {
  if (
    !['primary', 'replica'].includes(request.source ?? 'primary') ||
    request.incremental?.from != null
  )
    throw new PgorbitError(
      'usage',
      'the name of a member or of a backup applies to one group, and this backup has several',
      {
        hint: 'use --source primary or --source replica, and leave out --parent',
      },
    );
  const { datanodes, engine } = gtm.sharding;
  const groups = [gtm.name, ...datanodes];
  const servers = await reachShards(control, cluster);
  const primaries = groups.map((group) => servers.primary(group)('postgres'));
  const failure = new AbortController();
  const signal = AbortSignal.any([control.signal, failure.signal]);
  const meet = meeting(groups.length, signal, () => markMoment(servers, gtm));
  // No group is taken over unless all can be.
  const awaitOthers = meeting(groups.length, signal, async () => undefined);
  control.progress.step(`back up ${groups.join(', ')} to ${request.store.where}`);
  const take = async (group: string, primary: Sql): Promise<StoredBackup> => {
    // switchWal() recognizes the session by this.
    await primary.query("select set_config('pgorbit.backup', 'on', false)");
    return takeOf({ ...control, signal, progress: partOf(control.progress, group) }, cluster, {
      ...request,
      group,
      takeOver: request.takeOver && { ...request.takeOver, awaitOthers },
      extend: async ({ timeline }) => {
        const point = await meet();
        const until = await switchWal(primary, timeline);
        return { until, sharded: { point, gtm: gtm.name, datanodes, engine } };
      },
    });
  };
  const taken = await Promise.all(
    groups.map((group, i) =>
      take(group, primaries[i]!).catch((error: unknown) => failure.abort(error)),
    ),
  );
  await Promise.all(primaries.map((sql) => sql.close()));
  const parts = taken.filter((part) => part !== undefined);
  if (parts.length === groups.length) {
    control.progress.done();
    return parts;
  }
  for (const { system, info } of parts) await system.remove(info.label);
  if (control.signal.aborted) throw new Interrupted();
  const cause = failure.signal.reason as Error;
  // A base backup fails if Citus deletes one of its temporary folders while it is being copied.
  if (cause.message.includes('pgsql_job_cache') && attempt < BACKUP_ATTEMPTS) {
    control.progress.warn(`the backup begins again: ${cause.message}`);
    return takeSharded(control, cluster, gtm, request, attempt + 1);
  }
  if (cause instanceof PgorbitError) throw cause;
  throw new PgorbitError('operation-failed', `the backup has failed: ${cause.message}`, {
    hint: 'nothing of it was kept; run it again when `pgorbit status` shows a healthy cluster',
    cause,
  });
}

const unique = (): string => randomBytes(6).toString('hex');

/** Reports progress for one group. Steps are omitted, because the groups are copied in parallel. */
const partOf = (progress: Progress, group: string): Progress => ({
  ...SILENT,
  detail: (text) => progress.detail(`${group}: ${text}`),
  note: (text) => progress.note(text),
  warn: (text) => progress.warn(text),
  report: (news) => progress.report(news),
});

/** Returns a barrier: callers wait until `count` have arrived, then share one result of `work`. */
function meeting<T>(count: number, signal: AbortSignal, work: () => Promise<T>): () => Promise<T> {
  const waiting: ((result: Promise<T>) => void)[] = [];
  return () =>
    new Promise((resolve, reject) => {
      signal.throwIfAborted();
      signal.addEventListener('abort', () => reject(new Interrupted()), { once: true });
      if (waiting.push(resolve) < count) return;
      const result = work();
      for (const one of waiting) one(result);
    });
}

/**
 * Creates a restore point on all nodes, and returns its name. Meanwhile a table lock prevents new
 * commit decisions for distributed transactions. A transaction that was decided earlier is at least
 * prepared on all its datanodes, and is committed there after a restore. An undecided transaction
 * is committed nowhere. With the default engine, CREATE BARRIER also blocks single-datanode
 * commits.
 */
async function markMoment(servers: ShardServers, gtm: Gtm): Promise<string> {
  for (let attempt = 1; ; attempt += 1) {
    const definitions = servers.primary(gtm.name)('postgres');
    const sessions = [definitions];
    const open: Open = (server, database) => sessions[sessions.push(server(database)) - 1]!;
    try {
      if (!areListed(gtm.sharding.datanodes, await holdDefinitions(definitions)))
        throw new Error('a datanode has been added or removed meanwhile');
      // Open all connections before taking the locks, so that commits are blocked only briefly.
      const { decisions, table, mark } = await (gtm.usesCitus ? withCitus : byDefault)(
        servers,
        gtm,
        open,
      );
      for (const sql of decisions) await sql.query("begin; set local lock_timeout = '2s'");
      for (const sql of decisions)
        await sql.query(`lock table pg_catalog.${table} in exclusive mode`);
      const point = `pgorbit_${unique()}`;
      await mark(point);
      for (const sql of [definitions, ...decisions]) await confirmLocks(sql);
      return point;
    } catch (error) {
      if (attempt === ATTEMPTS || !['locked', '55P03', '40001'].includes(errnoOf(error) ?? ''))
        throw error;
    } finally {
      await Promise.all(sessions.map((sql) => sql.close()));
    }
  }
}

/** Opens a session that is closed after the attempt. */
type Open = (server: Connect, database: string) => Sql;

interface Marking {
  /** A session in each database that records the commits of distributed transactions in `table`. */
  decisions: Sql[];
  table: string;
  /** Creates the restore point on all nodes. */
  mark: (point: string) => Promise<unknown>;
}

async function byDefault(
  servers: ShardServers,
  { name, sharding }: Gtm,
  open: Open,
): Promise<Marking> {
  const gtm = servers.primary(name);
  const coordinator = open(servers.coordinator(name), 'postgres');
  await coordinator.query(
    `execute direct on (${sharding.datanodes.map((node) => `"${node}"`).join(', ')}) 'select'`,
    [],
    SLOW,
  );
  return {
    decisions: (await databasesOf(gtm)).map((database) => open(gtm, database)),
    table: 'pgxc_transaction',
    mark: (point) => coordinator.query(`create barrier '${point}'`),
  };
}

/** Avoids citus_create_restore_point(), which blocks commits only in one database on one node. */
async function withCitus(
  servers: ShardServers,
  { name, sharding }: Gtm,
  open: Open,
): Promise<Marking> {
  const [decisions, nodes]: [Sql[], Sql[]] = [[], []];
  for (const server of [name, ...sharding.datanodes].map((group) => servers.primary(group))) {
    const all = (await citusDatabases(server)).map((database) => open(server, database.name));
    nodes.push(all[0]!);
    for (const sql of all) if (await hasCitus(sql)) decisions.push(sql);
  }
  return {
    decisions,
    table: 'pg_dist_transaction',
    mark: (point) =>
      Promise.all(nodes.map((sql) => sql.query('select pg_create_restore_point($1)', [point]))),
  };
}

/** Switches the primary to a new WAL segment. Returns the end of its WAL, which is on `timeline`. */
async function switchWal(primary: Sql, timeline: number): Promise<Lsn> {
  // A crash could have lost the restore point. If the session is still the same, there was none.
  const [now] = await primary.query<{ lsn: string; segment: string }>(
    "select lsn::text, pg_walfile_name(lsn) as segment from pg_switch_wal() lsn where current_setting('pgorbit.backup', true) = 'on'",
    [],
    SLOW,
  );
  if (now === undefined) throw new Error('the connection to a primary was lost');
  if (Number.parseInt(now.segment.slice(0, 8), 16) !== timeline)
    throw new Error('a copy has ended on an earlier timeline than that of its primary');
  return parseLsn(now.lsn);
}
