/** A sharded cluster: when the primary of a datanode is killed, its replica takes over. */
import { existsSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { Client } from 'pg';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { nodeCertificate } from '../src/engine/node-certificate.ts';
import { describeEngines } from '../src/sharding/testing/engines.ts';
import { agentDir } from '../src/system/home.ts';
import { feedFolder, socketIn } from '../src/topology/lines.ts';
import { memberRequest, requestOperation } from '../src/topology/member-operation.ts';
import { isLocal } from '../src/wire/remote-tls.ts';
import { TestCluster } from './support/cluster.ts';
import { describeLeftovers } from './support/leftovers.ts';
import { quorumManifest, shardedManifest } from './support/manifest.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { audit, BANK, connect, runAt, Transfers } from './support/transfers.ts';

/** The permitted errors: serialization_failure and transaction_resolution_unknown. */
const EXPECTED = new Set(['40001', '08007']);
/** Only connections to such an address use TLS, as those between machines do. */
const address = Object.values(networkInterfaces())
  .flat()
  .find((one) => one?.family === 'IPv4' && !isLocal(one.address))?.address;

describeEngines([EMBEDDED_18], (engine, version) => {
  let cluster: TestCluster;
  let uri: string;
  let manifest: string;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    const { firstPort } = cluster;
    // The group main is a datanode with a replica and a logger.
    manifest = `${quorumManifest({ version, firstPort })}
  dn2:
    storage: local
    members: { d1: { host: h2, role: primary, port: ${firstPort + 30} } }
  gtm:
    storage: local
    sharding: { engine: ${engine}, datanodes: [main, dn2] }
    router: { rw: ${firstPort + 35}, ro: ${firstPort + 36}, split: ${firstPort + 37} }
    members: { g1: { host: h1, role: primary, port: ${firstPort + 31} } }
`;
    await cluster.up(manifest);
    uri = await cluster.uri('--group', 'gtm');
    await runAt(uri, ...BANK);
  });
  afterAll(() => cluster?.destroy());

  async function underLoad(disturb: () => Promise<unknown>): Promise<void> {
    const load = new Transfers([uri], 0);
    try {
      await load.progress();
      await disturb();
      await load.progress();
      await load.progress();
    } finally {
      await load.stop();
    }
    expect(load.wrong).toEqual([]);
    expect(load.errors.flat().filter((code) => !EXPECTED.has(code))).toEqual([]);
    await expect
      .poll(() => runAt(uri, "execute direct on (main, dn2) 'table pg_prepared_xacts'"))
      .toEqual([]);
    await audit(uri, load.acknowledged);
  }

  test('no transfer between datanodes is lost or partly visible when a primary is killed', async () => {
    await underLoad(() => cluster.kill('n1'));
    expect((await cluster.member('n2')).role).toBe('primary');
  });

  test.runIf(engine === 'citus')(
    "the coordinator's own account can check serializable transactions and hold commits back (only with Citus)",
    async () => {
      const commit = (sql: string): Promise<unknown> =>
        runAt(uri, 'begin isolation level serializable', sql, 'commit');
      await commit('select from accounts, branches where accounts.id = 1');
      await expect(commit('table accounts')).rejects.toMatchObject({ code: '0A000' });
      const reader = await connect(uri);
      onTestFinished(() => reader.end());
      const notices: unknown[] = [];
      reader.on('notice', ({ message }) => notices.push(message));
      await reader.query('begin; select now(), pg_sleep(0.05), count(*) from accounts; commit');
      expect(notices).toEqual([]);
    },
  );

  test('CREATE NODE confirms a replica, and ALTER NODE promotes it while transfers continue', async () => {
    await cluster.waitHealthy();
    const { port } = await cluster.member('n1');
    const client = await connect(uri);
    onTestFinished(() => client.end());
    const notices: unknown[] = [];
    client.on('notice', ({ message }) => notices.push(message));
    await client.query("create node n1 with (type = 'datanode', port = 1, id = 6, content = 1)");
    expect(notices).toEqual([`node "n1" stays on port ${port}, not 1`]);
    const promote = 'alter node n1 with(promote)';
    await expect(runAt(uri, 'begin', promote)).rejects.toMatchObject({ code: '25001' });
    // A switchover is refused while the agents do not see the replica stream.
    await underLoad(async () => {
      await expect
        .poll(() => client.query(promote), { timeout: 60_000 })
        .toHaveProperty('command', 'ALTER');
    });
    expect((await cluster.member('n1')).role).toBe('primary');
    await client.query(promote);
    await client.query('update accounts set balance = balance');
  });

  test('coordinators can connect to a database after CONNECT is revoked from PUBLIC', async () => {
    await runAt(uri, 'revoke connect on database template1 from public');
    const sql = "select has_database_privilege('pgorbit_monitor', 'template1', 'connect')";
    await expect.poll(() => runAt(uri, sql)).toEqual([[true]]);
  });

  test('a coordinator that keeps all clients waiting is not healthy', async () => {
    const admin = await connect(Object.assign(new URL(uri), { pathname: 'pgorbit' }).href);
    onTestFinished(() => admin.end());
    const reason = async (): Promise<unknown> =>
      (await cluster.status()).groups.find(({ name }) => name === 'gtm')!.reason;
    await admin.query('pause');
    await expect.poll(reason).toMatch(/accepts no clients/);
    for (let i = 0; i < 3; i += 1) expect(await reason()).toMatch(/accepts no clients/);
    await admin.query('resume');
    await cluster.waitHealthy();
  });

  test('the workers of one coordinator see no transfer partly', async () => {
    await cluster.up(manifest.replace('router: { rw', 'router: { workers: 2, rw'));
    const admin = Object.assign(new URL(uri), { pathname: 'pgorbit' }).href;
    // When `up` returns, the former worker is gone, so it can't end the sessions that begin now.
    expect(await runAt(admin, 'show workers')).toHaveLength(2);
    await underLoad(async () => undefined);
  });

  test('an ordinary user reaches all datanodes, even after the passwords of the cluster have changed', async () => {
    await runAt(uri, "create user ann password 'secret'", 'grant select on accounts to ann');
    const own = Object.assign(new URL(uri), { username: 'ann', password: 'secret' }).href;
    const count = (): Promise<unknown> => runAt(own, 'select count(*) > 0 from accounts');
    expect(await count()).toEqual([[true]]);
    // The passwords change when a host is removed.
    await cluster.up(
      manifest.replace(
        'h1: {',
        `h4: { address: 127.0.0.1, port: ${cluster.firstPort + 3} }, h1: {`,
      ),
    );
    await cluster.up(manifest);
    expect(await cluster.uri('--group', 'gtm')).not.toBe(uri);
    await expect.poll(count).toEqual([[true]]);
    // The removed host deletes its folder. The next test expects that it has left no mount.
    await expect.poll(() => existsSync(agentDir(cluster.home, 'test', 'h4'))).toBe(false);
  });

  test.runIf(engine === 'citus')(
    "a node requires a password, unless the client has the nodes' certificate (only with Citus)",
    async () => {
      const forged = nodeCertificate({ agent: { user: '', password: 'guessed' } });
      const tls = { rejectUnauthorized: false };
      for (const [ssl, message] of [
        [false, /password/],
        [tls, /valid client certificate/],
        [{ ...tls, ...forged }, /unknown ca|ECONNRESET|EPIPE|terminated/],
      ] as const) {
        const client = new Client({
          host: '127.0.0.1',
          port: cluster.firstPort + 30,
          user: 'pgorbit_citus',
          password: 'none',
          database: 'postgres',
          ssl,
        });
        await expect(client.connect()).rejects.toThrow(message);
      }
    },
  );

  test('destroy leaves nothing behind, not even the mount of a coordinator', async () => {
    await cluster.must('destroy', '--yes');
    expect(describeLeftovers(await cluster.leftovers())).toBe('');
  });

  test.runIf(engine === 'citus' && address !== undefined)(
    "ALTER NODE promotes a replica on another machine, given a superuser's keys (only with Citus)",
    async () => {
      const spread = await TestCluster.open();
      onTestFinished(() => spread.destroy());
      const { firstPort } = spread;
      await spread.up(
        shardedManifest({ version, firstPort })
          .replaceAll('127.0.0.1', address!)
          .replace('sharding: {', 'sharding: { engine: citus,')
          .replace('{ d2:', `{ e2: { host: h2, role: replica, port: ${firstPort + 23} }, d2:`),
      );
      const at = await spread.uri();
      await expect
        .poll(() => runAt(at, 'alter node e2 with (promote)'), { timeout: 60_000 })
        .toEqual([]);
      const { groups } = await spread.status();
      expect(groups.find(({ name }) => name === 'dn2')!.primary).toBe('e2');

      const keys = { clientKey: Buffer.alloc(32), serverKey: Buffer.alloc(32) };
      const login = { user: new URL(at).username, keys };
      const back = memberRequest('dn2', login, { kind: 'switchover', to: 'd2' });
      const feed = socketIn(feedFolder(spread.home, 'test', 'h1'));
      await expect(requestOperation(feed, back, AbortSignal.timeout(60_000))).rejects.toThrow(
        'must be superuser',
      );
    },
  );

  test.runIf(engine === 'citus')(
    'DDL works on hosts with names, and so do `sql` and `psql` on a member (only with Citus)',
    async () => {
      const named = await TestCluster.open();
      onTestFinished(() => named.destroy());
      await named.up(
        shardedManifest({ version, firstPort: named.firstPort })
          .replace('sharding: {', 'sharding: { engine: citus,')
          // With a capital, it is treated as any other name: it is looked up, and reached by TLS.
          .replaceAll('127.0.0.1', 'Localhost'),
      );
      await named.must('sql', '-c', 'create table t (id int) distribute by hash (id)');
      const query = 'show cluster_name';
      expect(await named.must('sql', '-m', 'd1', '-c', query)).toMatchObject({
        results: [{ rows: [['d1']] }],
      });
      expect((await named.cli('psql', '-m', 'd1', '--', '-Atc', query)).stdout).toBe('d1\n');
    },
  );
});
