/**
 * Checks whether new clients can connect to a running member. The agent's own connection does not
 * show this: it is open already, and a superuser can connect when other users can't.
 */
import { DatabaseError } from 'pg';
import { isAway, TOO_MANY_CONNECTIONS } from '../../engine/sql.ts';
import { UNANSWERED } from '../../model/compat.ts';
import type { MemberProblem } from '../../model/report.ts';
import { LOGIN_EVERY_MS, POSTGRES_UNANSWERED, STALL_TIMEOUT_MS } from '../../model/stall.ts';
import type { Clock } from '../../system/clock.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { PostgresClient } from './client.ts';

const CROWDED_EVERY_MS = 1_000;
/** A refusal counts if it is repeated after this time. */
const AGAIN_MS = 500;

/** Why the server refuses new clients, and what to do. */
export type Refusal = Pick<MemberProblem, 'message' | 'hint' | 'stops' | 'unanswered'>;

/** Opens a session like any other client, without special rights. */
export type Connect = (database?: string) => Pick<PostgresClient, 'isInRecovery' | 'close'>;

export class NewClients {
  readonly #connect: Connect;
  readonly #clock: Clock;
  readonly #changed: () => void;
  #asking = false;
  #askedAt = -Infinity;
  #refusal: Refusal | null = null;
  /** When the message of the refusal last changed. */
  #refusedAt = 0;
  /** How often a server has been started, adopted or promoted. */
  #servers = 0;
  /** The value of `#servers` when the last login that has passed began. */
  #passedOn = -1;

  /** @param changed is called after the first pass, when new clients are refused, and when that ends */
  constructor(connect: Connect, clock: Clock, changed: () => void) {
    this.#connect = connect;
    this.#clock = clock;
    this.#changed = changed;
  }

  /** Whether no login to the present server has passed or been refused yet. */
  get isUnchecked(): boolean {
    return this.#passedOn !== this.#servers && this.#refusal === null;
  }

  /** Called when a new server process has been started or adopted. */
  started(): void {
    this.promoted();
    this.#refusal = null;
  }

  /** An earlier pass counts no more. A refusal stays, or write checks would pass for a moment. */
  promoted(): void {
    this.#servers += 1;
    this.#askedAt = -Infinity;
  }

  /**
   * Returns why new clients are refused, or null, and starts the next attempt in the background when
   * it is due.
   * @param crowded whether clients seem to use all connections
   */
  look(crowded: boolean): Refusal | null {
    const now = this.#clock.now();
    const isCalm = !crowded && this.#refusal === null && !this.isUnchecked;
    const pause = isCalm ? LOGIN_EVERY_MS : CROWDED_EVERY_MS;
    if (!this.#asking && now - this.#askedAt >= pause) {
      this.#asking = true;
      this.#askedAt = now;
      void this.#ask();
    }
    return this.#refusal;
  }

