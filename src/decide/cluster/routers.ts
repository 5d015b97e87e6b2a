/** Chooses the routers that a URI or a command names. Pure. */
import { coordinatorId } from '../../manifest/routers.ts';
import type { GroupStatus, RouterStatus } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';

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

export interface NamedRouter {
  group: string;
  /** Its name for people, and the one under which its agent runs it. */
  label: string;
  id: string;
  router: RouterStatus;
}

/**
 * Finds a coordinator by its name, or a router by `router` or `router@HOST`, each with an optional
 * `GROUP/` before it. Returns null if there is none, or if a member has that name.
 * @throws `usage` if the name is ambiguous
 */
export function findRouter(groups: readonly GroupStatus[], wanted: string): NamedRouter | null {
  const isMeant = (group: string, name: string): boolean =>
    wanted === name || wanted === `${group}/${name}`;
  if (groups.some((group) => group.members.some(({ name }) => isMeant(group.name, name))))
    return null;
  const found = groups
    .flatMap(({ name: group, routers }) =>
      routers.map((router) => ({
        group,
        label: router.name ?? `router@${router.host}`,
        id: router.name === undefined ? group : coordinatorId(group, router.name),
        router,
      })),
    )
    .filter(
      ({ group, label, router }) =>
        isMeant(group, label) || isMeant(group, router.name ?? 'router'),
    );
  if (found.length < 2) return found[0] ?? null;
  throw new PgorbitError('usage', `${JSON.stringify(wanted)} can mean several routers`, {
    hint: `say which: ${found.map(({ group, label }) => `${group}/${label}`).join(' or ')}`,
  });
}
