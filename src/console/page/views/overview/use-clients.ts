import type { Live } from '../../../../model/live.ts';
import type { Clients } from '../../../api/clients.ts';
import { useFetched } from '../../common/use-fetched.ts';
import { now } from '../../state.ts';

const EVERY_MS = 3_000;

/** The routers' clients; null if they are not known, or were counted too long ago. */
export function useClients({ status }: Live): Clients | null {
  const hasRouters = status.groups.some(({ routers }) => routers.length > 0);
  const { data, at } = useFetched<Clients>(hasRouters ? '/api/clients' : null, {}, EVERY_MS);
  return now.value - (at ?? -Infinity) < 2 * EVERY_MS ? data : null;
}
