/**
 * Decides by the manifest's rules for pg_hba.conf whether a client may try to log in. PostgreSQL
 * can't do it, because it sees the router's address in place of the client's. The rules are matched
 * as in check_hba() in PostgreSQL's src/backend/libpq/hba.c.
 */
import { lookup, lookupService } from 'node:dns/promises';
import { isIP, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import type { Token } from '../../engine/access-rules.ts';
import {
  ALL_BITS,
  bitsOf,
  coversAddress,
  isIn,
  keywordOf,
  parseRule,
  type Rule,
} from '../../engine/hba-rule.ts';
import { isUndoRole } from '../../model/top.ts';
import { ClientError } from '../../wire/server.ts';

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
    // PostgreSQL listens for each family separately, and so never sees a mapped address.
    const address = (socket.remoteAddress ?? '').replace(/^::ffff:(?=[\d.]+$)/, '');
    const database = given.get('database') || user;
    if ([user, database].some((name) => Buffer.byteLength(name) > NAME_BYTES))
      throw new ClientError('42622', `a user or database name is longer than ${NAME_BYTES} bytes`);
    if (isUndoRole(user))
      throw new ClientError('28000', `role "${user}" is only for pgorbit's own sessions`);
    await rules?.admit({ user, database, address, isEncrypted, replicates });
  };

/** PostgreSQL truncates longer names. */
const NAME_BYTES = 63;

/** What only a server can decide. */
export interface Catalog {
  /** Whether the user has the role, directly or not. */
  isMember(user: string, role: string): Promise<boolean>;
  /** Whether a word of a rule that begins with a slash matches the name. */
  matches(word: string, name: string): Promise<boolean>;
}

/** The router asks for a password by SCRAM where a rule has one of these methods. */
const PASSWORDS = new Set(['scram-sha-256', 'md5', 'password', 'trust']);

export class AccessRules {
  readonly #rules: Rule[];
  readonly #catalog: Catalog;

  /** @param rules rules that checkHbaRule() has accepted */
  constructor(rules: readonly string[], catalog: Catalog) {
    this.#rules = rules.map(parseRule).filter(({ type }) => type !== 'local');
    this.#catalog = catalog;
  }

  /**
   * If no rule matches, the router lets the client log in with its password. Physical replication
   * needs a rule, as on the servers.
   * @throws ClientError
   */
  async admit(client: Stranger): Promise<void> {
    const { address, user, database, isEncrypted } = client;
    const who = `host "${address}", user "${user}", database "${database}", ${isEncrypted ? 'SSL encryption' : 'no encryption'}`;
    const rule = await this.ruleFor(client);
    if (rule !== undefined) {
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

  /** The first rule that matches. */
  async ruleFor(client: Stranger): Promise<Rule | undefined> {
    for (const rule of this.#rules) if (await this.#applies(rule, client)) return rule;
    return undefined;
  }

  async #applies(rule: Rule, client: Stranger): Promise<boolean> {
    const { type, databases, users } = rule;
    const { isEncrypted, user, database, replicates } = client;
    if (type === 'hostgssenc' || type === (isEncrypted ? 'hostnossl' : 'hostssl')) return false;
    const catalog = this.#catalog;
    const isCalled = async (token: Token, name: string): Promise<boolean> =>
      token.text.startsWith('/')
        ? catalog.matches(token.text, name)
        : keywordOf(token) === 'all' || token.text === name;
    const isFor = async (token: Token): Promise<boolean> => {
      const keyword = keywordOf(token);
      if (replicates || keyword === 'replication') return replicates && keyword === 'replication';
      if (keyword === 'samerole' || keyword === 'samegroup')
        return catalog.isMember(user, database);
      return keyword === 'sameuser' ? user === database : isCalled(token, database);
    };
    const isOf = (token: Token): Promise<boolean> =>
      keywordOf(token).startsWith('+')
        ? catalog.isMember(user, token.text.slice(1))
        : isCalled(token, user);
    return (
      (await some(databases, isFor)) && (await some(users, isOf)) && isAt(rule, client.address)
    );
  }
}

async function isAt(rule: Rule, address: string): Promise<boolean> {
  const covers = coversAddress(rule, address);
  if (covers !== null) return covers;
  const wanted = rule.address;
  const keyword = keywordOf(wanted);
  if (keyword === 'samehost' || keyword === 'samenet')
    return Object.values(networkInterfaces())
      .flatMap((all) => all ?? [])
      .some((own) =>
        isIn(address, own.address, keyword === 'samenet' ? bitsOf(own.netmask) : ALL_BITS),
      );
  const { hostname } = await lookupService(address, 0).catch(() => ({ hostname: address }));
  const [name, found] = [wanted.text.toLowerCase(), hostname.toLowerCase()];
  if (isIP(found) !== 0 || !(name.startsWith('.') ? found.endsWith(name) : found === name))
    return false;
  // The owner of an IP address can give it any host name in the reverse DNS.
  const addresses = await lookup(found, { all: true }).catch(() => []);
  return addresses.some((one) => isIn(address, one.address, ALL_BITS));
}

async function some<T>(all: readonly T[], test: (one: T) => Promise<boolean>): Promise<boolean> {
  for (const one of all) if (await test(one)) return true;
  return false;
}
