/** Compares whom a cluster's ports admit with a plain PostgreSQL that has the same rules. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, expect } from 'vitest';
import { nodeCertificate } from '../../src/engine/node-certificate.ts';
import { makeInstance, testEngines, type Instance } from '../../src/engine/testing/scratch.ts';
import { stringify } from 'yaml';
import { writeDurably } from '../../src/system/durable.ts';
import { cleanUpIn } from '../../src/system/testing/fixtures.ts';
import { parseError } from '../../src/wire/backend.ts';
import { ClientConnection, UpstreamError, type ConnectOptions } from '../../src/wire/client.ts';
import { query } from '../../src/wire/frontend.ts';
import { TestCluster } from './cluster.ts';
import { connectTo, targetsOf } from './connect.ts';

const cleanup = cleanUpIn(afterEach);
export const HOSTS = ['127.0.39.1', '127.0.39.2', '127.0.39.3'];
/** Routers connect from the first address. The second one is not the cluster's. */
export const [NEAR, FAR] = ['127.0.0.1', '127.0.39.200'];
const ROLES = `create role "the staff";
  create role ann login replication password 'secret' in role "the staff";
  create role bob login password 'secret'`;
const ADMIN = 'host all postgres,admin all scram-sha-256';
/** These rules admit clients whose routers they reject. */
export const FAR_ONLY = [
  `host all,replication ann ${FAR}/32 scram-sha-256`,
  'host all all all reject',
];
export const FOREIGN = nodeCertificate({ agent: { user: '', password: 'of another cluster' } });

type Port = { host: string; port: number };
type Client = { user: string; database: string; from: string; tls: boolean };
export const ANN: Client = { user: 'ann', database: 'postgres', from: FAR, tls: false };

export function randomRules(random: (limit: number) => number, hasLocal: boolean): string[] {
  const pick = (...all: string[]): string => all[random(all.length)]!;
  return Array.from({ length: 3 + random(5) }, () => {
    const type = pick('host', 'host', 'hostssl', 'hostnossl', hasLocal ? 'local' : 'host');
    const from = pick('all', 'samehost', `${NEAR}/32`, `${FAR}/32`, '127.0.0.0 255.255.255.0');
    return [
      type,
      pick('all', 'all', 'postgres', 'template1', 'all,replication'),
      pick('all', 'ann', 'bob', '+"the staff"'),
      type === 'local' ? '' : from,
      pick('reject', 'reject', 'reject', 'scram-sha-256', 'md5', 'password'),
    ].join(' ');
  });
}

export const clientsOf = (databases: string[], encryptions: boolean[]): Client[] =>
  ['ann', 'bob'].flatMap((user) =>
    databases.flatMap((database) =>
      [NEAR, HOSTS[0]!, FAR].flatMap((from) =>
        encryptions.map((tls) => ({ user, database, from, tls })),
      ),
    ),
  );

export const logIn = (
  at: Port,
  { user, database, from, tls }: Client,
  more: Partial<ConnectOptions> = {},
): Promise<ClientConnection> =>
  ClientConnection.connect({
    ...at,
    user,
    password: 'secret',
    anyMethod: true,
    applicationName: 'test',
    parameters: database === 'replication' ? { replication: 'true' } : { database },
    localAddress: from,
    tls: tls ? { rejectUnauthorized: false } : undefined,
    timeoutMs: 60_000,
    ...more,
  });

/** The SQLSTATE with which a statement fails, or null. */
export async function failureOf(connection: ClientConnection, sql: string): Promise<string | null> {
  connection.write(query(sql));
  for (;;) {
    const { type, payload } = await connection.next();
    if (type === 'E') return parseError(payload).code;
    if (type === 'Z') return null;
  }
}

/** @param sql has to succeed for each client who gets in */
export async function admitted(at: Port, clients: Client[], sql?: string): Promise<Client[]> {
  const found: Client[] = [];
  for (const client of clients) {
    const connection = await logIn(at, client).catch((error: unknown) => {
      if (error instanceof UpstreamError && /^(28000|42501)$/.test(error.state)) return null;
      throw error;
    });
    if (connection === null) continue;
    if (sql !== undefined) expect(await failureOf(connection, sql)).toBeNull();
    connection.destroy();
    found.push(client);
  }
  return found;
}

