/** Starts the router's program as an agent does, in front of standalone servers. */
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { RouterConfig } from '../../../contract/router.ts';
import { ROUTER } from '../../../manifest/defaults.ts';
import type { Endpoint } from '../../../router/session/backends.ts';
import { postgresAccount } from '../../../system/account.ts';
import type { Companion } from '../../../system/companion.ts';
import { TopologyFeed } from '../../../topology/feed.ts';
import type { Topology } from '../../../topology/topology.ts';
import { freePort, type TestPostgres } from '../../../wal/testing/postgres.ts';
import { FOR_ROUTERS, quickPassword } from '../../../router/testing/test-server.ts';
import { reloadRouter, startRouter, stopRouter, type RouterPlace } from '../process.ts';

export const ACCOUNT = { user: 'tester', password: 'tester' };

export const uriAt = (port: number, database = 'postgres'): string =>
  `postgresql://${ACCOUNT.user}:${ACCOUNT.password}@127.0.0.1:${port}/${database}`;

/** Creates the superuser ACCOUNT, and the function with which a router checks passwords. */
export async function prepareForRouter(server: TestPostgres): Promise<void> {
  // With the usual 4,096 iterations, clients would spend much of a benchmark on their logins.
  const admin = await server.connect();
  await admin.query(`create role ${ACCOUNT.user} login superuser ${quickPassword(ACCOUNT.password)};
    ${FOR_ROUTERS}`);
  await admin.end();
  await server.requirePasswords();
}

/** Creates a folder for a router, and a feed that names the servers. */
export async function openPlace(
  servers: TestPostgres[],
): Promise<{ place: RouterPlace; feed: TopologyFeed }> {
  const dir = mkdtempSync(join(tmpdir(), 'pgorbit-router-'));
  chmodSync(dir, 0o711);
  const place = { dir, feed: join(dir, 'topology'), account: await postgresAccount() };
  const feed = new TopologyFeed({
    folder: place.feed,
    user: place.account.user,
    topology: () => topologyOf(servers),
    carryOut: () => Promise.reject(new Error('there is no cluster')),
  });
  await feed.listen();
  return { place, feed };
}

export const configFor = async (endpoint: Endpoint): Promise<RouterConfig> => ({
  ...ROUTER,
  kind: 'router',
  group: 'main',
  account: ACCOUNT,
  endpoints: [{ endpoint, host: '127.0.0.1', port: await freePort() }],
  tls: null,
  requireTls: false,
  hba: [],
  remoteTls: null,
  version: 'first',
});

export class RouterProcess {
  readonly port: number;
  readonly pid: number;
  readonly #place: RouterPlace;
  readonly #feed: TopologyFeed;
  readonly #process: Companion;
  #config: RouterConfig;

  private constructor(
    place: RouterPlace,
    feed: TopologyFeed,
    config: RouterConfig,
    started: Companion,
  ) {
    this.port = config.endpoints[0]!.port;
    this.pid = started.id.pid;
    this.#place = place;
    this.#feed = feed;
    this.#config = config;
    this.#process = started;
  }

  /** @param servers the primary, and then the replicas */
  static async start(
    servers: TestPostgres[],
    settings: Partial<RouterConfig> = {},
    endpoint: Endpoint = 'write',
  ): Promise<RouterProcess> {
    const { place, feed } = await openPlace(servers);
    const config = { ...(await configFor(endpoint)), ...settings };
    return new RouterProcess(place, feed, config, await startRouter(place, config));
  }

  uri(database?: string): string {
    return uriAt(this.port, database);
  }

  async change(settings: Partial<RouterConfig>): Promise<void> {
    const config = { ...this.#config, ...settings };
    await reloadRouter(this.#place, config, this.#process);
    this.#config = config;
  }

  async stop(): Promise<void> {
    await stopRouter(this.#place.dir, this.#process);
    await this.#feed.close();
    rmSync(this.#place.dir, { recursive: true, force: true });
  }
}

const topologyOf = (servers: TestPostgres[]): Topology => ({
  cluster: 'test',
  informed: true,
  groups: [
    {
      name: 'main',
      term: 1,
      writes: 'open',
      primary: 'n1',
      next: null,
      members: servers.map(({ port, dir }, i) => ({
        name: `n${i + 1}`,
        role: i === 0 ? 'primary' : 'replica',
        host: 'h1',
        address: '127.0.0.1',
        port,
        socketDir: dir,
        follows: null,
        state: 'unknown',
        lsn: null,
        lagBytes: null,
        lagMs: null,
      })),
    },
  ],
});
