/**
 * Takes a backup of a whole sharded cluster. The gtm and all datanodes are copied side by side. Then
 * one restore point is created on all of them while no transaction commits, and each copy gets the
 * WAL up to that point, so that the backup needs no archive.
 */
import { randomBytes } from 'node:crypto';
import type { BackupEnd } from '../../backup/take.ts';
import type { Gtm } from '../../decide/cluster/shards.ts';
import type { Sql } from '../../engine/sql.ts';
import { citusDatabases, hasCitus } from '../../sharding/citus/membership.ts';
import { holdDefinitions } from '../../sharding/membership.ts';
import { areListed, confirmLocks, databasesOf, type Connect } from '../../sharding/servers.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { parseLsn, segmentName, segmentStart } from '../../system/lsn.ts';
import type { StoredBackup } from '../backup/stored.ts';
import { takeOf, type TakeRequest } from '../backup/take.ts';
import type { ClusterState } from '../cluster.ts';
import { Interrupted, type Control, type Progress } from '../control.ts';
import { reachShards, type ShardServers } from './servers.ts';

const ATTEMPTS = 20;
const BACKUP_ATTEMPTS = 3;
const SLOW = { timeoutMs: 120_000 };
const PIECE_BYTES = 1024 * 1024;

/** Returns the backups of the gtm and of the datanodes, in this order. */
export async function takeSharded(
  control: Control,
  cluster: ClusterState,
  gtm: Gtm,
  request: TakeRequest,
  attempt = 1,
): Promise<StoredBackup[]> {
  if (!['primary', 'replica'].includes(request.source) || request.incremental?.from != null)
    throw new PgorbitError(
      'usage',
      'the name of a member or of a backup applies to one group, and this backup has several',
      {
        hint: 'use --source primary or --source replica, and leave out --from',
      },
    );
  const { datanodes, engine } = gtm.sharding;
  const groups = [gtm.name, ...datanodes];
  const servers = await reachShards(control, cluster);
  const primaries = groups.map((group) => servers.primary(group)('postgres'));
  const failure = new AbortController();
  const signal = AbortSignal.any([control.signal, failure.signal]);
  const meet = meeting(groups.length, signal, () => markMoment(servers, gtm));
  control.progress.step(`back up ${groups.join(', ')} to ${request.store.where}`);
  const take = async (group: string, primary: Sql): Promise<StoredBackup> => {
    // The slot keeps the WAL until the session ends.
    await primary.query('select pg_create_physical_replication_slot($1, true, true)', [
      `copy_${unique()}`,
    ]);
    return takeOf({ ...control, signal, progress: partOf(control.progress, group) }, cluster, {
      ...request,
      group,
      extend: async (end, put) => {
        const point = await meet();
        for await (const [segment, wal] of walSince(primary, end)) {
          signal.throwIfAborted();
          await put(segment, wal);
        }
        return { sharded: { point, gtm: gtm.name, datanodes, engine } };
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
  // PostgreSQL gives up if Citus removes one of its temporary folders at the wrong moment.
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

/** The steps of the groups overlap, so only their details are shown. */
const partOf = (progress: Progress, group: string): Progress => ({
  step: () => undefined,
  done: () => undefined,
  detail: (text) => progress.detail(`${group}: ${text}`),
  note: (text) => progress.note(text),
  warn: (text) => progress.warn(text),
  report: (news) => progress.report(news),
  background: undefined,
});

/** Returns a function that waits for its `count`th call. All calls get the result of one `work`. */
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
 * Creates a restore point on all nodes, and returns its name. Meanwhile the gtm cannot record the
 * commit of a distributed transaction. One that it has recorded before is at least prepared on all
 * its datanodes, and is committed there after a restore; any other is committed nowhere. With the
 * default engine, the barrier also holds back the commits on single datanodes.
 */
async function markMoment(servers: ShardServers, gtm: Gtm): Promise<string> {
  for (let attempt = 1; ; attempt += 1) {
    const definitions = servers.primary(gtm.name)('postgres');
    const sessions = [definitions];
    const open: Open = (server, database) => sessions[sessions.push(server(database)) - 1]!;
    try {
      if (!areListed(gtm.sharding.datanodes, await holdDefinitions(definitions)))
        throw new Error('a datanode has been added or removed meanwhile');
      // All connections are opened before commits have to wait.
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

/** citus_create_restore_point() would hold back only the commits of one database on one node. */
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

/** Completes the primary's current WAL segment, and reads all segments from the backup's end on. */
async function* walSince(
  primary: Sql,
  { timeline, stopLsn, segmentSize }: BackupEnd,
): AsyncGenerator<[string, Buffer]> {
  // A server that has crashed may have lost the restore point. It has then lost the slot, too.
  const [now] = await primary.query<{ lsn: string }>(
    'select pg_switch_wal()::text as lsn from pg_catalog.pg_replication_slots where active_pid = pg_backend_pid()',
    [],
    SLOW,
  );
  if (now === undefined) throw new Error('the connection to a primary was lost');
  for (
    let start = segmentStart(parseLsn(stopLsn) - 1n, segmentSize);
    start < parseLsn(now.lsn);
    start += BigInt(segmentSize)
  ) {
    const name = segmentName(timeline, start, segmentSize);
    const wal = Buffer.alloc(segmentSize);
    for (let at = 0; at < segmentSize; at += PIECE_BYTES) {
      // The rest of a segment that was completed early consists of zeros.
      const [piece] = await primary.query<{ bytes: Buffer }>(
        "select rtrim(pg_read_binary_file($1, $2, $3), decode('00', 'hex')) as bytes",
        [`pg_wal/${name}`, at, PIECE_BYTES],
        SLOW,
      );
      piece!.bytes.copy(wal, at);
    }
    yield [name, wal];
  }
}
