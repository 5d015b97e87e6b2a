/** The console's sessions, and the way to another host. */
import type { ConsoleRole } from '../../model/console.ts';

/** Each `POST` with a session's cookie carries `Session.forgeryToken` in this header. */
export const FORGERY_HEADER = 'x-pgorbit-token';

/** The answer of `GET /api/session`. */
export interface Session {
  cluster: string;
  /** The control host that serves the page. */
  host: string;
  /** The release of pgorbit on that host. */
  release: string;
  role: ConsoleRole;
  /** In ISO 8601 format. */
  expires: string;
  /** Null for a caller with a token. */
  forgeryToken: string | null;
}

/** Continues a login on another control host. It works once, and ends with the login. */
export interface Ticket {
  host: string;
  /** `&view=` with the page's fragment may be appended. */
  url: string;
  /** That host answers this address with `proof`, which no other server can. */
  probe: string;
  proof: string;
}

/** The answer of `POST /api/tickets`, for the hosts that have answered. */
export interface Tickets {
  tickets: Ticket[];
}
