/** Asks a server whether stored code has changed. This precedes most hand-overs, so it has to be cheap. */
import { randomBytes } from 'node:crypto';
import { cstring, message } from '../../wire/buffer.ts';
import { UpstreamError } from '../../wire/client.ts';
import type { Backend } from '../servers/backend.ts';
import { ANY, packed, stampOfAny, STAMPS } from '../sql/code-query.ts';
import type { Stamps } from '../sql/stored-code.ts';
import { FUNCTION_CALL } from '../sql/traits.ts';
import { Prepared } from './prepared.ts';

/** Planning STAMPS takes longer than running it. Clients see it no more than each other's statements. */
export const STAMPS_NAME = `pgorbit_${randomBytes(8).toString('hex')}`;
const CLOSE = Buffer.concat([message('C', cstring(`S${STAMPS_NAME}`)), message('S')]);
const PARSE = message('P', cstring(STAMPS_NAME));
/** The entries of Backend.prepared for a statement that exists, and for one that may. */
const [PRESENT, DOUBTFUL] = [
  new Prepared(PARSE, FUNCTION_CALL),
  new Prepared(PARSE, FUNCTION_CALL),
];
const SNAPSHOT = 'select pg_catalog.pg_current_snapshot()';
const SETTINGS = `set local search_path = pg_catalog, pg_temp; set local jit = off; set local lock_timeout = 20;
  set local enable_seqscan = off; set local plan_cache_mode = force_generic_plan; set local statement_timeout = 0`;
export const isLockTimeout = (error: unknown): boolean =>
  error instanceof UpstreamError && error.state === '55P03';
/** How long no session asks again after one has found a catalog locked. */
export const RETRY_LOCKED_MS = 250;

/** @throws like Backend.run() */
export async function readStamps(backend: Backend, names: readonly string[]): Promise<Stamps> {
  const statements = [SNAPSHOT];
  if (names.length > 0) {
    statements.unshift(SETTINGS);
    if (backend.prepared.get(STAMPS_NAME) !== PRESENT) {
      backend.exchange(CLOSE, () => undefined).catch(() => undefined);
      backend.prepared.set(STAMPS_NAME, PRESENT);
      statements.push(`prepare ${STAMPS_NAME}(text) as ${STAMPS}`);
    }
    statements.push(`execute ${STAMPS_NAME}(${packed(names)})`);
    if (names.includes(ANY)) statements.push(stampOfAny(names.indexOf(ANY) + 1));
  }
  const [first, ...rows] = await backend.runPlainly(statements.join('; ')).catch((error) => {
    // PREPARE may have failed, or stored code may have run DEALLOCATE.
    backend.prepared.set(STAMPS_NAME, DOUBTFUL);
    if (isLockTimeout(error)) backend.code.lockedUntil = performance.now() + RETRY_LOCKED_MS;
    throw error;
  });
  const stamps = names.map(() => '');
  for (const [number, stamp] of rows) stamps[Number(number) - 1] = stamp ?? '';
  // A replica does not list the transactions in progress, so one of them might end unnoticed.
  const [oldest, next] = first![0]!.split(':');
  return { stamps, lull: oldest === next ? next! : null };
}
