/**
 * Generates pg_hba.conf and pg_ident.conf of a member. By default every connection needs SCRAM
 * authentication, and connections from other machines need TLS. The replication account may connect
 * only from the cluster's addresses, and only for replication.
 */
import { isIP } from 'node:net';
import { UNDO_LOGINS } from '../model/top.ts';
import { ROUTER_SOURCE } from './node-certificate.ts';
import { sealed } from './sealed-file.ts';
import { admitsPlain, coversAddress, parseRule, selectorOf } from './hba-rule.ts';
import type { RoutedRules } from './routed-rules.ts';

export const ROOT_MAP = 'pgorbit_root';

/** Comes before all lines that admit clients. */
export const NO_CLIENTS = 'local\tall\tall\treject\nhost\tall\tall\tall\treject';

export interface HbaInput {
  /** Whether only pgorbit's own accounts may connect. */
  keepsClientsOut?: boolean | undefined;
  /** The role as which only root logs in by the Unix socket, without a password, if ROOT_MAP says so. */
  rootAs?: string | undefined;
  /** The account that replicas and archivers replicate with. */
  replicationUser: string;
  /** The other accounts that pgorbit's programs connect with. */
  ownUsers: readonly string[];
  /** The rules in the group's manifest, unless they are in `routed`. */
  rules: readonly string[];
  /** Whether the cluster's hosts are exempt from `rules`, because their routers apply them. */
  routers: boolean;
  /** Further rules, from which only the routers are exempt. */
  routed?: Pick<RoutedRules, 'hba' | 'byCertificate'> | undefined;
  /**
   * Whether members synchronize logical slots. The replication account must then be able to connect
   * to the database `postgres`.
   */
  logicalSlots: boolean;
  /**
   * The IP addresses of the group's members and agents. With a host name in any line, PostgreSQL
   * would wait for a reverse lookup of each client that comes to that line.
   */
  memberAddresses: readonly string[];
  /**
   * The addresses from which clients may connect, in addition to those of the members: `samenet`
   * (every subnet in which the server has an address), `all`, CIDR blocks or host names.
   */
  clients: readonly string[];
  /** Whether connections from addresses other than loopback must use TLS. */
  tls: boolean;
  /** Whether that also holds for connections that a rule would admit. */
  isTlsStrict?: boolean | undefined;
  /** If present, no other role may connect by default, unless a coordinator does so for it. */
  closed?: { superuser: string; admitsHosts: boolean } | undefined;
  /** Whether the members' hosts log in as any user with a certificate (node-certificate.ts). */
  citus?: boolean | undefined;
  /** Whether the group has a PgBouncer, which shows one certificate for all users. */
  pgbouncer?: boolean;
  /** Whether routers may log in with a certificate. */
  trustsRouters?: boolean;
}

const KEYWORDS = new Set(['all', 'samehost', 'samenet']);

/** Quotes a name if it is a keyword of pg_hba.conf or contains special characters. */
const quote = (word: string): string =>
  /^[A-Za-z0-9_][A-Za-z0-9_-]*$/.test(word) &&
  !KEYWORDS.has(word.toLowerCase()) &&
  word !== 'replication'
    ? word
    : `"${word.replaceAll('"', '""')}"`;

/** Appends the mask of a single host to an IP address. Host names and CIDR blocks get no mask. */
export function hbaAddress(address: string): string {
  const family = isIP(address);
  if (family === 0) return /^[A-Za-z0-9_.:/-]+$/.test(address) ? address : `"${address}"`;
  return `${address}/${family === 4 ? 32 : 128}`;
}

/**
 * All addresses but loopback, for which pg_hba.conf has no negation: those that first differ from
 * 127.0.0.0/8, or from the reserved block ::/16, in each of the bits.
 */
const NOT_LOOPBACK = [
  ...Array.from({ length: 8 }, (_, at) => `${((127 >> (7 - at)) ^ 1) << (7 - at)}.0.0.0/${at + 1}`),
  ...Array.from({ length: 16 }, (_, at) => `${(0x8000 >> at).toString(16)}::/${at + 1}`),
];

/** The lines that have to precede `rules` for these to admit no other machine without TLS. */
export const tlsBefore = (rules: readonly string[]): string[] =>
  rules.some(admitsPlain)
    ? NOT_LOOPBACK.map((address) => `hostnossl\tall,replication\tall\t${address}\treject`)
    : [];

