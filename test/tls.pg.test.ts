/**
 * Connections that leave the machine are encrypted, and clients verify the server's certificate.
 * The hosts use the first address of this machine that is not a loopback address.
 */
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { sleep } from '../src/system/lifecycle.ts';
import { identify } from '../src/system/proc.ts';
import { int32, message } from '../src/wire/buffer.ts';
import { sslRequest } from '../src/wire/frontend.ts';
import { isLocal } from '../src/wire/remote-tls.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { quorumManifest, sharedManifest } from './support/manifest.ts';
import { ownCertificate, selfSigned } from './support/own-certificate.ts';
import { Sites } from './support/sites.ts';
import { longTest, onVersion } from './support/versions.ts';

const address = Object.values(networkInterfaces())
  .flatMap((addresses) => addresses ?? [])
  .find((one) => one.family === 'IPv4' && !isLocal(one.address))?.address;

describe.skipIf(address === undefined).each(onVersion(18))(
  `PostgreSQL %i on the network${address === undefined ? ' (skipped: this machine has only loopback addresses)' : ''}`,
  (version) => {
    let cluster: TestCluster;
    let manifest: string;
    beforeAll(async () => {
      cluster = await TestCluster.open();
      manifest = quorumManifest({
        cluster: 'tls',
        version,
        firstPort: cluster.firstPort,
        settings: { shared_buffers: '32MB' },
      })
        .replaceAll('127.0.0.1', address!)
        .replace('commit: quorum', '$&\n    pg_hba: [host all postgres all scram-sha-256]');
      await cluster.up(manifest);
    });
    afterAll(() => cluster?.destroy());

    const encrypted = (): Promise<string | null> =>
      askMember(
        cluster,
        "select string_agg(ssl::text, ' ') from pg_stat_replication join pg_stat_ssl using (pid)",
      );

    test('the replica and the logger stream over TLS, even after the certificate authority is replaced', async () => {
      expect(await encrypted()).toBe('true true');
      await cluster.must('rotate', 'certificates', '--ca');
      await askMember(cluster, 'select pg_terminate_backend(pid) from pg_stat_replication');
      await cluster.waitHealthy({ members: 3 });
      await expect.poll(encrypted, { timeout: 60_000 }).toBe('true true');
    });

    test('the URI makes clients verify the server', async () => {
      const { uri } = await cluster.must<{ uri: string }>('uri');
      expect(uri).toContain('sslmode=verify-full&sslrootcert=');
    });

    test('a client without TLS is refused in spite of a rule, unless require_tls is off', async () => {
      const { password, database } = targetsOf(await cluster.uri())[0]!;
      /** The SQLSTATE with which the member refuses, or null. */
      const refusal = async (member: string): Promise<string | null> => {
        const { port } = await cluster.member(member);
        const client = new Client({ host: address!, port, user: 'postgres', password, database });
        try {
          await client.connect();
          return null;
        } catch (error) {
          return (error as { code?: string }).code ?? String(error);
        } finally {
          await client.end().catch(() => undefined);
        }
      };
      const members = ['n1', 'n2', 'n3'];
      expect(await Promise.all(members.map(refusal))).toEqual(['28000', '28000', '28000']);
      await cluster.up(manifest.replace('commit: quorum', '$&\n    require_tls: false'));
      // n3 is a logger: it now accepts the connection too, but has no user `postgres`.
      await expect.poll(() => Promise.all(members.map(refusal))).toEqual([null, null, '28P01']);
    });

    test('a replica does not show the replication password', async () => {
      const { stdout } = await cluster.cli('sql', '--member', 'n2', '-c', 'show primary_conninfo');
      expect(stdout).toContain('sslmode=');
      expect(stdout).not.toContain('password=');
    });

    longTest(
      'an own certificate is verified, also after it is renewed, or is refused',
      async () => {
        const set = ({ settings }: { settings: object }) =>
          cluster.cli('set', ...Object.entries(settings).map((pair) => pair.join('=')));
        const refused = [
          [
            await ownCertificate(cluster.folder, 'db.example', { name: 'other' }),
            `not for ${address}`,
          ],
          [
            await ownCertificate(cluster.folder, address!, { name: 'leaf', withRoot: false }),
            'its root certificate',
          ],
        ] as const;
        for (const [certificate, why] of refused)
          expect((await set(certificate)).stderr).toContain(why);
        const isVerifiedWith = async (root: string): Promise<void> => {
          const { searchParams } = new URL(await cluster.uri('--member', 'n1'));
          expect(searchParams.get('sslmode')).toBe('verify-full');
          expect(await readFile(searchParams.get('sslrootcert')!, 'utf8')).toContain(root);
          await askMember(cluster, 'select pg_terminate_backend(pid) from pg_stat_replication');
          await cluster.waitHealthy({ members: 3 });
          await expect.poll(encrypted, { timeout: 60_000 }).toBe('true true');
          await expect
            .poll(
              async () =>
                (await cluster.cli('sql', '--member', 'n2', '-c', 'show primary_conninfo')).stdout,
            )
            .toContain("sslmode='verify-full'");
        };
        await cluster.up(
          manifest.replace('commit: quorum', `$&\n    router: { rw: ${cluster.firstPort + 30} }`),
        );
        const session = await connectTo(targetsOf(await cluster.uri())[0]!);
        const first = await ownCertificate(cluster.folder, address!);
        expect(await set(first)).toMatchObject({ code: 0 });
        await isVerifiedWith(first.root);
        const second = await ownCertificate(cluster.folder, address!);
        await expect.poll(async () => (await cluster.cli('ca')).stdout).toContain(second.root);
        await cluster.must('reload');
        await isVerifiedWith(second.root);
        const old = selfSigned(second.settings, address!);
        await expect.poll(async () => (await cluster.cli('ca')).stdout).toContain(old);
        await cluster.must('reload');
        await isVerifiedWith(old);
        // No client can have both of these roots.
        const renewed = selfSigned(second.settings, address!);
        await sleep(3_000);
        await isVerifiedWith(old);
        await cluster.must('reload');
        await expect.poll(async () => (await cluster.cli('ca')).stdout).toContain(renewed);
        await isVerifiedWith(renewed);
        // The routers have kept their workers, which can reach the servers.
        expect((await session.query('select 1 as one')).rows).toEqual([{ one: 1 }]);
        drop(session);
        for (const host of targetsOf(await cluster.uri('--all-hosts', '--db', 'template1'))) {
          const client = await connectTo(host);
          await client.query('select');
          drop(client);
        }
      },
    );

    longTest('two sites verify the own certificates of each other', async () => {
      const own = await Promise.all(
        ['a', 'b'].map(
          async (name) => (await ownCertificate(cluster.folder, address!, { name })).settings,
        ),
      );
      // The sites need not agree on subjects.
      for (const settings of own) selfSigned(settings, address!);
      const manifestOf = (name: string, settings: object, port: number): string => `
cluster: ${name}
${name === 'a' ? `engine: { version: ${version} }` : 'standby_of: a'}
hosts: { h1: { address: ${address}, port: ${port} } }
groups:
  main:
    storage: local
    settings: ${JSON.stringify({ ...settings, shared_buffers: '16MB' })}
    members:
      n1: { host: h1, role: primary, port: ${port + 10} }
      n2: { host: h1, role: replica, port: ${port + 11} }
`;
      let sites!: Sites;
      onTestFinished(() => sites?.destroy());
      await Sites.create(
        {
          a: ({ firstPort }) => manifestOf('a', own[0]!, firstPort),
          b: ({ firstPort }) => manifestOf('b', own[1]!, firstPort),
        },
        (opened) => (sites = opened),
      );
      const { a, b } = sites;
      const follows = async (site: TestCluster, member: string, file: string): Promise<void> =>
        expect
          .poll(
            async () =>
              (await site.cli('sql', '--member', member, '-c', 'show primary_conninfo')).stdout,
          )
          .toMatch(new RegExp(`sslmode='verify-full' sslrootcert='[^']*/${file}'`));
      await sites.whole(a);
      await follows(b, 'n1', 'site.crt');
      await follows(b, 'n2', 'root.crt');
      await b.must('site', 'switchover');
      await sites.whole(b);
      await follows(a, 'n1', 'site.crt');
    });
  },
);

