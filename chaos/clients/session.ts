/** A connection of a client, and the commits that were acknowledged on it. */
import type { Client } from 'pg';
import { drop } from '../../test/support/connect.ts';
import { clock, LOG_TABLE, type ClientHistory } from './protocol.ts';

export function count(history: ClientHistory, error: unknown): void {
  const { message, code } = error as { message: string; code?: string };
  const what = `${code ?? ''} ${message}`.trim();
  history.errors[what] = (history.errors[what] ?? 0) + 1;
}

/**
 * Inserts row `n` of session `w` and records it if it was acknowledged without a warning. If the
 * wait for the other voters is canceled, PostgreSQL reports success with a WARNING, and the commit
 * does not count.
 */
export async function write(
  client: Client,
  history: ClientHistory,
  row: { w: number; n: number },
): Promise<void> {
  let warned = false;
  const hear = (): void => {
    warned = true;
  };
  client.on('notice', hear);
  try {
    const sent = clock();
    // The timeline is in the first eight digits of the segment's name. The function fails during
    // recovery, as does the insert.
    const { rows } = await client.query<{ segment: string; member: string }>(
      `insert into ${LOG_TABLE} (w, n) values ($1, $2) returning pg_walfile_name(pg_current_wal_insert_lsn()) as segment, current_setting('cluster_name') as member`,
      [row.w, row.n],
    );
    if (warned) throw new Error('committed with a warning');
    history.acks.push({
      ...row,
      member: rows[0]?.member ?? '',
      sent,
      acked: clock(),
      timeline: Number.parseInt(rows[0]?.segment.slice(0, 8) ?? '', 16),
    });
  } finally {
    client.off('notice', hear);
  }
}

/**
 * Repeats `work` on a connection until it fails or `signal` is aborted, then closes the connection.
 */
export async function use(
  client: Client,
  history: ClientHistory,
  signal: AbortSignal,
  work: () => Promise<void>,
): Promise<void> {
  try {
    while (!signal.aborted) await work();
  } catch (error) {
    count(history, error);
  } finally {
    drop(client);
  }
}
