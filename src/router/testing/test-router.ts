/** A router in front of real servers, and its clients. */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { Client, type ClientConfig } from 'pg';
import { int32 } from '../../wire/buffer.ts';
import { cancelRequest } from '../../wire/frontend.ts';
import { CancelKeys } from '../../wire/cancel.ts';
import { AccessRules } from '../login/access.ts';
import type { Administered } from '../admin.ts';
import type { Table } from '../admin-tables.ts';
import { Listener, type ListenerOptions } from '../listener.ts';
import { ClientLimits } from '../login/client-limits.ts';
import { Logins, type LoginsOptions } from '../login/logins.ts';
import { Servers, type ServersOptions, type Topology } from '../servers/servers.ts';
import { RouterSessions, type RouterSessionsOptions } from '../session/sessions.ts';
import { connectAsPostgres } from './test-server.ts';

export type TestRouterOptions = Partial<
  ServersOptions &
    ListenerOptions &
    RouterSessionsOptions &
    Omit<LoginsOptions, 'servers'> & { hba: string[] }
>;

/** The database `pgorbit` of a worker without a supervisor. */
export const administeredIn = (servers: Servers, listener: () => Listener): Administered => ({
  tables: { CLIENTS: async () => listener().clients(), SERVERS: async () => servers.table() },
  pause: () => servers.pause(),
  resume: async () => servers.resume(),
  reload: async () => undefined,
  signal: async () => false,
});

export class TestRouter {
  readonly servers: Servers;
  port = 0;
  readonly #limits: ServersOptions;
  readonly #listener: Listener;
  readonly #server = createServer((socket) => this.#listener.accept(socket));
  readonly #clients: Client[] = [];

  private constructor(topology: Topology, options: TestRouterOptions) {
    this.#limits = {
      connections: 10,
      waitMs: 20_000,
      maxLagMs: 10_000,
      probe: connectAsPostgres,
      ...options,
    };
    this.servers = new Servers(this.#limits);
    this.servers.use(topology);
    const cancelKeys = new CancelKeys();
    this.#listener = new Listener({
      endpoint: 'write',
      sessions: new RouterSessions({
        servers: this.servers,
        endpoint: 'write',
        consistency: 'session',
        isSplitGlobal: options.consistency === undefined,
        cancelOwn: (own) => cancelKeys.cancelOwn(own),
        ...options,
      }),
      logins: new Logins({
        ...options,
        servers: this.servers,
        access: new AccessRules(options.hba ?? [], this.servers),
      }),
      cancelKeys,
      seats: { enter: async () => true, leave: () => undefined },
      limits: new ClientLimits({
        enter: () => Promise.reject(new Error()),
        leave: () => undefined,
      }),
      workers: cancelKeys,
      administered: administeredIn(this.servers, () => this.#listener),
      ...options,
    });
  }

  static async start(topology: Topology, options: TestRouterOptions = {}): Promise<TestRouter> {
    const router = new TestRouter(topology, options);
    await once(router.#server.listen(0, '127.0.0.1', 4096), 'listening');
    router.port = (router.#server.address() as AddressInfo).port;
    return router;
  }

  /** Runs requests that are to find no server, with a wait that would be too short for others. */
  async impatiently(work: () => Promise<void>): Promise<void> {
    const { waitMs } = this.#limits;
    this.#limits.waitMs = 200;
    await work().finally(() => (this.#limits.waitMs = waitMs));
  }

  /** The clients that have logged in. */
  get clients(): Table {
    return this.#listener.clients();
  }

  async connect(options: ClientConfig = {}): Promise<Client> {
    const client = new Client({
      host: '127.0.0.1',
      port: this.port,
      user: 'ann',
      password: "ann's",
      database: 'postgres',
      ...options,
    });
    client.on('error', () => undefined);
    this.#clients.push(client);
    await client.connect();
    return client;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.end().catch(() => undefined)));
    this.#server.close();
    await this.#listener.close();
    await this.servers.close();
  }
}

/** The first column of the first row. */
export async function value(client: Client, sql: string, params?: unknown[]): Promise<unknown> {
  const { rows } = await client.query<unknown[]>({
    text: sql,
    rowMode: 'array',
    ...(params === undefined ? {} : { values: params }),
  });
  return rows[0]?.[0];
}

/** The SQLSTATE of a statement that fails. */
export async function failure(work: Promise<unknown>): Promise<string | undefined> {
  try {
    await work;
    return undefined;
  } catch (error) {
    return (error as { code?: string }).code ?? String(error);
  }
}

/** Sends a cancel request for the client's statement, and waits until it has been carried out. */
export async function cancel(client: Client): Promise<void> {
  const { processID, secretKey } = client as unknown as { processID: number; secretKey: number };
  const socket = connect(client.port, client.host).resume();
  socket.write(cancelRequest(Buffer.concat([int32(processID), int32(secretKey)])));
  await once(socket, 'close');
}
