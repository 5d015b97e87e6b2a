/**
 * The router's own connection to a server, used to read the server's WAL position and what decides
 * on a login. Concurrent requests for the same thing share one query.
 */
import { PgorbitError } from '../../system/errors.ts';
import { parseLsn, type Lsn } from '../../system/lsn.ts';
import { withTimeout } from '../../system/wait.ts';
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import type { Backend } from './backend.ts';
import { isFull, isOfDatabase, isUnreachable, RETRY_FULL_MS } from './refusals.ts';
import { quoteLiteral } from '../../engine/quote.ts';
import { FACTS_SQL, factsOf, type FactsQuery, type LoginFacts } from '../login/login-facts.ts';
import { numbered } from '../../wire/own-settings.ts';
import { ENDS_WITH_CLIENT, SecondOpinion } from '../../wire/second-opinion.ts';

type Rows = (string | null)[][];
type Connect = (signal: AbortSignal, database: string) => Promise<Backend>;

/** A server that does not tell its position within this time is not used for reads. */
const POSITION_MS = 1_000;
/** After this time without an answer, the connection is closed. */
const ANSWER_MS = 5_000;
/** A connection to template1 takes new questions for this long. CREATE DATABASE waits 5 s for its end. */
const VISIT_MS = 500;

/**
 * On the primary, the end of the WAL that exists; on a replica, of the WAL that is visible to
 * queries ("Recovery Information Functions").
 */
const POSITION = `select case when pg_catalog.pg_is_in_recovery() then pg_catalog.pg_last_wal_replay_lsn()
  else pg_catalog.pg_current_wal_insert_lsn() end, pg_catalog.pg_is_in_recovery()`;
/** The timeline that the server writes or receives. Null on a replica that receives nothing now. */
const TIMELINE = `case when pg_catalog.pg_is_in_recovery()
  then pg_catalog.to_hex((pg_catalog.pg_stat_get_wal_receiver()).received_tli)
  else pg_catalog.left(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_insert_lsn()), 8) end`;
/**
 * A session adds its commits to the server's statistics only after it has read a table. Without
 * this, the probes of many hours would appear there at once, as a peak of load.
 */
const COUNTED_POSITION = `${POSITION}, ${TIMELINE} from pg_catalog.pg_am limit 1`;
const COUNT_EVERY_MS = 400;
/** How many more connections the server accepts from ordinary roles. */
export const ROOM_SQL = `select current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
  - coalesce(current_setting('reserved_connections', true), '0')::int - count(*)
  from pg_stat_get_activity(null) where backend_type = 'client backend'`;
/** Whoever could replace this function could log in as anybody. */
const FIND_VERIFIER = `select to_regproc('pgorbit.password_verifier')
  from pg_namespace join pg_roles on pg_roles.oid = nspowner where nspname = 'pgorbit' and rolsuper`;
const EXECUTE = 'execute facts';
const SETTINGS = `set plan_cache_mode = force_generic_plan; set jit = off; set ${ENDS_WITH_CLIENT}`;

/**
 * If the last record ends at a page boundary, the primary reports the position after the next page
 * header (24 or 40 bytes), which no replica reaches until more WAL is written. Rounding down is
 * safe: a record has at least 24 bytes, so at most one ends at offsets 0 to 40 of a page.
 */
const withoutPageHeader = (lsn: Lsn): Lsn => {
  const offset = lsn % 8192n;
  return offset <= 40n ? lsn - offset : lsn;
};