longTest('a new authority waits for a slow router, but not for one that hangs', async () => {
  const cluster = await TestCluster.open();
  const connect = async (ca: string, port: number): Promise<void> => {
    const { password } = targetsOf(await cluster.uri())[0]!;
    const client = new Client({ host: '127.0.0.1', port, user: 'postgres', password, ssl: { ca } });
    await client.connect().finally(() => client.end());
  };
  const trusted = async (): Promise<string> => (await cluster.cli('ca')).stdout;
  const rotate = () => cluster.start(['rotate', 'certificates', '--ca']).ended;
  try {
    const { firstPort } = cluster;
    const rw = firstPort + 30;
    const manifest = quorumManifest({ version: 18, firstPort });
    await cluster.up(manifest.replace('commit: quorum', `$&\n    router: { rw: ${rw} }`));
    const pid = (await cluster.status()).groups[0]!.routers[0]!.pid!;
    const ports = [rw, (await cluster.member('n1')).port, (await cluster.member('n2')).port];
    const first = await trusted();

    process.kill(pid, 'SIGSTOP');
    const slow = rotate();
    await expect.poll(trusted).not.toBe(first);
    expect(await Promise.race([slow, sleep(3_000)])).toBeUndefined();
    await connect(first, ports[1]!);
    process.kill(pid, 'SIGCONT');
    expect(await slow).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('not loaded'),
    });
    const second = await trusted();
    expect(second).not.toContain(first.trim());
    await Promise.all(ports.map((port) => connect(second, port)));

    process.kill(pid, 'SIGSTOP');
    const hurried = await cluster.cli('rotate', 'certificates', '--ca', '--timeout', '10s');
    expect(hurried.stderr).toContain('did not load the new certificates in time');
    const { code, stderr } = await rotate();
    process.kill(pid, 'SIGCONT');
    expect([code, stderr.match(/\w+(?= on \w+ has not loaded)/g)]).toEqual([0, ['main']]);
    const third = await trusted();
    expect(third).not.toContain(second.trim());
    await expect.poll(() => connect(third, rw)).toBeUndefined();
  } finally {
    await cluster.destroy();
  }
});