export class Stage {
  cluster!: TestCluster;
  plain!: Instance;
  #groups!: (rules: string[]) => object;

  static async open(groups: (rules: string[], caFile: string) => object): Promise<Stage> {
    const stage = new Stage();
    const cluster = (stage.cluster = await TestCluster.open());
    cleanup.push(() => cluster.destroy());
    const [cert, key] = [join(cluster.folder, 'own.crt'), join(cluster.folder, 'own.key')];
    await writeFile(cert, FOREIGN.cert, { mode: 0o644 });
    stage.#groups = (rules) => groups([ADMIN, ...rules], cert);
    await stage.up(FAR_ONLY);
    await stage.sql(ROLES);
    const [engine] = await testEngines(cluster.home);
    const plain = await makeInstance(cluster.folder, 'plain', engine!, { cgroup: false });
    stage.plain = plain;
    cleanup.push(() => plain.destroy());
    await writeDurably(key, FOREIGN.key, { owner: plain.account.user });
    await plain.start({ ssl: 'on', ssl_cert_file: cert, ssl_key_file: key });
    await plain.ready();
    await plain.connect().query(ROLES);
    return stage;
  }

  async up(rules: string[], more: object = {}): Promise<void> {
    const groups = this.#groups(rules);
    const hosts = HOSTS.map((address, i) => [`h${i + 1}`, address]).filter(([name]) =>
      JSON.stringify(groups).includes(`"${name}"`),
    );
    await this.cluster.up(
      stringify({ cluster: 'rules', ...more, hosts: Object.fromEntries(hosts), groups }),
    );
  }

  async sql(text: string): Promise<void> {
    const client = await connectTo(targetsOf(await this.cluster.uri())[0]!, { connectMs: 60_000 });
    for (const statement of text.split(';')) await client.query(statement);
    await client.end();
  }

  async ports(): Promise<{ members: Port[]; routers: Port[] }> {
    const { groups } = await this.cluster.status();
    return {
      members: groups.flatMap(({ members }) =>
        members.map(({ address, port }) => ({ host: address, port })),
      ),
      routers: groups.flatMap(({ routers }) =>
        routers.map(({ address, ports }) => ({ host: address, port: ports.rw! })),
      ),
    };
  }
}

async function admittedByPlain(
  { plain }: Stage,
  rules: string[],
  clients: Client[],
): Promise<Client[]> {
  await writeFile(join(plain.dataDir, 'pg_hba.conf'), `${[ADMIN, ...rules].join('\n')}\n`);
  const session = plain.connect();
  const loaded = (): Promise<unknown> => session.query('select pg_conf_load_time()::text');
  const before = await loaded();
  await session.query('select pg_reload_conf()');
  await expect.poll(loaded).not.toEqual(before);
  await session.close();
  return admitted({ host: NEAR, port: plain.port }, clients);
}

/**
 * Applies the rules, and compares every port with the plain server.
 * @param lastOnMembers the default of the members, if it is not to admit everybody
 */
export async function compare(
  stage: Stage,
  rules: string[],
  clients: Client[],
  sql?: string,
  lastOnMembers?: string[],
): Promise<void> {
  const expected = await admittedByPlain(
    stage,
    [...rules, 'host all all all scram-sha-256'],
    clients,
  );
  const onMembers =
    lastOnMembers && (await admittedByPlain(stage, [...rules, ...lastOnMembers], clients));
  await stage.up(rules);
  const { members, routers } = await stage.ports();
  expect(routers).not.toEqual([]);
  for (const at of [...members, ...routers])
    expect(
      await admitted(at, clients, routers.includes(at) ? sql : undefined),
      `${at.host}:${at.port} with\n${rules.join('\n')}`,
    ).toEqual(members.includes(at) ? (onMembers ?? expected) : expected);
}

export const routed = (rules: string[], settings: object = {}): object => ({
  main: {
    storage: 'local',
    router: true,
    settings,
    pg_hba: rules,
    members: { n1: { host: 'h1', role: 'primary' }, n2: { host: 'h2' } },
  },
});