export class Probe {
  /** Whether the last connection has failed, and no other one has answered since. */
  isLost = false;
  /** What the server said together with its last position; null before that. */
  isInRecovery: boolean | null = null;
  /** The last timeline that the server has been seen to write or receive; null before that. */
  timeline: number | null = null;
  /** When position() first failed after the server's last answer. */
  #silentSince: number | null = null;
  readonly #connect: Connect;
  #backend: Promise<Backend> | null = null;
  readonly #secondOpinion = new SecondOpinion(isUnreachable);
  /** The connection to template1, while questions wait for it. */
  #visit: { backend: Promise<Backend>; since: number; questions: number } | null = null;
  /** For each query in progress, its answer and that of the next one with the same text. */
  readonly #asked = new Map<string, { now: Promise<Rows>; next: Promise<Rows> | null }>();
  readonly #prepared = new WeakMap<Backend, Promise<unknown>>();
  /** The last answer about a login. The next is usually equal, and need not be interpreted again. */
  #last: { row: Rows[number]; facts: LoginFacts } = { row: [], facts: factsOf([]) };
  #closed = false;
  /** The last refusal of a full server. It answers the questions of the next moments, too. */
  #refused: { error: unknown; until: number } = { error: null, until: 0 };
  #countedAt = performance.now();

  constructor(connect: Connect) {
    this.#connect = connect;
  }

  /**
   * Returns a position that was read after this call.
   * @throws PgorbitError if the server does not answer in time
   */
  async position(): Promise<Lsn> {
    const counts = this.timeline === null || performance.now() - this.#countedAt >= COUNT_EVERY_MS;
    if (counts) this.#countedAt = performance.now();
    const sql = counts ? COUNTED_POSITION : POSITION;
    const [[position, recovery, timeline] = []] = await within(POSITION_MS, this.#ask(sql)).catch(
      (error: unknown) => {
        this.#silentSince = isUnreachable(error) ? (this.#silentSince ?? performance.now()) : null;
        throw error;
      },
    );
    this.isInRecovery = recovery === 't';
    if (timeline != null) this.timeline = Number.parseInt(timeline, 16);
    return withoutPageHeader(parseLsn(position ?? '0/0'));
  }

  /** For how long the server has been out of reach. An answer that comes late ends this time, too. */
  get silentMs(): number {
    return this.#silentSince === null ? 0 : performance.now() - this.#silentSince;
  }

