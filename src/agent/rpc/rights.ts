/**
 * Which callers may make which call. The server checks this table before it reads a request. Every
 * call must have an entry, or the code does not compile, so no call is open by mistake.
 * docs/security.md explains the table.
 */
import type { CallName } from '../../model/api.ts';
import { ADMIN, hostOfServers, isSite } from '../identity/ca.ts';

/**
 * - guest: a caller without a certificate, who may have a token;
 * - site: an agent of the other site;
 * - host: an agent of another host of this cluster;
 * - own-host: a caller with the certificate of the called agent itself, such as a command line on
 *   the same machine;
 * - administrator: the CLI with a certificate from creating the cluster or from `pgorbit login`.
 */
export type CallerKind = 'guest' | 'site' | 'host' | 'own-host' | 'administrator';

/** The name of a caller without a certificate. */
export const GUEST = '';

const everybody: readonly CallerKind[] = ['guest', 'site', 'host', 'own-host', 'administrator'];
const hosts: readonly CallerKind[] = ['host', 'own-host'];
const administrator: readonly CallerKind[] = ['administrator'];
const sites: readonly CallerKind[] = ['site', 'administrator'];

const MAY_CALL: Readonly<Record<CallName, readonly CallerKind[]>> = {
  'GET /v1/ca': everybody,
  'POST /v1/join': everybody,
  'POST /v1/login': everybody,

  'GET /v1/ping': [...hosts, 'administrator'],
  'POST /v1/announce': hosts,
  // Enrolment.certify() gives a host certificates only for itself and its servers.
  'POST /v1/certificate': [...hosts, 'administrator'],

  // On an agent's machine the CLI may have no other certificate than the agent's.
  'GET /v1/here': ['own-host', 'administrator'],
  'POST /v1/detach': ['own-host', 'administrator'],

  'GET /v1/site': sites,
  'POST /v1/site/certificate': sites,
  'POST /v1/site/switchover': sites,
  'POST /v1/site/detach': sites,

  'GET /v1/status': administrator,
  'POST /v1/apply': administrator,
  'POST /v1/lock': administrator,
  'POST /v1/edit': administrator,
  'GET /v1/cluster': administrator,
  'GET /v1/secrets': administrator,
  'POST /v1/password': administrator,
  'POST /v1/operate': administrator,
  'GET /v1/events': administrator,
  'POST /v1/port': administrator,
  'GET /v1/logs': administrator,
  'POST /v1/backup': administrator,
  'GET /v1/backups': administrator,
  'POST /v1/drill': administrator,
  'POST /v1/volume/reclaim': administrator,
  'POST /v1/volume/usage': administrator,
  'POST /v1/shutdown': administrator,
  'GET /v1/hosts': administrator,
  'POST /v1/token': administrator,
  'POST /v1/renew': administrator,
  'GET /v1/trust': administrator,
  'POST /v1/rotate': administrator,
  'POST /v1/site/admit': administrator,
  'POST /v1/site/promote': administrator,
};

/** @param self the host of the called agent */
export function kindOf(caller: string, self: string): CallerKind {
  // PostgreSQL's account can read the key of the host's PostgreSQL servers, so their certificate
  // gives no rights.
  if (caller === GUEST || hostOfServers(caller) !== null) return 'guest';
  if (caller === ADMIN) return 'administrator';
  if (isSite(caller)) return 'site';
  return caller === self ? 'own-host' : 'host';
}

/** Unknown calls are allowed to administrators, who then get the error that the call is unknown. */
export function mayCall(kind: CallerKind, name: string): boolean {
  const allowed = Object.hasOwn(MAY_CALL, name) ? MAY_CALL[name as CallName] : administrator;
  return allowed.includes(kind);
}