  async #ask(): Promise<void> {
    const before = this.#refusal;
    const server = this.#servers;
    const wasUnchecked = this.isUnchecked;
    let refusal = before ?? (await this.#attempt());
    if (refusal !== null && before === null) await sleep(AGAIN_MS, undefined, this.#clock);
    if (refusal !== null) refusal = await this.#askAgain(refusal);
    this.#asking = false;
    if (server !== this.#servers) return;
    const isNew = refusal?.message !== before?.message;
    if (isNew) this.#refusedAt = this.#clock.now();
    // Under load a login may be late now and then.
    if (refusal === TIMED_OUT && this.#clock.now() - this.#refusedAt >= STALL_TIMEOUT_MS)
      refusal = { ...refusal, stops: 'writes' };
    this.#refusal = refusal;
    if (isNew || refusal?.stops !== before?.stops || wasUnchecked !== this.isUnchecked)
      this.#changed();
  }

  /** A setting, a login trigger or a lock in the database postgres keeps nobody out of the others. */
  async #askAgain(last: Refusal): Promise<Refusal | null> {
    const askOther = (): Promise<Refusal | null> => this.#attempt('template1');
    // Two timeouts in a row would delay the finding that a server hangs.
    const [own, early] = await Promise.all([
      this.#attempt(),
      last.unanswered ? askOther() : undefined,
    ]);
    if (own !== TIMED_OUT && own?.stops !== 'logins') return own;
    return ofBoth(own, early === undefined ? await askOther() : early);
  }

  async #attempt(database?: string): Promise<Refusal | null> {
    const server = this.#servers;
    const session = this.#connect(database);
    try {
      await session.isInRecovery();
      // A pass in the other database precedes the finding about postgres.
      if (database === undefined) this.#passedOn = server;
      return null;
    } catch (error) {
      return refusalIn(error);
    } finally {
      await session.close();
    }
  }
}

/**
 * What a refusal or a timeout in the database postgres means, given the result in another one. A
 * refusal that concerns only the other one proves nothing: PostgreSQL checks that a database exists
 * and is open before it applies settings and loads a session's libraries.
 */
function ofBoth(own: Refusal, other: Refusal | null): Refusal {
  if (own === TIMED_OUT) return other === null ? ONE_TIMED_OUT : other === FULL ? FULL : own;
  return other === null || other === FULL ? ofOneDatabase(own.message) : own;
}

const NO_SUCH_DATABASE = '3D000';

/** SQLSTATE class 28: the account itself was changed, which the agent corrects. */
const ACCOUNT = /^28/;

const TIMED_OUT: Refusal = {
  message: `the server ${UNANSWERED}`,
  hint: 'a session may have locked a system catalog such as pg_authid (`select * from pg_locks where granted`)',
  unanswered: true,
};

const ONE_TIMED_OUT: Refusal = {
  message: POSTGRES_UNANSWERED,
  hint: 'a session in that database may hold or await a lock on a system catalog (`select * from pg_locks where not granted`, in another database)',
};

const FULL: Refusal = {
  message: 'all connections are in use',
  hint: 'end sessions that nobody needs (`pgorbit top` lists them), or `pgorbit set max_connections=N`',
};

const ofOneDatabase = (message: string): Refusal => ({
  message,
  hint: "the server's log has the details; the settings, privileges or connection limit of the database postgres may be the cause (`\\drds` and `\\l` in psql, and pg_database.datconnlimit)",
});

const ofAllDatabases = (message: string): Refusal => ({
  message,
  hint: "the server's log has the details; `pgorbit set NAME=` removes a setting that is the cause; otherwise `pgorbit restart` this member, or `pgorbit switchover` if no failover follows",
  stops: 'logins',
});

/**
 * Explains a failed connection; null if the cause is transient. The server is not down, since the
 * agent's own session has just had an answer.
 */
function refusalIn(error: unknown): Refusal | null {
  if (errnoOf(error) === 'ENOENT')
    return {
      message: 'somebody has removed its Unix socket, so only connections to its address work',
      hint: '`pgorbit restart` with the name of this member creates it again',
    };
  if (isTimeout(error)) return TIMED_OUT;
  // A postmaster that can't fork says so in an old protocol, which the driver does not read.
  if (error instanceof Error && error.message === 'Connection terminated unexpectedly')
    return ofAllDatabases('the server closes their connections, as when it can start no process');
  if (!(error instanceof DatabaseError) || isAway(error) || ACCOUNT.test(error.code ?? ''))
    return null;
  // This function checks the database's privileges and its connection limit. Its SQLSTATEs are also
  // those of an unreadable file and of a full server.
  if (error.routine === 'CheckMyDatabase' || error.code === NO_SUCH_DATABASE)
    return ofOneDatabase(error.message);
  return error.code === TOO_MANY_CONNECTIONS ? FULL : ofAllDatabases(error.message);
}

/** The pg driver's connection timeout has no error code, so its message is compared. */
export const isTimeout = (error: unknown): boolean =>
  error instanceof PgorbitError
    ? error.code === 'timed-out'
    : error instanceof Error && error.message === 'timeout expired';
