/** The agent's connections to a member's server, and to other members on its behalf. */
import { foreignTarget } from '../../engine/foreign/server.ts';
import type { Endpoint } from '../../model/record.ts';
import type { Account } from '../../model/spec.ts';
import { errnoOf } from '../../system/errors.ts';
import type { PostgresClient } from './client.ts';
import { sourceAt } from './source.ts';
import { LateLogins } from '../../wire/late-logins.ts';
import { LOGIN_TRIGGERS } from '../../wire/own-settings.ts';
import type { MemberFolder } from './folder.ts';
import type { Basics } from '../base.ts';
import type { SqlTarget } from '../../engine/sql.ts';
import { READING } from './top/sessions.ts';
import { remoteTlsTo } from '../orders.ts';

/** SQLSTATE invalid_password ("PostgreSQL Error Codes"). */
const WRONG_PASSWORD = '28P01';

type Parts = Basics & { folder: MemberFolder };

export class Connections {
  /** How many statements the agent has sent to this member. */
  statements = 0;
  readonly #member: Parts;
  #own: { client: PostgresClient; target: string } | null = null;
  /** The port of the running server, which is part of the name of its Unix socket. */
  #listening: number | null = null;
  /**
   * Which password the server accepts from the agent. 0 is the current one, n is entry n
   * - 1 of `secrets.former`.
   */
  #passwordsBack = 0;
  /** Whether the agent connects to the server's address, because its Unix socket is missing. */
  #byAddress = false;
  /** Those to the running server. */
  #lateLogins = new LateLogins();

  constructor(member: Parts) {
    this.#member = member;
  }

  /**
   * The agent's own connection to this member. It uses the Unix socket, whose folder no other user
   * can write to. Otherwise another process could take the port of a stopped member and receive the
   * agent's login. Connecting by Unix socket also takes half as long.
   */
  own(): PostgresClient {
    const { agent, adoption } = this.#member.environment.secrets;
    // An adoption keeps no former passwords, so a new one is not found by trying.
    const user = `${agent.user} ${adoption?.server.password}`;
    const target = `${this.#port} ${this.#passwordsBack} ${this.#byAddress} ${user} ${this.#ownMajor >= LOGIN_TRIGGERS}`;
    if (this.#own?.target !== target) {
      void this.#own?.client.close();
      this.#own = { client: this.toSelf(), target };
    }
    return this.#own.client;
  }

  /**
   * Opens another connection to this member. The caller closes it.
   * @param account the agent's account if it is omitted
   */
  toSelf(
    database = 'postgres',
    account = this.#agent,
    more: Partial<SqlTarget> = {},
  ): PostgresClient {
    const socket = this.#socket;
    const { address } = this.#byAddress ? this.#member.orders.record : socket;
    return this.#connect({ ...socket, address }, database, account, false, more);
  }

  /** Like toSelf(), for a look at a server that may be overloaded. */
  forReading(database?: string): PostgresClient {
    return this.toSelf(database, this.#agent, { settings: READING, connectTimeoutMs: 8_000 });
  }

  /** Opens a connection to this member like an ordinary client, without the agent's settings. */
  asClient(database = 'postgres'): PostgresClient {
    const { monitor, agent, adoption } = this.#member.environment.secrets;
    return this.#connect(this.#socket, database, adoption === undefined ? monitor : agent, true);
  }

  /** Opens a connection to any member. The caller closes it. */
  to(endpoint: Endpoint, database = 'postgres', more: Partial<SqlTarget> = {}): PostgresClient {
    return this.#connect(endpoint, database, this.#member.environment.secrets.agent, false, more);
  }

  /**
   * Called when a server has been started or adopted.
   * @param port null if it is not known
   */
  serverListensOn(port: number | null): void {
    this.#listening = port;
    this.#byAddress = false;
    this.#lateLogins = new LateLogins();
  }

  /** Changes the way of connecting, if another way may avoid this error. */
  adaptTo(error: unknown): void {
    // If passwords were changed while this server was down, or if the server has not replayed the
    // change yet, it still accepts a former password.
    if (errnoOf(error) === WRONG_PASSWORD) {
      const { former = [] } = this.#member.environment.secrets;
      this.#passwordsBack = (this.#passwordsBack + 1) % (former.length + 1);
    }
    // Somebody may have removed the socket, for example by cleaning up temporary folders.
    if (errnoOf(error) === 'ENOENT') this.#byAddress = !this.#byAddress;
  }

  /** Closes the agent's own connection. */
  async close(): Promise<void> {
    const own = this.#own;
    this.#own = null;
    await own?.client.close();
  }

  get #agent(): Account {
    const { agent, former } = this.#member.environment.secrets;
    return { ...agent, password: former?.[this.#passwordsBack - 1]?.agent ?? agent.password };
  }

  /** This member's Unix socket as an endpoint. The address is the socket's folder. */
  get #socket(): Endpoint {
    const { member, socketDir } = this.#member.place;
    return { member, address: socketDir, port: this.#port };
  }

  /**
   * After a major upgrade, the member's server is older than its orders until it has been stopped.
   * The formats of pg_control are named after the version that has introduced them, and 16 has
   * that of 13.
   */
  get #ownMajor(): number {
    const { folder, orders } = this.#member;
    const control = folder.lastLook?.control;
    return control !== undefined && 'pgControlVersion' in control
      ? Math.floor(control.pgControlVersion / 100)
      : orders.engine.major;
  }

  get #port(): number {
    return this.#listening ?? this.#member.orders.record.port;
  }

  #connect(
    endpoint: Endpoint,
    database: string,
    account: Account,
    plain: boolean,
    more: Partial<SqlTarget> = {},
  ): PostgresClient {
    const { environment, orders, place } = this.#member;
    const source = sourceAt(environment.secrets, endpoint);
    const isOwn = endpoint.member === place.member && endpoint.site === undefined;
    const major = isOwn ? this.#ownMajor : orders.engine.major;
    const isSuperuser = !plain || environment.secrets.adoption !== undefined;
    return environment.machine.connect({
      host: endpoint.address,
      port: endpoint.port,
      ...account,
      ...(source && foreignTarget(source)),
      // A source may lack this database. The first primary creates it.
      database:
        (database === 'postgres' && environment.secrets.adoption?.server.database) || database,
      major: isSuperuser ? major : undefined,
      remoteTls: source ? undefined : remoteTlsTo(orders, endpoint),
      plain,
      // See admitsRoot(). A server keeps that rule until the agent has logged in to reload it.
      ...(orders.ceph &&
        orders.term <= 1 &&
        endpoint.address === place.socketDir && { anyMethod: true }),
      ...(isOwn && { onQuery: () => void (this.statements += 1), lateLogins: this.#lateLogins }),
      ...more,
    });
  }
}
