/**
 * Generates pg_hba.conf and pg_ident.conf of a member. By default everyone needs a password, by
 * SCRAM, and TLS from another machine. The replication account may connect only from the cluster's
 * addresses, and only replicate.
 */
import { isIP } from 'node:net';
import { sealed } from './sealed-file.ts';

export interface HbaInput {
  /** The account that replicas and archivers replicate with. */
  replicationUser: string;
  /** The other accounts that pgorbit's programs connect with. */
  ownUsers: readonly string[];
  /** The rules in the group's manifest. */
  rules: readonly string[];
  /** Whether the members' hosts run routers, which apply the rules to their clients themselves. */
  routers: boolean;
  /**
   * Members copy logical slots from one another, for which the replication user has to reach the
   * database `postgres`.
   */
  logicalSlots: boolean;
  /** IP addresses or host names of the group's members and agents. */
  memberAddresses: readonly string[];
  /**
   * Who may connect beyond the members: `samenet` (every subnet that the server itself has an
   * address in), `all`, or CIDR blocks and host names; none where it is empty.
   */
  clients: readonly string[];
  /** Whether connections to an address that is not a loopback one have to use TLS. */
  tls: boolean;
  /** Whether the members' hosts log in as any user with a certificate (node-certificate.ts). */
  citus?: boolean | undefined;
}

const KEYWORDS = new Set(['all', 'samehost', 'samenet']);

/** A field that is no keyword and holds no character that ends a field. */
const quote = (word: string): string =>
  /^[A-Za-z0-9_][A-Za-z0-9_-]*$/.test(word) &&
  !KEYWORDS.has(word.toLowerCase()) &&
  word !== 'replication'
    ? word
    : `"${word.replaceAll('"', '""')}"`;

/** An IP address with the mask of one host; names and CIDR blocks as they are. */
export function hbaAddress(address: string): string {
  const family = isIP(address);
  if (family === 0) return /^[A-Za-z0-9_.:/-]+$/.test(address) ? address : `"${address}"`;
  return `${address}/${family === 4 ? 32 : 128}`;
}

/**
 * The whole file. PostgreSQL uses the first line that matches the connection type, database, user
 * and address, and refuses the connection if none does (documentation, "The pg_hba.conf File"). The
 * lines for pgorbit's own accounts come first, so that no rule of the manifest can lock them out,
 * and the default comes last. `all` as a database does not match physical replication, but it
 * matches logical replication, with which the replication account could read a whole database.
 */
export function renderHba(input: HbaInput): string {
  const members = [...new Set(input.memberAddresses.map(hbaAddress))].sort();
  const clients = [...new Set(input.clients.map(hbaAddress))].filter(
    (address) => !members.includes(address),
  );
  const replication = quote(input.replicationUser);
  const own = input.ownUsers.map(quote).join(',');
  const loopback = ['127.0.0.1/32', '::1/128'];
  const near = [...loopback, ...members.filter((address) => !loopback.includes(address))];
  const kind = (address: string): string =>
    input.tls && !loopback.includes(address) ? 'hostssl' : 'host';
  const scram = 'scram-sha-256';
  const lines = ['# For pgorbit:'];
  const add = (...fields: string[]): void => void lines.push(fields.join('\t'));
  add('local', 'replication', replication, scram);
  add('local', 'all', replication, 'reject');
  add('local', 'all', own, scram);
  for (const address of near) {
    add(kind(address), 'replication', replication, address, scram);
    if (input.logicalSlots) add(kind(address), 'postgres', replication, address, scram);
    add(kind(address), 'all', own, address, scram);
  }
  add('host', 'all,replication', replication, 'all', 'reject');
  if (input.citus) {
    lines.push('# For the other nodes of Citus:');
    for (const address of near)
      add('hostssl', 'all', 'all', address, 'trust', 'clientcert=verify-ca');
  }
  if (input.rules.length > 0) {
    if (input.routers) {
      lines.push('# For the clients of routers:');
      for (const address of members) add(kind(address), 'all', 'all', address, scram);
    }
    lines.push('# From the manifest:', ...input.rules);
  }
  lines.push('# For all others:');
  add('local', 'all', 'all', scram);
  for (const address of [...near, ...clients]) add(kind(address), 'all', 'all', address, scram);
  return sealed('pg_hba', lines);
}

/** The whole pg_ident.conf. pgorbit needs no mappings of its own. */
export const renderIdent = (mappings: readonly string[]): string => sealed('pg_ident', mappings);
