/**
 * Queries the leading member of each group: the primary or, on a standby site, the member that
 * streams from the other site. The answers are newer and more exact than the members' reports.
 */
import { SqlSession } from '../../engine/sql.ts';
import { replayedBy } from '../../members/postgres/recovery-point.ts';
import type { RecoveryPoint } from '../../model/report.ts';
import { sleep } from '../../system/lifecycle.ts';
import { primaryOf } from '../host/distributed.ts';
import type { Needs } from '../needs.ts';
import { until } from '../../system/wait.ts';

/** How long to wait until a member has replayed all received WAL. */
const REPLAY_MS = 10_000;
/** How long receives() watches: longer than an idle connection is quiet (engine/settings.ts). */
const RECEIVER_MS = 12_000;
const POLL_MS = 50;

type Asked = Needs<'view' | 'log' | 'credentials'>;

/** A WAL receiver asks for a reply after half of its timeout. These have had one in time. */
const LIVE_RECEIVERS = `
select last_msg_receipt_time::text as heard
from pg_stat_wal_receiver, pg_settings
where status = 'streaming' and name = 'wal_receiver_timeout'
  and (setting = '0' or clock_timestamp() - last_msg_receipt_time < (setting::int / 2 + 1500) * interval '1 ms')`;

/**
 * Whether a leading member of this site receives WAL. A WAL receiver is still shown as streaming
 * after its sender has gone, so this waits until a message arrives or is overdue.
 */
export async function receives(agent: Asked, signal: AbortSignal): Promise<boolean> {
  const lastMessages = async (): Promise<string[]> =>
    Object.values(await ofLeading(agent, (sql) => sql.query<{ heard: string }>(LIVE_RECEIVERS)))
      .flat()
      .map(({ heard }) => heard);
  const first = await lastMessages();
  let last = first;
  const isKnown = async (): Promise<boolean> => {
    last = await lastMessages();
    return last.length === 0 || last.some((heard) => !first.includes(heard));
  };
  await until(isKnown, RECEIVER_MS, POLL_MS, signal);
  return last.length > 0;
}

/**
 * The recovery point of each group's leading member, once the member has replayed all received WAL.
 * After REPLAY_MS the end of the received WAL is returned instead.
 */
export const recoveryPoints = (
  agent: Asked,
  signal: AbortSignal,
): Promise<Record<string, RecoveryPoint>> =>
  ofLeading(agent, async (session) => {
    for (const end = performance.now() + REPLAY_MS; ; await sleep(POLL_MS, signal)) {
      const { point, missing } = await replayedBy(session);
      if (missing === null) return point;
      if (performance.now() > end || signal.aborted) return { ...point, lsn: missing };
    }
  });

/**
 * Calls `ask` with a session to the leading member of each group. The result has the answers by
 * group, without the members that do not answer.
 */
export async function ofLeading<T>(
  { view, log, credentials }: Asked,
  ask: (session: SqlSession) => Promise<T>,
): Promise<Record<string, T>> {
  const found: Record<string, T> = {};
  for (const { record } of view.groups.values()) {
    if (record.members[record.primary ?? ''] === undefined || view.secrets === null) continue;
    const session = primaryOf({ view, ca: credentials.identity.ca }, record.group)('postgres');
    try {
      found[record.group] = await ask(session);
    } catch (error) {
      log.warn({ err: error, group: record.group }, 'the leading member could not be asked');
    } finally {
      await session.close();
    }
  }
  return found;
}
