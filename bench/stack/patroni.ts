/**
 * Debian's Patroni on three servers with etcd and `synchronous_mode`. Each server has a PgBouncer
 * in transaction mode, which ends TLS and uses the Unix socket. HAProxy chooses the primary's by
 * Patroni's health check, with the settings of the haproxy.cfg that Patroni comes with.
 */
import { spawn } from 'node:child_process';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { certifyServer, createAuthority } from '../../src/common/identity/ca.ts';
import { makeKey, publicKeyOf } from '../../src/common/identity/request.ts';
import { postgresOsUser } from '../../src/system/os-user.ts';
import { withDescendants } from '../../src/system/proc.ts';
import { handTo } from '../../src/system/testing/hand-to.ts';
import { until } from '../../src/system/wait.ts';
import { cleanUpWith } from '../../test/support/cleanup.ts';
import type { TestCluster } from '../../test/support/cluster.ts';
import type { Target } from '../../test/support/connect.ts';
import { signal } from '../../test/support/host.ts';
import { OLD_BIN, queryAt } from '../../test/support/old-servers.ts';
import { runProgram } from '../../test/support/program.ts';
import { needProgram } from '../lib/needs.ts';
import { tool } from '../lib/pgbench.ts';
import { APPLICATION, POOL_SIZE, type Stack } from './stack.ts';

const ADDRESS = '127.0.0.1';
const PASSWORD = 'only-for-this-benchmark';
const START_MS = 180_000;
const CLIENTS = 2_000;
const SERVICES = ['etcd', 'etcdPeer', 'patroni', 'postgres', 'pgbouncer'] as const;

type Node = Record<(typeof SERVICES)[number], number> & { name: string };

interface Place {
  folder: string;
  nodes: Node[];
  /** Writes a file that only PostgreSQL's account can read, and returns its path. */
  write(name: string, text: string): Promise<string>;
  start(program: string, ...args: string[]): void;
}

export async function startPatroni(
  cluster: TestCluster,
  settings: Record<string, string>,
): Promise<Stack> {
  for (const [program, option, packages] of [
    ['patroni', '--version', 'patroni python3-etcd'],
    ['etcd', '--version', 'etcd-server'],
    ['/usr/sbin/haproxy', '-v', 'haproxy'],
    ['/usr/sbin/pgbouncer', '--version', 'pgbouncer'],
  ] as const)
    await needProgram(program, [option], packages);
  const roots: number[] = [];
  cleanUpWith(async () => signal(withDescendants(roots), 'SIGKILL'));
  const place = await openPlace(cluster, roots);
  const ca = await writeCertificates(place);
  const primary = await startServers(place, settings);
  await queryAt(primary, `create role ${APPLICATION} login password '${PASSWORD}'`);
  await queryAt(primary, `create database ${APPLICATION} owner ${APPLICATION}`);
  const port = cluster.firstPort + 39;
  await startProxies(place, primary, port);
  const uri = `postgresql://${APPLICATION}:${PASSWORD}@${ADDRESS}:${port}/${APPLICATION}?sslmode=verify-full&sslrootcert=${ca}`;
  const answers = async (): Promise<boolean> =>
    (await runProgram(tool('psql'), ['-Xc', 'select', uri])).code === 0;
  if (!(await until(answers, START_MS, 500))) throw new Error('HAProxy leads to no primary');
  const { postmasters } = await cluster.leftovers();
  // Patroni detaches its postmasters.
  roots.push(...postmasters.map(({ id }) => id.pid));
  return {
    name: 'Patroni',
    uris: { Patroni: uri },
    pids: async () => [...new Set(withDescendants(roots))],
  };
}

async function openPlace(cluster: TestCluster, pids: number[]): Promise<Place> {
  const folder = join(cluster.folder, 'patroni');
  const user = await postgresOsUser();
  await mkdir(folder);
  await handTo(folder, user);
  const nodes = [1, 2, 3].map((i) => ({
    name: `p${i}`,
    ...Object.fromEntries(SERVICES.map((name, j) => [name, cluster.firstPort + 10 * (i - 1) + j])),
  })) as Node[];
  return {
    folder,
    nodes,
    write: async (name, text) => {
      await writeFile(join(folder, name), text, { mode: 0o600 });
      await handTo(join(folder, name), user);
      return join(folder, name);
    },
    start: (program, ...args) => {
      const env = { PATH: '/usr/bin:/bin', HOME: folder, LANG: 'C.UTF-8' };
      // A session of its own keeps it out of pgbench's scheduling group (sched(7)).
      const options = { detached: true, cwd: folder, env, ...user };
      const child = spawn(program, args, { ...options, stdio: 'ignore' });
      pids.push(child.pid!);
      child.unref();
    },
  };
}

/** The keys are of the same kind as pgorbit's. Returns the path of the authority's certificate. */
async function writeCertificates({ write }: Place): Promise<string> {
  const [authority, key] = [await createAuthority('bench'), makeKey()];
  const subject = { host: 'h1', address: ADDRESS };
  await write('server.crt', await certifyServer(authority, subject, publicKeyOf(key)));
  await write('server.key', key);
  return write('ca.crt', authority.cert);
}

