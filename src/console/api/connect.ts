/** The answers of the routes for connecting applications. */
import type { Destination } from '../../model/connection.ts';
import type { RouterEndpoint } from '../../model/spec.ts';

/** The name under which the examples expect the authority's certificate. */
export const CA_FILE = 'ca.crt';

/** `GET /api/connect`. It has no secret. */
export interface Ways {
  /** For a datanode, this is its gtm. */
  group: string;
  /** The authorities, as PEM. */
  ca: string;
  /** The roles of the manifest, each with the databases that it is given there. */
  roles: { name: string; databases: string[] }[];
  endpoints: (Destination & { name: RouterEndpoint | 'pgbouncer' })[];
}

/** `POST /api/connect/password`, for operators. */
export interface RolePassword {
  password: string;
}
