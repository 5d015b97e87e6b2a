/** Removes a cluster's slot from the source of its adoption. */
import { askSource } from '../../engine/foreign/look.ts';
import { foreignTarget } from '../../engine/foreign/server.ts';
import { SqlSession } from '../../engine/sql.ts';
import type { Adoption, Origin } from '../../model/adoption.ts';
import { errnoOf, toReport } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';

/** SQLSTATE object_in_use. */
const IN_USE = '55006';
/** How long the member that uses the slot gets to let go of it. */
const RELEASE_MS = 30_000;
const RETRY_MS = 100;

/** A slot's name has only characters that need no quoting. */
export const dropStatement = ({ slot }: Origin): string =>
  `SELECT pg_drop_replication_slot('${slot}');`;

export const slotRemains = (origin: Origin, why: string): string =>
  `the slot ${origin.slot} may remain on ${origin.where} (${why}). It keeps WAL until the disk is full, so run there: ${dropStatement(origin)}`;

/**
 * Never ends the connection that uses the slot: one that stays may be somebody else's.
 * @returns null if the slot is gone, or else a sentence that says how to drop it
 */
export async function removeSlot(
  { server, origin }: Pick<Adoption, 'server' | 'origin'>,
  signal: AbortSignal,
): Promise<string | null> {
  const sql = new SqlSession({ ...foreignTarget(server), connectTimeoutMs: 5_000 });
  try {
    if ((await askSource(sql, origin)) === null)
      return slotRemains(origin, 'another database system answers at that address');
    for (const end = performance.now() + RELEASE_MS; ; await sleep(RETRY_MS, signal)) {
      try {
        await sql.query(
          "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1 and slot_type = 'physical'",
          [origin.slot],
        );
        return null;
      } catch (error) {
        if (errnoOf(error) !== IN_USE || performance.now() > end || signal.aborted) throw error;
      }
    }
  } catch (error) {
    return slotRemains(origin, toReport(error).message || String(error));
  } finally {
    await sql.close();
  }
}