  /** How many more connections the server accepts from ordinary roles; Infinity if it does not say. */
  room(): Promise<number> {
    return this.#ask(ROOM_SQL).then(
      ([row]) => Number(row?.[0]),
      (error: unknown) => (isFull(error) ? 0 : Infinity),
    );
  }

  /** Returns facts that were read after this call. */
  async facts({ user, database, choosesRole }: FactsQuery): Promise<LoginFacts> {
    const sql = `${EXECUTE}(${quoteLiteral(user)}, ${quoteLiteral(database)}, ${choosesRole})`;
    const [row = []] = await this.#ask(sql);
    const last = this.#last.row;
    if (row.length !== last.length || row.some((value, i) => value !== last[i]))
      this.#last = { row, facts: factsOf(row) };
    return this.#last.facts;
  }

  /** Unlike pg_has_role(), this does not make superusers members of all roles. */
  async isMember(user: string, role: string): Promise<boolean> {
    const [[found] = []] = await this.#ask(
      `with recursive roles(oid) as (
         select oid from pg_roles where rolname = ${quoteLiteral(user)}
         union select m.roleid from pg_auth_members m, roles r where m.member = r.oid)
       select exists (select from roles join pg_roles using (oid) where rolname = ${quoteLiteral(role)})`,
    );
    return found === 't';
  }

  /** From PostgreSQL 16 on, such a word is a regular expression, and before that a name. */
  async matches(word: string, name: string): Promise<boolean> {
    const [[found] = []] = await this.#ask(
      `select case when current_setting('server_version_num')::int < 160000 then name = word
         else name collate "C" ~ substr(word, 2) end
       from unnest(array[${quoteLiteral(word)}], array[${quoteLiteral(name)}]) as given(word, name)`,
    );
    return found === 't';
  }

  async builtInFunctions(): Promise<Set<string>> {
    const rows = await this.#ask(
      `select distinct proname from pg_proc where pronamespace = 'pg_catalog'::regnamespace`,
    );
    return new Set(rows.map(([name]) => name ?? ''));
  }

  close(): void {
    this.#closed = true;
    this.#end();
  }

  #end(): void {
    void this.#backend?.then(
      (backend) => backend.close(),
      () => undefined,
    );
    this.#backend = null;
  }

  /** A query in progress may have read its answer before this call, so another one follows it. */
  #ask(sql: string): Promise<Rows> {
    const asked = this.#asked.get(sql);
    if (asked !== undefined) {
      const again = (): Promise<Rows> => this.#ask(sql);
      return (asked.next ??= asked.now.then(again, again));
    }
    const now = this.#run(sql).finally(() => this.#asked.delete(sql));
    this.#asked.set(sql, { now, next: null });
    return now;
  }

  async #run(sql: string): Promise<Rows> {
    if (this.#closed) throw new PgorbitError('host-unreachable', 'the server is not used any more');
    const inTemplate1 = (): Promise<Rows> => this.#inTemplate1(sql);
    const rows = await this.#secondOpinion
      .ask(() => this.#inPostgres(sql), inTemplate1)
      .catch((error: unknown) => {
        if (!isOfDatabase(error)) throw error;
        return inTemplate1().catch(() => Promise.reject(error));
      });
    this.isLost = false;
    this.#silentSince = null;
    return rows;
  }

  async #inPostgres(sql: string): Promise<Rows> {
    if (performance.now() < this.#refused.until) throw this.#refused.error;
    const opened = (this.#backend ??= this.#open('postgres'));
    let backend: Backend | undefined;
    try {
      return await within(
        ANSWER_MS,
        opened.then((one) => this.#runOn((backend = one), sql)),
      );
    } catch (error) {
      if (isFull(error)) this.#refused = { error, until: performance.now() + RETRY_FULL_MS };
      const isRefusal = error instanceof UpstreamError || error instanceof ClientError;
      const hasAnswered = backend !== undefined && isRefusal;
      if (!hasAnswered && this.#backend === opened) {
        this.isLost = true;
        this.#end();
      }
      throw error;
    }
  }

  async #inTemplate1(sql: string): Promise<Rows> {
    const now = performance.now();
    if (this.#visit === null || now - this.#visit.since > VISIT_MS)
      this.#visit = { backend: this.#open('template1'), since: now, questions: 0 };
    const visit = this.#visit;
    visit.questions += 1;
    try {
      return await within(
        ANSWER_MS,
        visit.backend.then((one) => this.#runOn(one, sql)),
      );
    } finally {
      visit.questions -= 1;
      if (visit.questions === 0) {
        if (this.#visit === visit) this.#visit = null;
        visit.backend.then(
          (one) => one.terminate(),
          () => undefined,
        );
      }
    }
  }

  async #runOn(backend: Backend, sql: string): Promise<Rows> {
    if (sql.startsWith(EXECUTE)) await this.#prepare(backend);
    return backend.run(numbered(backend, sql));
  }

  #prepare(backend: Backend): Promise<unknown> {
    const prepare = async (): Promise<unknown> => {
      const [[found] = []] = await backend.run(FIND_VERIFIER);
      if (found != null) return backend.run(`prepare facts as ${FACTS_SQL}`);
      throw new ClientError('57P03', 'the agent has not set up the database "postgres" yet');
    };
    if (!this.#prepared.has(backend)) {
      const prepared = prepare();
      this.#prepared.set(backend, prepared);
      prepared.catch(() => this.#prepared.delete(backend));
    }
    return this.#prepared.get(backend)!;
  }

  async #open(database: string): Promise<Backend> {
    const backend = await this.#connect(AbortSignal.timeout(ANSWER_MS), database);
    backend.run(SETTINGS).catch(() => backend.close());
    return backend;
  }
}

/** @throws PgorbitError `timed-out` */
const within = <T>(ms: number, work: Promise<T>): Promise<T> =>
  withTimeout(work, ms, 'the server does not answer');
