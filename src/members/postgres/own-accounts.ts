/**
 * Checks pgorbit's accounts on a running primary. The agent is a superuser and can restore them. If
 * its own login is refused, it restores them through the administrator's superuser account.
 */
import { DatabaseError } from 'pg';
import type { Account, SecretsDocument } from '../../model/spec.ts';
import type { ErrorReport } from '../../system/errors.ts';
import type { Clock } from '../../system/clock.ts';
import type { PostgresClient } from './client.ts';

const EVERY_MS = 2_000;
/**
 * SQLSTATEs of a server that refuses the agent: invalid_authorization_specification and
 * invalid_password, insufficient_privilege, and a database that is missing or accepts no
 * connections.
 */
const REFUSED = /^(28...|42501|3D000|55000)$/;

export class OwnAccounts {
  readonly #clock: Clock;
  /** The secrets that the accounts were last found to match. */
  #setFor: SecretsDocument | null = null;
  #refusal: ErrorReport | null = null;
  #lookedAt = -Infinity;
  #triedAt = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Why the running server refuses the agent's login. */
  get refusal(): ErrorReport | null {
    return this.#refusal;
  }

  /** Called when the server has answered the agent. */
  admitted(): void {
    this.#refusal = null;
  }

  areSetFor(secrets: SecretsDocument): boolean {
    return this.#setFor === secrets;
  }

  /** Discards the result of the last check, for example because the server is not a primary. */
  forget(): void {
    this.#setFor = null;
  }

  /**
   * Checks the accounts if a check is due.
   * @returns whether somebody has changed them
   */
  async look(sql: PostgresClient, secrets: SecretsDocument): Promise<boolean> {
    const now = this.#clock.now();
    const wereSet = this.#setFor === secrets;
    if (wereSet && now - this.#lookedAt < EVERY_MS) return false;
    this.#lookedAt = now;
    this.#setFor = (await sql.accountsAreSet(secrets)) ? secrets : null;
    return wereSet && this.#setFor === null;
  }

  /** Restores the accounts if the server has refused the agent, and is a primary. */
  async regain(
    error: unknown,
    secrets: SecretsDocument,
    connect: (account: Account, database: string) => PostgresClient,
  ): Promise<void> {
    const now = this.#clock.now();
    if (!(error instanceof DatabaseError) || !REFUSED.test(error.code ?? '')) return;
    if (now - this.#triedAt < EVERY_MS) return;
    this.#triedAt = now;
    const { superuser, agent } = secrets;
    for (const [account, database] of [
      [superuser, 'postgres'],
      [agent, 'template1'],
      [superuser, 'template1'],
    ] as const) {
      const sql = connect(account, database);
      try {
        if (!(await sql.isInRecovery())) await sql.setUpAccounts(secrets);
        return;
      } catch {
        // Try the next account and database. If all of them fail, `refusal` reports the error.
      } finally {
        await sql.close();
      }
    }
    this.#refusal = {
      code: 'permission',
      message: `the server does not let pgorbit in: ${error.message}`,
      hint: `as a superuser, give ${superuser.user} the password that \`pgorbit uri\` shows; pgorbit then restores its own accounts`,
    };
  }
}