longTest('PostgreSQL 15 sends no password to an impostor on a loopback port', async () => {
  const cluster = await TestCluster.open();
  const passwords: string[] = [];
  let visits = 0;
  const impostor = createServer((socket) => {
    socket.on('error', () => undefined).on('close', () => (visits += 1));
    socket.on('data', (bytes: Buffer) => {
      if (bytes.equals(sslRequest())) socket.write('N');
      // A startup message is answered by AuthenticationCleartextPassword.
      else if (bytes[0] === 0) socket.write(message('R', int32(3)));
      else {
        if (bytes.toString().startsWith('p')) passwords.push(bytes.toString());
        socket.destroy();
      }
    });
  });
  try {
    const { volume, firstPort } = cluster;
    const manifest = sharedManifest({ volume, driver: 'copy', version: 15, firstPort });
    await cluster.up(manifest.replace('storage: shared', '$&\n    failover: manual'));
    const { host, port, pid } = await cluster.primary();
    await cluster.killAgent(host);
    process.kill(pid!, 'SIGQUIT');
    await expect.poll(() => identify(pid!)).toBeNull();
    impostor.listen(port, '127.0.0.1');
    await expect.poll(() => visits).toBeGreaterThan(5);
    expect((await cluster.cli('psql', '--', '-c', 'select 1')).stderr).toContain('psql: error');
    expect(passwords).toEqual([]);
  } finally {
    impostor.close();
    await cluster.destroy();
  }
});
