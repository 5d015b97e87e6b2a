/** The queries and commands that an agent sends to its own members and to their upstreams. */
import { until } from '../../system/wait.ts';
import { ownAccounts } from '../../model/adoption.ts';
import { accountsAreSet, setUpAccounts } from '../../engine/accounts.ts';
import { asOwn } from '../../engine/own-transaction.ts';
import { inSession, isAway, SqlSession, type Sql, type SqlTarget } from '../../engine/sql.ts';
import type { Account, SecretsDocument } from '../../model/spec.ts';
import { SecondOpinion } from '../../wire/second-opinion.ts';
import { observe, settingsInForce, type InForce, type Observation } from './observe.ts';
import { makeSlot, syncSlots } from './slots.ts';

/** The position of the WAL receiver. Its values are null if there is no WAL receiver. */
export interface Progress {
  timeline: number | null;
  received: string | null;
  replayed: string | null;
}

/** Whether a standby is connected to an upstream. */
export interface UpstreamLook {
  /** The upstream in the configuration. Empty if there is none. */
  conninfo: string;
  /** The process IDs of the WAL receivers. */
  receivers: number[];
  /**
   * Whether the startup process has found no more WAL and waits before it tries again. There is no
   * WAL receiver during this wait. After it, the startup process loads the changed configuration
   * and then requests a new WAL receiver (WaitForWALToBecomeAvailable() in xlogrecovery.c).
   */
  waiting: boolean;
}

/**
 * Each statement that a member's steps need is a method, so that the simulation can implement it.
 * Rare operations, such as detaching a member, call query() and are not simulated.
 */
export interface PostgresClient extends Sql {
  observe(): Promise<Observation>;
  settingsInForce(superuser: Account): Promise<InForce>;
  accountsAreSet(secrets: SecretsDocument): Promise<boolean>;
  /** @param keepChosen whether the superuser keeps a password that a person has set (the default) */
  setUpAccounts(secrets: SecretsDocument, keepChosen?: boolean): Promise<void>;
  makeSlot(name: string): Promise<void>;
  /**
   * Creates the slot anew, at the last checkpoint, unless it is in use.
   * @returns the WAL that it keeps, up to what has been flushed
   */
  renewSlot(name: string): Promise<{ from: string; to: string }>;
  /** Waits until the other sessions that have called this have ended, but not for long. */
  awaitTurn(): Promise<void>;
  /** @returns the wanted slots that had lost their WAL */
  syncSlots(wanted: readonly string[]): Promise<string[]>;
  /** The checkpoint goes on after the timeout, but the session does not. */
  checkpoint(timeoutMs?: number): Promise<void>;
  /**
   * Makes the server load its configuration files. When this resolves, the server has signaled all
   * its processes, so new sessions and the next statements of this session use the new settings.
   */
  reload(): Promise<void>;
  /** The value of synchronous_standby_names. */
  synchronousNames(): Promise<string>;
  upstream(): Promise<UpstreamLook>;
  progress(): Promise<Progress>;
  /** The position up to which a standby has replayed its WAL, or null. */
  replayed(): Promise<string | null>;
  /** Resumes replay if it is paused. */
  resumeReplay(): Promise<void>;
  isInRecovery(): Promise<boolean>;
  /** Whether the server keeps files of tablespaces outside its data directory. */
  hasTablespacesOutside(): Promise<boolean>;
  /** The size of the databases that the role may measure, in bytes. */
  dataBytes(): Promise<number>;
  /** Requests a promotion, and does not wait until it is complete. */
  promote(): Promise<void>;
  /** Commits an empty transaction without waiting for it, so that the WAL writer has to write. */
  commitNothing(): Promise<void>;
  /**
   * Terminates the sessions for which replay is waiting.
   * @returns their process IDs
   */
  endConflicts(): Promise<number[]>;
}

/**
 * The time limit for a checkpoint. It is long enough for a large buffer cache on a slow disk, and
 * for a checkpoint that PostgreSQL spreads over time.
 */
export const CHECKPOINT_MS = 600_000;

/** The key is `pgorbit` in ASCII. */
const TURN_LOCK = 0x70_67_6f_72_62_69_74n;
/** Any role can take that lock, but only the sessions of agents are waited for. */
const TAKE_TURN = `select pg_try_advisory_lock(${TURN_LOCK}) or not exists (
  select from pg_locks join pg_stat_activity using (pid)
  where locktype = 'advisory' and granted and (classid::int8 << 32 | objid::int8) = ${TURN_LOCK}
    and usename = session_user) as got`;
const TURN_MS = 30_000;

export class SqlClient extends SqlSession implements PostgresClient {
  readonly #target: SqlTarget;
  readonly #secondOpinion = new SecondOpinion(isAway);

  constructor(target: SqlTarget) {
    super(target);
    this.#target = target;
  }

