/** The clients of the routers and coordinators: `GET /api/clients`. */
import type { RouterStatus } from '../../model/api.ts';
import type { RouterEndpoint } from '../../model/spec.ts';

export interface Clients {
  /** `clients` is empty if the router has not answered. */
  routers: {
    group: string;
    /** Of a coordinator. */
    name?: string | undefined;
    host: string;
    clients: Partial<Record<RouterEndpoint, number | undefined>>;
  }[];
}

/** The sum over these routers of the group, or coordinators; null unless all are known. */
export function clientsAt(
  all: Clients | null,
  group: string,
  routers: readonly RouterStatus[],
  endpoint: RouterEndpoint,
): number | null {
  let sum = 0;
  for (const { name, host } of routers) {
    const clients = all?.routers.find(
      (one) =>
        one.host === host && one.name === name && (name !== undefined || one.group === group),
    )?.clients[endpoint];
    if (clients === undefined) return null;
    sum += clients;
  }
  return sum;
}
