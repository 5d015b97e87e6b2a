/**
 * Two machines with a network volume and an archive adopt a server that requires TLS and a client
 * certificate for replication. Each machine is a PGORBIT_HOME of its own.
 */
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { postgresOsUser } from '../src/system/os-user.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
import { TestCluster } from './support/cluster.ts';
import { endAgents } from './support/leftovers.ts';
import { adoptedManifest, DebianServer, needing } from './support/old-servers.ts';
import { mustRun } from './support/program.ts';
import { handTo } from '../src/system/testing/hand-to.ts';

// No other test uses these addresses, so the ports that pgorbit chooses stay free.
const ADDRESSES = ['127.0.34.1', '127.0.34.2'];
const SLOW_MS = 900_000;
const whyNot = await whyNoNetworkVolumes();
const title = `adopting into a network volume${whyNot === null ? '' : ` (skipped: ${whyNot})`}`;
const { name, skip } = needing(title, 'pg_createcluster');

/** One certificate serves as the authority, the server's and the client's. */
async function requireTls(old: DebianServer): Promise<string> {
  const [cert, key] = ['crt', 'key'].map((end) => join(old.dataDir, '..', `tls.${end}`));
  const request =
    'req -x509 -newkey rsa:2048 -nodes -subj /CN=old -addext subjectAltName=IP:127.0.0.1';
  await mustRun('openssl', [...request.split(' '), '-out', cert!, '-keyout', key!]);
  await handTo(key!, await postgresOsUser());
  const settings = { ssl: 'on', ssl_cert_file: cert, ssl_key_file: key, ssl_ca_file: cert };
  for (const [setting, value] of Object.entries(settings))
    await old.query(`alter system set ${setting} = '${value}'`);
  await writeFile(
    old.rulesFile,
    'hostssl replication all 127.0.0.0/8 scram-sha-256 clientcert=verify-ca\nhost all all 127.0.0.0/8 scram-sha-256\nlocal all all peer\n',
  );
  await old.control('restart');
  return `${old.uri}?sslmode=verify-full&sslrootcert=${cert}&sslcert=${cert}&sslkey=${key}`;
}

describe.skipIf(skip || whyNot !== null)(`${name}`, () => {
  const machines: TestCluster[] = [];
  afterAll(async () => {
    for (const machine of machines) await endAgents(machine.folder);
    for (const machine of machines.toReversed()) await machine.destroy();
  });

  test('invites the other machine, finishes, and fails over', { timeout: SLOW_MS }, async () => {
    for (const address of ADDRESSES)
      machines.push(await TestCluster.open({ env: { PGORBIT_LOCAL_ADDRESSES: address } }));
    const [first, second] = machines as [TestCluster, TestCluster];
    const old = await DebianServer.create(first);
    await old.query('create table t as select 42 as answer');
    const manifest = `cluster: test
hosts: { h1: ${ADDRESSES[0]}, h2: ${ADDRESSES[1]} }
volumes:
  main: { host: h1, path: ${first.volume}, size: 2GB }
groups:
  main:
    volume: main
    commit: async
    archive: { to: ${join(first.folder, 'archive')} }
    members: { n1: { host: h1, role: primary }, n2: { host: h2 } }
`;
    const args = ['adopt', await requireTls(old), await adoptedManifest(first, manifest)];
    const adopt = first.start(args, { timeoutMs: SLOW_MS });
    let printed = '';
    adopt.child.stdout!.on('data', (text: string) => (printed += text));
    const token = (): string | undefined => /pgorbit agent --join (\S+)\s/.exec(printed)?.[1];
    await expect.poll(() => token() ?? adopt.child.exitCode, { timeout: SLOW_MS }).not.toBeNull();
    if (token() !== undefined) await second.must('agent', '--join', token()!);
    const { code, stderr } = await adopt.ended;
    expect(code, stderr).toBe(0);

    await first.must('adopt', '--finish', '--stop-command', old.command('stop -m fast'));
    expect(await first.group()).toMatchObject({
      primary: 'n1',
      archive: { state: 'streaming', timeline: 2 },
    });
    const home = join(first.home, 'test/h1/members/main/n1');
    await expect.poll(() => readdir(home)).not.toContain('source.key');
    expect(await readFile(join(home, 'replication.pass'), 'utf8')).not.toContain('secret');
    const { term } = await first.group();
    await first.kill('n1');
    await expect
      .poll(async () => (await first.group()).term, { timeout: SLOW_MS })
      .toBeGreaterThan(term);
    await first.waitHealthy({ timeoutMs: 180_000 });
    expect((await first.cli('sql', '-c', 'table t')).stdout).toContain('42');
  });
});
