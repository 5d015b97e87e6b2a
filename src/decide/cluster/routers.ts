/** Chooses the routers that a URI names. Pure. */
import type { RouterStatus } from '../../model/api.ts';

/**
 * The `connect_timeout` of a URI with several hosts, in seconds. libpq applies it to each host.
 * Without it, a client waits for a frozen host instead of trying the next one.
 */
export const CONNECT_TIMEOUT = '5';

/** Routers that accept clients come first, and among them those of the hosts `here`. */
export function byPreference<R extends Partial<Pick<RouterStatus, 'host' | 'pid' | 'error'>>>(
  routers: readonly R[],
  here: readonly string[] = [],
): R[] {
  const rank = ({ host = '', pid, error }: R): number =>
    (pid === null ? 4 : error == null ? 0 : 2) + (here.includes(host) ? 0 : 1);
  return routers.toSorted((a, b) => rank(a) - rank(b));
}