  /** For what the agent asks again and again, and what is the same in every database. */
  #poll<T>(ask: (sql: Sql) => Promise<T>): Promise<T> {
    const { database = 'postgres', lateLogins } = this.#target;
    if (database !== 'postgres' || lateLogins === undefined) return ask(this);
    return this.#secondOpinion.ask(
      () => ask(this),
      () => inSession(new SqlSession({ ...this.#target, database: 'template1' }), ask),
    );
  }

  observe(): Promise<Observation> {
    return this.#poll(observe);
  }

  settingsInForce(superuser: Account): Promise<InForce> {
    return this.#poll((sql) => settingsInForce(sql, superuser));
  }

  accountsAreSet(secrets: SecretsDocument): Promise<boolean> {
    return this.#poll((sql) => accountsAreSet(sql, ownAccounts(secrets)));
  }

  setUpAccounts(secrets: SecretsDocument, keepChosen = true): Promise<void> {
    return setUpAccounts(this, ownAccounts(secrets), keepChosen);
  }

  makeSlot(name: string): Promise<void> {
    return makeSlot(this, name);
  }

  async renewSlot(name: string): Promise<{ from: string; to: string }> {
    const own = 'from pg_replication_slots where slot_name = $1';
    await this.query(`select pg_drop_replication_slot(slot_name) ${own} and not active`, [name]);
    await makeSlot(this, name);
    const [kept] = await this.query<{ from: string; to: string }>(
      `select coalesce((select restart_lsn ${own}), lsn)::text as from, lsn::text as to
       from (select case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end) position (lsn)`,
      [name],
    );
    return kept!;
  }

  async awaitTurn(): Promise<void> {
    const isMine = async (): Promise<boolean> =>
      (await this.#row<{ got: boolean }>(TAKE_TURN))!.got;
    await until(isMine, TURN_MS, 50);
  }

  syncSlots(wanted: readonly string[]): Promise<string[]> {
    return syncSlots(this, wanted);
  }

  async checkpoint(timeoutMs = CHECKPOINT_MS): Promise<void> {
    await this.query('checkpoint', [], { timeoutMs });
  }

  async reload(): Promise<void> {
    await this.query('select pg_reload_conf()');
    // The postmaster handles a pending SIGHUP before it accepts a connection that was opened after
    // the signal (ServerLoop() in postmaster.c).
    await this.greet();
  }

  async synchronousNames(): Promise<string> {
    return (await this.#row<{ names: string }>(
      "select current_setting('synchronous_standby_names') as names",
    ))!.names;
  }

  async upstream(): Promise<UpstreamLook> {
    // Call the function directly: the joins of the view pg_stat_activity take milliseconds to plan.
    const row = await this.#row<UpstreamLook>(
      `select current_setting('primary_conninfo') as conninfo,
         array(select pid from pg_stat_get_activity(null) where backend_type = 'walreceiver') as receivers,
         exists (select from pg_stat_get_activity(null) where backend_type = 'startup' and wait_event = 'RecoveryRetrieveRetryInterval') as waiting`,
    );
    return row ?? { conninfo: '?', receivers: [], waiting: false };
  }

  async progress(): Promise<Progress> {
    const row = await this.#row<Progress>(
      `select received_tli as timeline, flushed_lsn::text as received, pg_last_wal_replay_lsn()::text as replayed
       from (select) one left join pg_stat_wal_receiver on true`,
    );
    return row ?? { timeline: null, received: null, replayed: null };
  }

  async replayed(): Promise<string | null> {
    const row = await this.#row<{ lsn: string | null }>(
      'select pg_last_wal_replay_lsn()::text as lsn',
    );
    return row?.lsn ?? null;
  }

  async resumeReplay(): Promise<void> {
    await this.query('select pg_wal_replay_resume() where pg_is_wal_replay_paused()');
  }

  async isInRecovery(): Promise<boolean> {
    const row = await this.#row<{ recovery: boolean }>('select pg_is_in_recovery() as recovery');
    return row?.recovery !== false;
  }

  async hasTablespacesOutside(): Promise<boolean> {
    const row = await this.#row<{ outside: boolean }>(
      "select exists (select from pg_tablespace where pg_tablespace_location(oid) like '/%') as outside",
    );
    return row?.outside === true;
  }

  async dataBytes(): Promise<number> {
    const [row] = await this.query<{ bytes: number | null }>(
      "select sum(pg_database_size(oid))::float8 as bytes from pg_database where has_database_privilege(oid, 'connect')",
      [],
      { timeoutMs: CHECKPOINT_MS },
    );
    return row?.bytes ?? 0;
  }

  async promote(): Promise<void> {
    await this.query('select pg_promote(false)');
  }

  async commitNothing(): Promise<void> {
    await this.query(asOwn('set local synchronous_commit = off'));
  }

  /**
   * The sessions are known exactly only for a lock; otherwise any open transaction may be one.
   * pg_blocking_pids() finds nothing for the startup process.
   */
  async endConflicts(): Promise<number[]> {
    const rows = await this.query<{ pid: number }>(
      `select a.pid, pg_terminate_backend(a.pid)
       from pg_stat_get_activity(null) s, pg_stat_get_activity(null) a
       where s.backend_type = 'startup' and a.backend_type = 'client backend' and a.pid <> pg_backend_pid()
         and case when s.wait_event_type = 'Lock' then a.pid in (
             select held.pid from pg_locks wanted join pg_locks held using (locktype, database, relation)
             where wanted.pid = s.pid and not wanted.granted and held.granted)
           when s.wait_event = 'RecoveryConflictSnapshot' then a.backend_xmin is not null
           else s.wait_event in ('BufferPin', 'BufferCleanup', 'RecoveryConflictTablespace') and a.xact_start is not null end`,
    );
    return rows.map(({ pid }) => pid);
  }

  async #row<T extends object>(text: string): Promise<T | undefined> {
    return (await this.query<T>(text))[0];
  }
}
