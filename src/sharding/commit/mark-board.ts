/**
 * The table pgxc_mark on the gtm. CREATE BARRIER asks there for a mark, and waits until it has been
 * taken. The markers of several repositories leave their marks there for each other, so that each
 * repository gets every barrier, and so that they do not take each other's marks for activity.
 */
import { MARK_AS_OWN } from '../../engine/own-transaction.ts';
import { quoteLiteral } from '../../engine/quote.ts';
import type { Sql } from '../../engine/sql.ts';
import type { Backend } from '../../router/servers/backend.ts';
import type { Moment } from './mark.ts';

const TABLE = 'pg_catalog.pgxc_mark';
const POLL_MS = 20;
/** A marker looks every second, but is replaced after each backup, and has to wait for a failover. */
const BARRIER_TIMEOUT_MS = 15_000;
/** A repository that is away for longer misses a barrier. */
const KEPT_MS = 86_400_000;

/**
 * Resolves to true after a mark that began after the call. Otherwise the barrier never gets one.
 * @param gtm a connection of the coordinator's own, in the database `postgres`
 * @param pause throws if the statement is canceled
 */
export async function requestMark(
  gtm: Backend,
  barrier: string,
  pause: (ms: number) => Promise<void>,
): Promise<boolean> {
  // During an upgrade of pgorbit, the gtm may lack the table.
  if ((await gtm.run(`select pg_catalog.to_regclass('${TABLE}')`))[0]![0] === null) return false;
  const [[id] = []] = await gtm.run(
    `insert into ${TABLE} (barrier) values (${quoteLiteral(barrier)}) returning id`,
  );
  const unserved = `from ${TABLE} where id = '${id}' and moment is null`;
  const withdraw = async (): Promise<boolean> =>
    (await gtm.run(`delete ${unserved} returning id`)).length > 0;
  const deadline = performance.now() + BARRIER_TIMEOUT_MS;
  try {
    while (performance.now() < deadline && (await gtm.run(`select ${unserved}`)).length > 0)
      await pause(POLL_MS);
  } catch (error) {
    await withdraw().catch(() => gtm.close());
    throw error;
  }
  return !(await withdraw());
}

const IS_AWAITED = 'moment is null and pid in (select pid from pg_stat_activity)';

/** The IDs of the barriers that wait for a mark. */
export const awaitedBarriers = async (gtm: Sql): Promise<string[]> =>
  (await gtm.query<{ id: string }>(`select id from ${TABLE} where ${IS_AWAITED}`)).map(
    ({ id }) => id,
  );

/** @param barriers the result of awaitedBarriers() from before the moment was marked */
export async function postMoment(
  gtm: Sql,
  moment: Moment,
  barriers: readonly string[],
): Promise<void> {
  // The gtm comes first in `activity`, and this statement is one more transaction there.
  const activity = moment.activity.replace(/^\d+/, (xmax) => String(BigInt(xmax) + 1n));
  await gtm.query(
    `with served as (update ${TABLE} set moment = $1 where id = any ($2) and ${IS_AWAITED}),
    outdated as (delete from ${TABLE}
      where not (${IS_AWAITED}) and (barrier is null or coalesce((moment->>'at')::float8, 0) < $3))
    insert into ${TABLE} (moment) values ($1) returning (${MARK_AS_OWN})`,
    [JSON.stringify({ ...moment, activity }), barriers, moment.at - KEPT_MS],
  );
}

export interface Posted<M> {
  id: string;
  /** Null for the last mark, or for several that were taken at the same time. */
  barrier: string | null;
  moment: M;
}

/** From old to new. */
export const postedMoments = <M extends Moment>(
  gtm: Sql,
  except: readonly string[],
): Promise<Posted<M>[]> =>
  gtm.query<Posted<M>>(
    `select id, barrier, moment from ${TABLE} where moment is not null and id <> all ($1) order by (moment->>'at')::float8`,
    [except],
  );
