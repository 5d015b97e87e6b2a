/**
 * Decides by the manifest's rules for pg_hba.conf whether a client may try to log in. PostgreSQL
 * can't do it, because it sees the router's address in place of the client's. The rules are matched
 * as in check_hba() in PostgreSQL's src/backend/libpq/hba.c.
 */
import { lookup, reverse } from 'node:dns/promises';
import { BlockList, isIP, isIPv4, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { fieldsOfRule } from '../engine/access-rules.ts';
import { ClientError } from '../wire/server.ts';

export interface Stranger {
  user: string;
  database: string;
  address: string;
  isEncrypted: boolean;
  /** Physical replication, which belongs to no database. */
  replicates: boolean;
}

/**
 * Returns the function with which ServerConnection.handshake() checks a client's startup
 * parameters. It must interpret them as the server does (ProcessStartupPacket()), or a client could
 * bypass a rule by spelling a parameter differently.
 * @param rules undefined to admit every client
 */
export const admission =
  (rules: AccessRules | undefined, socket: Pick<Socket, 'remoteAddress'>) =>
  async (given: ReadonlyMap<string, string>, isEncrypted: boolean): Promise<void> => {
    const user = given.get('user') ?? '';
    const replicates = /^(?:t|tr|tru|true|y|ye|yes|on|1)$/i.test(given.get('replication') ?? '');
    const { remoteAddress: address = '' } = socket;
    const database = given.get('database') || user;
    if ([user, database].some((name) => Buffer.byteLength(name) > NAME_BYTES))
      throw new ClientError('42622', `a user or database name is longer than ${NAME_BYTES} bytes`);
    await rules?.admit({ user, database, address, isEncrypted, replicates });
  };

/** PostgreSQL truncates longer names. */
const NAME_BYTES = 63;

interface Rule {
  type: string;
  databases: string[];
  users: string[];
  /** An address with its mask, a keyword or a host name. */
  address: string;
  method: string;
  options: string[];
}

/** The router asks for a password by SCRAM where a rule has one of these methods. */
const PASSWORDS = new Set(['scram-sha-256', 'md5', 'password', 'trust']);

export class AccessRules {
  readonly #rules: Rule[];
  readonly #isMember: (user: string, role: string) => Promise<boolean>;

  /** @param rules rules that checkHbaRule() has accepted */
  constructor(
    rules: readonly string[],
    isMember: (user: string, role: string) => Promise<boolean>,
  ) {
    this.#rules = rules.map(parse).filter(({ type }) => type !== 'local');
    this.#isMember = isMember;
  }

  /**
   * If no rule matches, the router lets the client log in with its password. Physical replication
   * needs a rule, as on the servers.
   * @throws ClientError
   */
  async admit(client: Stranger): Promise<void> {
    const { address, user, database, isEncrypted } = client;
    const who = `host "${address}", user "${user}", database "${database}", ${isEncrypted ? 'SSL encryption' : 'no encryption'}`;
    for (const rule of this.#rules) {
      if (!(await this.#applies(rule, client))) continue;
      const { method, options } = rule;
      if (PASSWORDS.has(method) && options.length === 0) return;
      throw method === 'reject'
        ? new ClientError('28000', `pg_hba.conf rejects connection for ${who}`)
        : new ClientError('28000', `the router can't authenticate ${who}`, {
            detail: `The rule in pg_hba.conf requires "${[method, ...options].join(' ')}".`,
            hint: 'Connect to the server directly.',
          });
    }
    if (client.replicates)
      throw new ClientError('28000', `no pg_hba.conf entry for replication connection from ${who}`);
  }

  async #applies(rule: Rule, client: Stranger): Promise<boolean> {
    const { type, databases, users, address } = rule;
    const { isEncrypted, user, database, replicates } = client;
    if (type === 'hostgssenc' || type === (isEncrypted ? 'hostnossl' : 'hostssl')) return false;
    const isFor = async (wanted: string): Promise<boolean> => {
      if (replicates) return wanted === 'replication';
      if (wanted === 'samerole' || wanted === 'samegroup') return this.#isMember(user, database);
      return (wanted === 'sameuser' && user === database) || isCalled(wanted, database);
    };
    const isOf = async (wanted: string): Promise<boolean> =>
      wanted.startsWith('+') ? this.#isMember(user, wanted.slice(1)) : isCalled(wanted, user);
    return (
      (await some(databases, isFor)) && (await some(users, isOf)) && isAt(address, client.address)
    );
  }
}

function parse(line: string): Rule {
  const fields = fieldsOfRule(line);
  if ('message' in fields) throw new Error(fields.message);
  const [[type = ''] = [], databases = [], users = [], ...rest] = fields;
  const [first = ''] = type === 'local' ? [] : rest.shift()!;
  const address = isIP(first) === 0 ? first : `${first}/${bitsOf(rest.shift()![0]!)}`;
  const [[method = ''] = [], ...options] = rest;
  return { type, databases, users, address, method, options: options.flat() };
}

/** The length of the prefix that a mask such as 255.255.0.0 stands for. */
const bitsOf = (mask: string): number =>
  (isIPv4(mask)
    ? mask.split('.').map((part) => Number(part).toString(2))
    : mask.split(':').map((part) => (parseInt(part, 16) || 0).toString(2))
  )
    .join('')
    .replaceAll('0', '').length;

async function isAt(wanted: string, address: string): Promise<boolean> {
  if (wanted === 'all') return true;
  if (wanted === 'samehost' || wanted === 'samenet')
    return Object.values(networkInterfaces())
      .flatMap((all) => all ?? [])
      .some(({ address: own, cidr }) =>
        isIn(
          wanted === 'samenet' && cidr !== null ? cidr : `${own}/${own.includes(':') ? 128 : 32}`,
          address,
        ),
      );
  if (wanted.includes('/')) return isIn(wanted, address);
  const name = wanted.toLowerCase();
  return some(await reverse(address).catch(() => []), async (found) => {
    const isName = name.startsWith('.')
      ? found.toLowerCase().endsWith(name)
      : found.toLowerCase() === name;
    // The owner of an IP address can give it any host name in the reverse DNS.
    return isName && (await lookup(found, { all: true })).some((one) => one.address === address);
  });
}

function isIn(block: string, address: string): boolean {
  const [net = '', bits] = block.split('/');
  const list = new BlockList();
  list.addSubnet(net, Number(bits), isIPv4(net) ? 'ipv4' : 'ipv6');
  return list.check(address, isIPv4(address) ? 'ipv4' : 'ipv6');
}

/** `wanted` is a name, `all`, or from PostgreSQL 16 on a regular expression after a slash. */
const isCalled = (wanted: string, name: string): boolean =>
  wanted === 'all' ||
  wanted === name ||
  (wanted.startsWith('/') && new RegExp(wanted.slice(1), 'u').test(name));

async function some<T>(all: readonly T[], test: (one: T) => Promise<boolean>): Promise<boolean> {
  for (const one of all) if (await test(one)) return true;
  return false;
}
