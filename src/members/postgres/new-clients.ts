/**
 * Checks whether new clients can connect to a running member. The agent's own connection does not
 * show this: it is open already, and a superuser can connect when other users can't.
 */
import { DatabaseError } from 'pg';
import { isAway, TOO_MANY_CONNECTIONS } from '../../engine/sql.ts';
import { UNANSWERED } from '../../model/stall.ts';
import type { Clock } from '../../system/clock.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { PostgresClient } from './client.ts';

/** Attempts are infrequent, because each one starts a backend process. */
const EVERY_MS = 10_000;
const CROWDED_EVERY_MS = 1_000;
/** A refusal counts if it is repeated after this time. */
const AGAIN_MS = 500;

/** Why the server refuses new clients, and what to do. */
export interface Refusal {
  message: string;
  hint: string;
}

/** Opens a session like any other client, without special rights. */
export type Connect = () => Pick<PostgresClient, 'isInRecovery' | 'close'>;

export class NewClients {
  readonly #connect: Connect;
  readonly #clock: Clock;
  readonly #changed: () => void;
  #asking = false;
  #askedAt = -Infinity;
  #refusal: Refusal | null = null;
  /** How many servers have been started or adopted. */
  #servers = 0;

  /** @param changed is called when new clients are refused, and when they no longer are */
  constructor(connect: Connect, clock: Clock, changed: () => void) {
    this.#connect = connect;
    this.#clock = clock;
    this.#changed = changed;
  }

  /** Called when a new server process has been started or adopted. */
  started(): void {
    this.#servers += 1;
    this.#refusal = null;
  }

  /**
   * Returns why new clients are refused, or null, and starts the next attempt in the background when
   * it is due.
   * @param crowded whether clients seem to use all connections
   */
  look(crowded: boolean): Refusal | null {
    const now = this.#clock.now();
    const pause = crowded || this.#refusal !== null ? CROWDED_EVERY_MS : EVERY_MS;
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
    let refusal = await attempt(this.#connect());
    if (refusal !== null && before === null) {
      await sleep(AGAIN_MS, undefined, this.#clock);
      refusal = await attempt(this.#connect());
    }
    this.#asking = false;
    if (server !== this.#servers) return;
    this.#refusal = refusal;
    if (refusal?.message !== before?.message) this.#changed();
  }
}

async function attempt(session: ReturnType<Connect>): Promise<Refusal | null> {
  try {
    await session.isInRecovery();
    return null;
  } catch (error) {
    return refusalIn(error);
  } finally {
    await session.close();
  }
}

/** SQLSTATE class 28: the account itself was changed, which the agent corrects. */
const ACCOUNT = /^28/;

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
  if (isTimeout(error))
    return {
      message: `the server ${UNANSWERED}`,
      hint: 'a session may have locked a system catalog such as pg_authid (`select * from pg_locks where granted`)',
    };
  if (!(error instanceof DatabaseError) || isAway(error) || ACCOUNT.test(error.code ?? ''))
    return null;
  return error.code === TOO_MANY_CONNECTIONS
    ? {
        message: 'all connections are in use',
        hint: 'end sessions that nobody needs (`pgorbit top` lists them), or `pgorbit set max_connections=N`',
      }
    : {
        message: error.message,
        hint: "the server's log has the details; `pgorbit set NAME=` removes a setting of the server; the agent tries only the database postgres, whose own settings may be the cause (`\\drds` in psql)",
      };
}

/** The pg driver's connection timeout has no error code, so its message is compared. */
export const isTimeout = (error: unknown): boolean =>
  error instanceof PgorbitError
    ? error.code === 'timed-out'
    : error instanceof Error && error.message === 'timeout expired';
