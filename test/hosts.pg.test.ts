/**
 * Simulates two machines by two PGORBIT_HOME folders: a host joins with a token, runs members, and
 * is removed again.
 */
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { readIdentity } from '../src/common/identity/files.ts';
import { runningAgent } from '../src/common/process/pid-file.ts';
import { RpcClient } from '../src/common/rpc/client.ts';
import { adminDir, agentDir, hostDir } from '../src/system/home.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, targetsOf } from './support/connect.ts';
import { endAgents } from './support/leftovers.ts';
import { sharedManifest } from './support/manifest.ts';
import { EMBEDDED_18 } from './support/scenes.ts';

/** Connects to the URI's first server. Returns `open`, or the SQLSTATE of the refusal. */
async function opens(uri: string): Promise<string> {
  try {
    await (await connectTo(targetsOf(uri)[0]!)).end();
    return 'open';
  } catch (error) {
    return (error as { code?: string }).code ?? String(error);
  }
}

interface Invitation {
  token: string;
  command: string;
}

describe('hosts of several machines', () => {
  let here: TestCluster;
  let there: TestCluster;
  let third: TestCluster;
  let spent: string;
  const manifest = (): string =>
    sharedManifest({
      volume: here.volume,
      version: EMBEDDED_18,
      hosts: 1,
      replicas: 1,
      firstPort: here.firstPort,
    });
  const voters = async (): Promise<string[]> =>
    (await here.status()).agents
      .filter((agent) => agent.voter && agent.state !== 'unreachable')
      .map((agent) => agent.host)
      .sort();

  beforeAll(async () => {
    here = await TestCluster.open();
    there = await TestCluster.open();
    third = await TestCluster.open();
    await here.up(manifest());
  });
  afterAll(async () => {
    // Both homes belong to one cluster. Kill all agents first, because an agent of one home could
    // otherwise restart processes while the other home is cleaned up.
    for (const cluster of [here, there]) if (cluster !== undefined) await endAgents(cluster.folder);
    for (const cluster of [third, there, here]) await cluster?.destroy();
  });

  test('join with a token, keep their private key, and become voters', async () => {
    const invitation = await here.must<Invitation>('host', 'add', 'h2', '127.0.0.2');
    spent = invitation.token;
    expect(invitation.command).toBe(`pgorbit agent --join ${spent}`);
    expect(await here.must('host', 'ls')).toMatchObject({
      hosts: [
        { host: 'h1', state: 'leader' },
        { host: 'h2', state: 'not joined', token: 'waits' },
      ],
    });
    // No agent runs on the other machine yet. `up` waits for it and explains how to join.
    const waiting = await here.cli('up', '--timeout', '12s');
    expect(waiting.code).toBe(4);
    expect(waiting.stderr).toContain('h2 has not joined');
    spent = /pgorbit agent --join (\S+)/.exec(waiting.stdout)?.[1] ?? '';
    await writeFile(join(there.folder, 'token'), `${spent}\n`);
    expect(await there.must('agent', '--join', `@${there.folder}/token`)).toMatchObject({
      cluster: 'test',
      host: 'h2',
      address: '127.0.0.2',
    });
    await expect.poll(voters).toEqual(['h1', 'h2']);
    expect(existsSync(hostDir(here.home, 'test', 'h2'))).toBe(false);
    const key = await readFile(join(agentDir(there.home, 'test', 'h2'), 'tls.key'), 'utf8');
    expect(key).toContain('PRIVATE KEY');
    expect(await readFile(join(here.home, 'test', 'manifest.yaml'), 'utf8')).toContain(
      'h2: 127.0.0.2',
    );
  });

  test('are told why their token is refused', async () => {
    const refused = async (token: string): Promise<string> => {
      const result = await third.cli('agent', '--join', token);
      expect(result.code).toBe(2);
      return result.stderr;
    };
    expect(await refused(spent)).toContain('the token was used already');
    expect(await refused(spent.slice(0, -3))).toContain('incomplete');
    const { token } = await here.must<Invitation>('host', 'add', 'h3', '127.0.0.3', '--ttl', '1ms');
    expect(await refused(token)).toContain('the token expired at');
    const first = await here.must<Invitation>('host', 'token', 'h3');
    await here.must('host', 'token', 'h3');
    expect(await refused(first.token)).toContain('a newer one has taken its place');
    expect((await here.cli('host', 'token', 'h2')).stderr).toContain('h2 has joined already');
    await here.must('host', 'remove', 'h3');
  });

  test('run members, and reconnect after a restart of either agent', async () => {
    await here.must(
      'add',
      'replica',
      '--name',
      'n3',
      '--host',
      'h2',
      '--port',
      String(here.firstPort + 22),
    );
    await here.waitHealthy({ members: 3 });
    expect(await here.member('n3')).toMatchObject({
      host: 'h2',
      address: '127.0.0.2',
      state: 'streaming',
    });
    await there.killAgent('h2');
    await here.killAgent('h1');
    await there.must('agent', '--background');
    await here.must('up');
    await expect.poll(voters).toEqual(['h1', 'h2']);
    await here.waitHealthy({ members: 3 });
  });

  test('can manage the cluster after a login, and their certificates can be renewed without an interruption', async () => {
    const { token } = await here.must<Invitation>('host', 'admin-token');
    await there.must('login', token);
    expect((await there.status()).groups[0]?.state).toBe('healthy');
    const pids = await here.pids();
    const agents = (await here.status()).agents.map((agent) => agent.pid);
    expect(await here.must('rotate', 'certificates')).toMatchObject({
      certificates: [{ name: 'h1' }, { name: 'h2' }, { name: 'admin' }],
    });
    const before = await readFile(join(agentDir(there.home, 'test', 'h2'), 'ca.crt'), 'utf8');
    await there.must('rotate', 'certificates', '--ca');
    expect(
      await readFile(join(agentDir(there.home, 'test', 'h2'), 'ca.crt'), 'utf8'),
    ).not.toContain(before.trim());
    expect(await there.must('status')).toMatchObject({ groups: [{ state: 'healthy' }] });
    // The other machine has replaced the authority. This one is a control host, and follows by itself.
    await here.must('up');
    const { ca } = await readIdentity(adminDir(here.home, 'test'));
    expect(ca).not.toContain(before.trim());
    const again = await there.must<Invitation>('host', 'admin-token');
    await here.must('login', again.token);
    await here.must('up');
    expect((await here.status()).agents.map((agent) => agent.pid)).toEqual(agents);
    expect(await here.pids()).toEqual(pids);
  });

  test('stop and start their members together, and keep settings made elsewhere', async () => {
    const setting = async (): Promise<unknown> =>
      (await here.must<{ results: unknown[] }>('sql', '-c', 'show work_mem')).results[0];
    await there.must('set', 'work_mem=7MB');
    await here.must('up');
    expect(await setting()).toMatchObject({ rows: [['7MB']] });
    await there.must('set', 'work_mem=8MB');
    await here.must('down');
    expect(
      (await here.leftovers()).postmasters.filter((one) => one.dataDir.includes('/n3/')),
    ).toEqual([]);
    expect(await runningAgent(agentDir(there.home, 'test', 'h2'))).not.toBeNull();
    await here.must('up');
    await here.waitHealthy({ members: 3 });
    expect(await setting()).toMatchObject({ rows: [['8MB']] });
  });

  test('can be removed when they have no members', async () => {
    const refused = await here.cli('host', 'remove', 'h2');
    expect(refused.code).toBe(3);
    expect(refused.stderr).toContain('n3 lives on host h2');
    await here.must('remove', 'n3', '--yes');
    const identity = await readIdentity(agentDir(there.home, 'test', 'h2'));
    const uri = await here.uri();
    const asH2 = async (name: 'GET /v1/ping' | 'GET /v1/secrets'): Promise<unknown> => {
      const [h1] = (await here.status()).agents;
      const { ca } = await readIdentity(adminDir(here.home, 'test'));
      const client = new RpcClient(h1!, { ...identity, ca });
      try {
        return await client.call(name, {});
      } finally {
        client.close();
      }
    };
    expect(await asH2('GET /v1/ping')).toMatchObject({ host: 'h1' });
    await expect(asH2('GET /v1/secrets')).rejects.toMatchObject({ code: 'permission' });
    await here.must('host', 'remove', 'h2');
    expect(await voters()).toEqual(['h1']);
    // The removed host knew the key of the certificate authority, so the authority is replaced.
    expect((await readIdentity(adminDir(here.home, 'test'))).ca).not.toContain(identity.ca.trim());
    await expect.poll(() => runningAgent(agentDir(there.home, 'test', 'h2'))).toBeNull();
    await expect
      .poll(async () =>
        (await here.must<{ hosts: { host: string }[] }>('host', 'ls')).hosts.map((row) => row.host),
      )
      .toEqual(['h1']);
    await here.waitHealthy({ members: 2 });
    // The removed host's certificate and passwords are no longer valid. The members keep running.
    await expect(asH2('GET /v1/ping')).rejects.toMatchObject({ code: 'agent-unreachable' });
    await expect.poll(() => opens(uri)).toBe('28P01');
    await expect.poll(async () => opens(await here.uri())).toBe('open');
    await here.waitHealthy({ members: 2 });
  });
});
