/**
 * The periodic upkeep of a running member: the pgorbit views in every database, the remains of
 * undos, and the WAL that other members or the archive still need.
 */
import type { HostRelease } from '../../contract/release.ts';
import { DatanodeSetUp } from '../../sharding/index.ts';
import { isLockConflict } from '../../engine/lock-waits.ts';
import { SqlSession, type Sql } from '../../engine/sql.ts';
import { dropUndoRoles } from '../../engine/undo/rights/clean-up.ts';
import { dropUnfinished } from '../../engine/undo/unfinished.ts';
import { toReport } from '../../system/errors.ts';
import { ARCHIVE_SLOT, archiveSlot } from '../../model/backups.ts';
import type { LoggerRunner } from '../../members/logger/runner.ts';
import type { MemberRunner } from '../../members/postgres/runner.ts';
import type { Endpoint, WalPosition, GroupRecord } from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';
import { parseLsn } from '../../system/lsn.ts';
import { installViews } from '../../members/postgres/views/install.ts';
import { positionOfStandby } from '../../members/postgres/steps/replay.ts';
import { archiverIndex, archivesOf } from '../../contract/repositories.ts';
import type { GroupStatus } from '../../model/api.ts';
import { remoteTlsTo } from '../../members/orders.ts';

export type Upkeep = () => Promise<void>;

/** The timeout of rehearsePromise(), and the largest replica lag at which it runs. */
const REHEARSAL_MS = 1_000;
/** The installation of the views gives way to clients' locks, which is reported only if it lasts. */
const LOCKED_WARNING_MS = 60_000;
/** A cause that concerns hundreds of databases must not push all other events out. */
const MOST_WARNINGS = 5;

/**
 * Creates the pgorbit views. Only the primary does this: the other members get them through its
 * WAL, and new databases copy them from template1.
 */
export function showViews({ member }: MemberRunner, agents: () => readonly HostRelease[]): Upkeep {
  const datanode = new DatanodeSetUp();
  const known = new Set<number>();
  const told = new Set<string>();
  let lockedSince = new Map<string, number>();
  let knownIn = 0;
  return async () => {
    datanode.observe(agents(), performance.now());
    if (member.orders.goal.kind !== 'primary' || member.observation?.inRecovery !== false) return;
    // After a major upgrade, members/postgres/after-upgrade.ts does it first.
    if (member.orders.unfinishedUpgrade !== undefined) return;
    // Restored or upgraded databases have the same OIDs, and may lack the views.
    if (knownIn !== member.orders.record.incarnation) known.clear();
    knownIn = member.orders.record.incarnation;
    const connect = (name: string): Sql =>
      name === 'postgres' ? lent(member.sql()) : member.connections.toSelf(name);
    // During an adoption, `postgres` stands for the database in the source's URI. The real one, on
    // which routers depend, must not count as done.
    const done = member.environment.secrets.adoption === undefined ? known : new Set<number>();
    const failures = await installViews(connect, done, member.orders.spec, datanode);
    const now = performance.now();
    lockedSince = new Map(
      failures
        .filter(({ error }) => isLockConflict(error))
        .map(({ database }) => [database, lockedSince.get(database) ?? now]),
    );
    const news = failures.filter(({ database }) => {
      const isRecent = now - (lockedSince.get(database) ?? -Infinity) < LOCKED_WARNING_MS;
      return !isRecent && !told.has(database);
    });
    for (const [i, { database, error }] of news.entries()) {
      told.add(database);
      if (i >= MOST_WARNINGS) continue;
      const rest = i === MOST_WARNINGS - 1 ? news.length - MOST_WARNINGS : 0;
      member.tell({
        level: 'warning',
        kind: 'views',
        message: `database ${database} has no pgorbit views: ${toReport(error).message}${rest > 0 ? `; ${rest} more databases have none either` : ''}`,
      });
    }
  };
}

const UNFINISHED_EVERY_MS = 30_000;

/** An undo can't drop its roles and its half-filled database if it was killed, or has lost its primary. */
export function tidyAfterUndo({ member }: MemberRunner): Upkeep {
  let lookedAt = -Infinity;
  return async () => {
    if (member.orders.goal.kind !== 'primary' || member.observation?.inRecovery !== false) return;
    if (performance.now() - lookedAt < UNFINISHED_EVERY_MS) return;
    lookedAt = performance.now();
    await dropUnfinished(member.sql(), () => member.connections.toSelf());
    await dropUndoRoles(member.sql(), (database) => member.connections.toSelf(database));
  };
}

/**
 * Warms up the code that reads the end of a replica's WAL in an election, while clients wait. The
 * first run takes several times as long as later ones, because Node has to compile the code.
 */