/** Returns the primary, once it has a synchronous standby and another one. */
async function startServers(place: Place, settings: Record<string, string>): Promise<Target> {
  const { folder, nodes, write, start } = place;
  const url = (port: number): string => `http://${ADDRESS}:${port}`;
  const peers = nodes.map(({ name, etcdPeer }) => `${name}=${url(etcdPeer)}`).join();
  for (const node of nodes) {
    start(
      'etcd',
      `--name=${node.name}`,
      `--data-dir=${join(folder, `${node.name}.etcd`)}`,
      `--listen-client-urls=${url(node.etcd)}`,
      `--advertise-client-urls=${url(node.etcd)}`,
      `--listen-peer-urls=${url(node.etcdPeer)}`,
      `--initial-advertise-peer-urls=${url(node.etcdPeer)}`,
      `--initial-cluster=${peers}`,
    );
    const config = JSON.stringify(patroniConfig(place, node, settings));
    start('patroni', await write(`${node.name}.yaml`, config));
  }
  const complete = `select from pg_stat_replication
    having count(*) filter (where state = 'streaming') = 2 and bool_or(sync_state = 'sync')`;
  const login = { host: ADDRESS, user: 'postgres', password: PASSWORD, database: 'postgres' };
  let primary: Target | undefined;
  const hasPrimary = async (): Promise<boolean> => {
    for (const target of nodes.map(({ postgres: port }) => ({ ...login, port })))
      if ((await queryAt(target, complete).catch(() => [])).length > 0) primary = target;
    return primary !== undefined;
  };
  if (await until(hasPrimary, START_MS, 500)) return primary!;
  throw new Error('Patroni has no primary with two standbys');
}

function patroniConfig(
  { folder, nodes }: Place,
  node: Node,
  settings: Record<string, string>,
): object {
  const [api, server] = [`${ADDRESS}:${node.patroni}`, `${ADDRESS}:${node.postgres}`];
  const parameters = {
    ...settings,
    ssl: 'on',
    ssl_cert_file: join(folder, 'server.crt'),
    ssl_key_file: join(folder, 'server.key'),
    unix_socket_directories: folder,
  };
  return {
    scope: 'bench',
    name: node.name,
    restapi: { listen: api, connect_address: api },
    etcd3: { hosts: nodes.map(({ etcd }) => `${ADDRESS}:${etcd}`) },
    bootstrap: {
      dcs: { synchronous_mode: true, postgresql: { use_pg_rewind: true, parameters } },
      initdb: ['data-checksums', { encoding: 'UTF8' }],
    },
    postgresql: {
      listen: server,
      connect_address: server,
      data_dir: join(folder, node.name),
      bin_dir: OLD_BIN,
      pgpass: join(folder, `${node.name}.pgpass`),
      basebackup: [{ checkpoint: 'fast' }],
      authentication: {
        superuser: { username: 'postgres', password: PASSWORD },
        replication: { username: 'replicator', password: PASSWORD, sslmode: 'require' },
      },
      pg_hba: [
        'local all all scram-sha-256',
        `host all,replication all ${ADDRESS}/32 scram-sha-256`,
      ],
    },
  };
}

async function startProxies(place: Place, primary: Target, port: number): Promise<void> {
  const { folder, nodes, write, start } = place;
  const [role] = await queryAt<{ passwd: string }>(
    primary,
    `select passwd from pg_shadow where usename = '${APPLICATION}'`,
  );
  const users = await write('userlist.txt', `"${APPLICATION}" "${role!.passwd}"\n`);
  for (const node of nodes) {
    const config = `[databases]
${APPLICATION} = host=${folder} port=${node.postgres}
[pgbouncer]
listen_addr = ${ADDRESS}
listen_port = ${node.pgbouncer}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = ${users}
pool_mode = transaction
default_pool_size = ${POOL_SIZE}
max_client_conn = ${CLIENTS}
log_connections = 0
log_disconnections = 0
client_tls_sslmode = require
client_tls_key_file = ${folder}/server.key
client_tls_cert_file = ${folder}/server.crt
`;
    start('/usr/sbin/pgbouncer', '-q', await write(`${node.name}.ini`, config));
  }
  const config = `global
  maxconn ${CLIENTS}
defaults
  mode tcp
  retries 2
  timeout client 30m
  timeout connect 4s
  timeout server 30m
  timeout check 5s
listen primary
  bind ${ADDRESS}:${port}
  option httpchk OPTIONS /primary
  http-check expect status 200
  default-server inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
${nodes.map((node) => `  server ${node.name} ${ADDRESS}:${node.pgbouncer} check port ${node.patroni}\n`).join('')}`;
  start('/usr/sbin/haproxy', '-db', '-f', await write('haproxy.cfg', config));
}