/**
 * Returns the text of pg_hba.conf. PostgreSQL uses the first line that matches the connection type,
 * database, user and address, and refuses the connection if none does (documentation, "The
 * pg_hba.conf File"). The lines for pgorbit's own accounts come first, so that no rule of the
 * manifest can lock them out, and the default comes last. `all` as a database does not match
 * physical replication, but it matches logical replication, with which the replication account
 * could read a whole database.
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
  // During an adoption, one superuser does everything.
  const onlyReplicates = !input.ownUsers.includes(input.replicationUser);
  if (onlyReplicates) add('local', 'all', replication, 'reject');
  if (input.rootAs !== undefined)
    add('local', 'all', quote(input.rootAs), 'peer', `map=${ROOT_MAP}`);
  add('local', 'all', own, scram);
  for (const address of near) {
    add(kind(address), 'replication', replication, address, scram);
    if (input.logicalSlots) add(kind(address), 'postgres', replication, address, scram);
    add(kind(address), 'all', own, address, scram);
  }
  add('host', onlyReplicates ? 'all,replication' : 'replication', replication, 'all', 'reject');
  if (input.keepsClientsOut)
    lines.push('# Until this copy is cut off from other systems:', NO_CLIENTS);
  if (input.replicationUser === UNDO_LOGINS) {
    lines.push('# For the roles of undo, which are members of that account while they log in:');
    for (const address of near) add(kind(address), 'all', `+${UNDO_LOGINS}`, address, scram);
  }
  if (input.trustsRouters === true) {
    lines.push('# For the sessions of routers whose password has changed:');
    add('hostssl', 'all', 'all', hbaAddress(ROUTER_SOURCE), 'cert');
    add('host', 'all,replication', 'all', hbaAddress(ROUTER_SOURCE), 'reject');
  }
  if (input.citus) {
    lines.push('# For the other nodes of Citus:');
    for (const address of near)
      add('hostssl', 'all', 'all', address, 'trust', 'clientcert=verify-ca');
  }
  const guard = tlsBefore([...input.rules, ...(input.routed?.hba ?? [])]);
  if (input.tls && input.isTlsStrict === true && guard.length > 0)
    lines.push('# For require_tls:', ...guard);
  const asRouter = `${scram}\tclientcert=${input.pgbouncer === true ? 'verify-ca' : 'verify-full'}`;
  if (input.rules.length > 0) {
    if (input.routers) {
      lines.push('# For the clients of routers:');
      // These lines also match direct clients. `md5` asks for SCRAM unless a role has only MD5.
      const method = input.rules.some((rule) => /\s(md5|password)(\s|$)/.test(rule))
        ? 'md5'
        : scram;
      for (const address of members) add(kind(address), 'all', 'all', address, method);
    }
    lines.push('# From the manifest:', ...input.rules);
  }
  if (input.routed !== undefined && input.routed.hba.length > 0) {
    const { hba, byCertificate } = input.routed;
    lines.push(
      '# From the manifest, with exceptions for the routers, which apply these rules, too:',
    );
    for (const rule of hba)
      lines.push(...exceptionsTo(rule, near, byCertificate ? asRouter : null), rule);
    if (byCertificate)
      for (const address of near) add('hostssl', 'replication', 'all', address, asRouter);
  }
  lines.push('# For all others:');
  add('local', 'all', 'all', scram);
  const { closed } = input;
  const users = closed === undefined ? 'all' : `${quote(closed.superuser)},${own}`;
  for (const address of [...near, ...clients]) add(kind(address), 'all', users, address, scram);
  if (closed !== undefined) {
    lines.push('# Applications would see only a part of the rows here. For coordinators:');
    if (input.routed?.byCertificate === true) add('hostssl', 'all', 'all', 'all', asRouter);
    if (closed.admitsHosts)
      for (const address of near) add(kind(address), 'all', 'all', address, scram);
  }
  return sealed('pg_hba', lines);
}

/**
 * The lines before a rule that would stop a router. Each matches a part of the rule's connections,
 * and admits no other client than the rule does.
 * @param hosts the cluster's addresses, with their masks
 * @param asRouter the method for a router's certificate; null if the server accepts none
 */
function exceptionsTo(line: string, hosts: readonly string[], asRouter: string | null): string[] {
  const rule = parseRule(line);
  const [type = '', databases, users, ...from] = selectorOf(rule);
  if (type === 'local' || type === 'hostgssenc' || rule.options.length > 0) return [];
  const addresses = hosts.flatMap((host) => {
    const covers = coversAddress(rule, host.split('/')[0]!);
    return covers === null ? from.join('\t') : covers ? host : [];
  });
  const lines = (kind: string, method: string): string[] =>
    [...new Set(addresses)].map((address) => [kind, databases, users, address, method].join('\t'));
  // A router never has the password itself. `md5` asks for SCRAM unless a role has only MD5.
  if (rule.method === 'password') return lines(type, 'md5');
  return rule.method === 'reject' && asRouter !== null && type !== 'hostnossl'
    ? lines('hostssl', asRouter)
    : [];
}

/** Returns the text of pg_ident.conf. pgorbit needs no mappings of its own. */
export const renderIdent = (mappings: readonly string[]): string => sealed('pg_ident', mappings);