export function rehearsePromise({ member }: MemberRunner): Upkeep {
  let done = false;
  return async () => {
    const { observation, orders } = member;
    if (done || traitsOf(orders.spec).readsLeftWal || observation?.streamingFrom == null) return;
    if (orders.record.role === 'standby') return;
    // On a replica that lags, too much WAL would have to be read.
    if (observation.lagMs === null || observation.lagMs > REHEARSAL_MS) return;
    done = true;
    await member.sql().upstream();
    await positionOfStandby(member, AbortSignal.timeout(REHEARSAL_MS));
  };
}

/** Wraps a shared session so that close() leaves it open. */
const lent = (sql: Sql): Sql => ({
  query: (text, params, options) => sql.query(text, params, options),
  close: async () => undefined,
});

const OLDEST = `
select min(restart_lsn)::text as oldest from pg_replication_slots
where slot_type = 'physical' and slot_name like 'pgorbit\\_%' and wal_status is distinct from 'lost' and not pg_is_in_recovery()`;

/** After this time the primary is asked again, even if there is hardly any new WAL. */
const HOLD_ANEW_MS = 60_000;
/** The primary is asked again after 2^24 bytes of new WAL, the default size of a segment. */
const HOLD_BITS = 24n;

/**
 * Tells a logger which WAL it must keep: everything from the oldest restart_lsn of pgorbit's
 * replication slots on the primary. While the primary does not answer, the last known position
 * stays in force. To save queries, the primary is asked only after enough new WAL or time.
 */
export function holdWal(logger: LoggerRunner): Upkeep {
  let asked = { about: '', at: -Infinity };
  return async () => {
    const { orders, status } = logger.member;
    if (orders.goal.kind !== 'follow') return;
    const { address, port } = orders.goal.upstream;
    const about = `${address}:${port} ${status?.flushed == null ? '' : parseLsn(status.flushed) >> HOLD_BITS}`;
    if (about === asked.about && performance.now() - asked.at < HOLD_ANEW_MS) return;
    if (await askHolds(logger, orders.goal.upstream)) asked = { about, at: performance.now() };
  };
}

/** @returns true if the primary has named a position */
async function askHolds(logger: LoggerRunner, upstream: Endpoint): Promise<boolean> {
  const { environment, orders } = logger.member;
  const session = new SqlSession({
    host: upstream.address,
    port: upstream.port,
    ...environment.secrets.agent,
    remoteTls: remoteTlsTo(orders, upstream),
  });
  try {
    const rows = await session.query<{ oldest: string | null }>(OLDEST);
    if (rows[0]?.oldest) logger.setHolds([rows[0].oldest]);
    return Boolean(rows[0]?.oldest);
  } catch (error) {
    environment.log.debug({ err: error }, 'the primary does not say which WAL is still needed');
    return false;
  } finally {
    await session.close();
  }
}

/**
 * A physical slot can be advanced at most to the position that is flushed, or on a standby replayed
 * (slotfuncs.c, pg_replication_slot_advance). A slot in use is left alone, because its walsender
 * advances it.
 */
const ADVANCE = `
select pg_replication_slot_advance(slot_name, $2::pg_lsn) from pg_replication_slots
where slot_name = $1 and not active and restart_lsn < $2::pg_lsn and wal_status is distinct from 'lost'
  and restart_lsn <= (case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end)`;

/** It omits an archive without a position, as after a major upgrade. */
export function archivedBySlot(
  group: GroupStatus,
  record: GroupRecord | undefined,
): Map<string, WalPosition> {
  const found = new Map<string, WalPosition>();
  for (const { to, timeline, lsn } of archivesOf(group)) {
    const index = archiverIndex(record, to);
    if (index >= 0 && timeline !== null && lsn !== null)
      found.set(archiveSlot(index), { timeline, lsn });
  }
  return found;
}

/**
 * Releases WAL that is archived. Every member that may become the primary has a slot that keeps the
 * WAL that is not archived yet, and this advances that slot. Nothing is released if the member and
 * the archive are on different timelines: the same LSN may then refer to different WAL, which is
 * not archived.
 */
export async function releaseArchived(
  { member }: MemberRunner,
  archived: WalPosition | null,
  slot: string = ARCHIVE_SLOT,
): Promise<void> {
  const { observation, orders } = member;
  if (archived === null || observation === null || observation.timeline !== archived.timeline)
    return;
  if (!('slots' in orders.goal) || orders.goal.slots?.includes(slot) !== true) return;
  await member.sql().query(ADVANCE, [slot, archived.lsn]);
}
