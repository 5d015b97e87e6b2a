/** Installs in a datanode's databases what the coordinators of the cluster's releases need. */
import { lacking, type HostRelease } from '../../contract/release.ts';
import { inBackground } from '../../engine/event-triggers.ts';
import type { Sql } from '../../engine/sql.ts';
import { SET_UP_DATANODE } from './datanode.sql.ts';
import { DROP_EARLIER, SERVE_EARLIER } from './earlier.sql.ts';
import { guardOldTables } from './guards.sql.ts';
import { SERVES_EARLIER } from './proofs.ts';

/** An upgraded agent has yet to replace its coordinators, whose transactions get 10 s. */
const GRACE_MS = 60_000;

export class DatanodeSetUp {
  /** Whether coordinators of earlier releases run. While that is unknown, their objects neither come nor go. */
  #hasEarlier: boolean | null = null;
  #upgradedAt: number | null = null;
  /** Whether each database has these objects. */
  readonly #servesEarlier = new Map<number, boolean>();

  /** @param agents all of the cluster, or none if they are not known yet */
  observe(agents: readonly HostRelease[], now: number): void {
    const others = lacking(agents, 'full-views');
    if (agents.length > 0 && others.length === 0) {
      this.#upgradedAt ??= now;
      this.#hasEarlier = now - this.#upgradedAt < GRACE_MS ? null : false;
    } else {
      this.#upgradedAt = null;
      this.#hasEarlier = others.some(({ release }) => release !== null) || null;
    }
  }

  /** Whether a database was set up for other releases than those that run now. */
  isOutdated(database: number): boolean {
    return this.#hasEarlier !== null && this.#servesEarlier.get(database) === !this.#hasEarlier;
  }

  /**
   * @param sql a superuser's session in the database with this OID
   * @throws if a table or function stays locked. The next call continues.
   */
  async run(sql: Sql, database: number): Promise<void> {
    await sql.query(inBackground(SET_UP_DATANODE + (this.#hasEarlier ? SERVE_EARLIER : '')));
    await guardOldTables(sql);
    if (this.#hasEarlier === false) await sql.query(inBackground(DROP_EARLIER));
    this.#servesEarlier.set(
      database,
      (await sql.query(`select where ${SERVES_EARLIER}`)).length > 0,
    );
  }
}
