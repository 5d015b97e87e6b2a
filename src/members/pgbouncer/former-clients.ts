/**
 * Decides when a name that has passed to another role may be used again. PgBouncer checks a password
 * against the verifier that it had when the login began. So the name is locked first, and stays so
 * until all who were connected or logging in under it at that time have gone. Pure.
 */
import { PGBOUNCER } from '../../contract/proxies.ts';
import type { TextRow } from '../../wire/rows.ts';
import { idOf } from './pools.ts';

/** The clients that keep each name locked. Null until PgBouncer has read the lock. */
export type FormerClients = ReadonlyMap<string, readonly string[] | null>;

/**
 * @param before the last result
 * @param reused the names, and whether the running PgBouncer is known to have locked each
 * @param sockets the rows of SHOW SOCKETS, which unlike SHOW CLIENTS has those that are logging in
 */
export function formerClients(
  before: FormerClients,
  reused: readonly { name: string; isLocked: boolean }[],
  sockets: readonly TextRow[],
): FormerClients {
  const after = new Map<string, string[] | null>();
  for (const { name, isLocked } of reused) {
    const known = before.get(name) ?? null;
    const clients = sockets
      // Those of its own database never get a server connection.
      .filter(({ type, user, database }) => type === 'C' && user === name && database !== PGBOUNCER)
      .map(idOf)
      // The new role's attempts to log in must not prolong the lock.
      .filter((id) => known?.includes(id) ?? true);
    if (known === null && !isLocked) after.set(name, null);
    else if (clients.length > 0) after.set(name, clients);
  }
  return after;
}

/** One that is still logging in may also be the new role's, which the lock is about to refuse. */
export function haveLoggedIn(former: FormerClients, sockets: readonly TextRow[]): boolean {
  const ids = new Set([...former.values()].flat());
  return sockets.some((row) => row['state'] !== 'cl_login' && ids.has(idOf(row)));
}
