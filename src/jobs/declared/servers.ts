/**
 * Runs the statements for roles and databases. In a sharded cluster they go to each primary and not
 * through a coordinator, so that a node that has missed one gets it later.
 */
import { shownSql } from '../../engine/declared/plan.ts';
import type { Step } from '../../engine/declared/step.ts';
import { withoutTriggers } from '../../engine/event-triggers.ts';
import { quietly } from '../../engine/quietly.ts';
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import { inSession, isAway, type Sql, SqlSession, type SqlTarget } from '../../engine/sql.ts';
import { CHANNEL } from '../../sharding/index.ts';
import { PgorbitError } from '../../system/errors.ts';
import { createExtension } from '../../engine/declared/create-extension.ts';

/** @param settings override those of the session */
type Connect = (database: string, settings?: string[]) => Sql;

/** Allows for copying a large template. */
const LONG = { timeoutMs: 600_000 };

export const sessionsOn =
  (server: SqlTarget): Connect =>
  (database, more = []) =>
    new SqlSession({ ...server, database, settings: [...(server.settings ?? []), ...more] });

/**
 * Throws the error of a server that is away, or `operation-failed` with the server's as its cause.
 * @param isGtm whether coordinators have to learn of new definitions
 * @param onDone is awaited before the next step
 */
export function runSteps(
  open: Connect,
  steps: readonly Step[],
  { isGtm = false, onDone }: { isGtm?: boolean; onDone?: (step: Step) => unknown } = {},
): Promise<void> {
  return inSession(open('postgres'), async (shared) => {
    let inside: { database: string; sql: Sql } | undefined;
    const run = async ({ database, sql, verifier, createsExtension }: Step): Promise<unknown> => {
      if (verifier !== undefined) {
        // The logs get the statement without its password.
        await shared.query(`begin; ${sql}`, [], LONG);
        const again = sql.replace(/^CREATE/, 'ALTER');
        await quietly(shared, `${again} PASSWORD ${quoteLiteral(verifier)}`, LONG);
        return shared.query('commit', [], LONG);
      }
      const announced = isGtm ? `${sql}; notify ${CHANNEL}` : sql;
      if (createsExtension) return createExtension(open, database, announced, LONG);
      if (database === 'postgres') return shared.query(sql, [], LONG);
      if (inside?.database !== database) {
        await inside?.sql.close();
        inside = { database, sql: open(database) };
      }
      return inside.sql.query(withoutTriggers(announced), [], LONG);
    };
    try {
      for (const step of steps) {
        await run(step).catch((cause: Error) => {
          throw isAway(cause) ? cause : failed(step, cause);
        });
        await onDone?.(step);
      }
    } finally {
      await inside?.sql.close();
    }
  });
}

/** The message becomes an event, so it has no value of a setting. */
const failed = (step: Step, cause: Error): PgorbitError =>
  new PgorbitError(
    'operation-failed',
    `${shownSql(step).replace(/ = .*/, '').slice(0, 200)} has failed in database ${quoteIdent(step.database)}: ${cause.message}`,
    { hint: 'remove the cause; `pgorbit up` then does what is left of the manifest', cause },
  );
