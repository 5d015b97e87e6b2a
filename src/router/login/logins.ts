/**
 * Judges each new client as PostgreSQL would now. The password and the role are read anew for every
 * login. All else is left to the servers: sessions share connections only within a generation, which
 * ends when anything changes that a server looks up for that login.
 */
import { SETTINGS_MEGABYTES } from '../../model/role-settings.ts';
import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';
import type { SecureContextOptions } from 'node:tls';
import type { CancelKeys } from '../../wire/cancel.ts';
import { mockVerifier, parseVerifier, type ScramVerifier } from '../../wire/scram.ts';
import { ClientError, type ServerAuth, type ServerConnection } from '../../wire/server.ts';
import { CHECK_APPLICATION } from '../admin.ts';
import { admission, type AccessRules } from './access.ts';
import { ClientLogin, portableName, queryOf, type Generation, type LoginOptions } from './login.ts';
import type { FactsQuery, LoginFacts } from './login-facts.ts';

export interface LoginsOptions extends LoginOptions {
  /** Decides who may try to log in; by default everybody. */
  access?: AccessRules | undefined;
  /** Offers TLS to clients. */
  tls?: SecureContextOptions | undefined;
  /** For other routers, if `tls` is the user's own certificate. */
  clusterTls?: SecureContextOptions | undefined;
  /** Refuses clients without TLS. */
  requireTls?: boolean | undefined;
}

/** What differs between the ports of a router. */
export interface Entrance {
  /** Refuses a client before it authenticates. @throws ClientError */
  admit(parameters: ReadonlyMap<string, string>): Promise<void>;
  cancelKeys: Pick<CancelKeys, 'cancel'>;
  /** Further settings for the sessions on the servers. */
  settings?: Record<string, string>;
  http?: ServerAuth['http'];
}

/** How many generations, and facts of users, are kept. */
const KEPT = 1_000;

export class Logins {
  readonly #options: LoginsOptions;
  /** Seeds the mock verifiers of users who do not exist. */
  readonly #secret = randomBytes(32);
  /** The last facts of each user who has a password. */
  readonly #known = new Map<string, LoginFacts>();
  /** The newest generation for each user, database and set of other startup parameters. */
  readonly #generations = new Map<string, Generation>();
  #lastNumber = 0;
  /** The verifier of the last login. */
  #parsed: { text: string; verifier: ScramVerifier } | null = null;

  constructor(options: LoginsOptions) {
    this.#options = options;
  }

  /** New clients are offered these certificates. */
  useTls(certificates: Pick<LoginsOptions, 'tls' | 'clusterTls'>): void {
    Object.assign(this.#options, certificates);
  }

  /**
   * Performs the handshake. Returns null if the client has left, or wanted no session.
   * @throws ClientError, and the errors of the servers
   */
  async accept(
    client: ServerConnection,
    socket: Socket,
    { admit, cancelKeys, settings, http }: Entrance,
  ): Promise<ClientLogin | null> {
    const { access, tls, clusterTls, requireTls = false, tunnels, ways, servers } = this.#options;
    let found!: { facts: LoginFacts; isCurrent: boolean };
    let query!: FactsQuery;
    const parameters = await client.handshake({
      tls,
      clusterTls,
      requireTls,
      cancelKeys,
      http,
      tunnel: async (...given) => {
        if ((await ways?.serve(...given)) !== true)
          await tunnels?.serve(...given, (one) => servers.addressOf(one));
      },
      admit: async (given, isEncrypted) => {
        query = queryOf(given);
        await admit(given);
        await admission(access, socket)(given, isEncrypted);
      },
      users: {
        get: async () => {
          found = await this.#read(query, client);
          return this.#verifierOf(query.user, found.facts);
        },
      },
    });
    if (parameters === null) return null;
    const { facts, isCurrent } = found;
    if (!facts.canLogIn)
      throw new ClientError('28000', `role "${query.user}" is not permitted to log in`);
    if (facts.isOversized)
      throw new ClientError(
        '54000',
        `the settings of the role or database exceed ${SETTINGS_MEGABYTES} MB: connect to a member directly, and reset them with ALTER ROLE or ALTER DATABASE`,
      );
    // A pool takes the server's refusal for a sign that it has to share its other connections.
    // The agent's check opens a connection of its own, and the server's refusal is no fault of the router.
    const isCheck = parameters.get('application_name') === CHECK_APPLICATION && facts.monitors;
    if (isCurrent && facts.isBarred && !facts.isSuperuser && !isCheck)
      throw new ClientError(
        '53300',
        'too many connections: the limit of the role or database is 0',
      );
    const startup = Object.fromEntries(
      [...parameters].filter(([name]) => !name.startsWith('_pq_.')),
    );
    Object.assign(startup, { database: query.database }, settings);
    const kind = {
      ...startup,
      application_name: portableName(startup) === undefined && startup['application_name'],
    };
    const generation = this.#generationOf(JSON.stringify(kind), facts, isCurrent);
    return new ClientLogin(this.#options, startup, client.keys!, generation);
  }

  /** While no server answers, clients with the last known password may wait for one. */
  async #read(
    query: FactsQuery,
    client: ServerConnection,
  ): Promise<{ facts: LoginFacts; isCurrent: boolean }> {
    const { user } = query;
    try {
      const facts = await this.#options.servers.facts(query, () => {
        client.restartTimeout();
        return !client.closed && !this.#known.has(user);
      });
      // Unknown users are not kept, because unauthenticated clients can send any number of names.
      if (facts.verifier === null) this.#known.delete(user);
      else remember(this.#known, user, facts);
      return { facts, isCurrent: true };
    } catch (error) {
      const facts = this.#known.get(user);
      if (facts === undefined) throw error;
      return { facts, isCurrent: false };
    }
  }

  #verifierOf(user: string, { verifier }: LoginFacts): ScramVerifier {
    if (verifier === null) return mockVerifier(user, this.#secret);
    if (verifier.startsWith('SCRAM-SHA-256$')) {
      if (this.#parsed?.text !== verifier)
        this.#parsed = { text: verifier, verifier: parseVerifier(verifier) };
      return this.#parsed.verifier;
    }
    throw new ClientError('28P01', `the router can't check the MD5 password of user "${user}"`, {
      hint: "Set the password again, with password_encryption = 'scram-sha-256'.",
    });
  }

  /** A login with facts that may be outdated shares no connection, so that a server judges it. */
  #generationOf(kind: string, facts: LoginFacts, isCurrent: boolean): Generation {
    const newest = this.#generations.get(kind);
    if (isCurrent && newest?.isOver === false && newest.facts.print === facts.print) return newest;
    const key = `${(this.#lastNumber += 1)}`;
    const generation = { key, facts, isCurrent, isOver: false, initial: null };
    if (!isCurrent) return generation;
    if (newest !== undefined) newest.isOver = true;
    remember(this.#generations, kind, generation);
    return generation;
  }
}

function remember<T>(map: Map<string, T>, key: string, value: T): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > KEPT) map.delete(map.keys().next().value!);
}
