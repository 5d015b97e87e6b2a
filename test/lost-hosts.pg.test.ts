/** Machines that are lost for good. Each machine is a PGORBIT_HOME with a loopback address. */
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { runningAgent } from '../src/common/process/pid-file.ts';
import { agentDir, memberDir } from '../src/system/home.ts';
import { identify, withDescendants } from '../src/system/proc.ts';
import type { TestCluster } from './support/cluster.ts';
import { connectTo, targetsOf } from './support/connect.ts';
import { signal } from './support/host.ts';
import {
  BY_COMMAND,
  destroyAll,
  machine,
  overview,
  powerOff,
  settled,
  silent,
  threeMachines,
  WITHIN,
} from './support/three-machines.ts';
import { Writer } from './support/writer.ts';

async function expectDismissed(old: TestCluster, host: string, how: string) {
  const dir = agentDir(old.home, 'test', host);
  const keepsOff = async (...command: string[]) =>
    expect(await old.cli(...command)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('would act on the cluster on the other machines'),
    });
  await keepsOff('destroy', '--yes');
  await old.cli('agent', '--background');
  await expect.poll(() => runningAgent(dir), WITHIN).toBeNull();
  const why = `this machine is no longer host ${host} of cluster test: the host was ${how}`;
  expect(await readFile(join(dir, 'agent.log'), 'utf8')).toContain(why);
  expect((await old.leftovers()).postmasters).toEqual([]);
  expect((await old.cli('status')).stderr).toContain(why);
  const again = await old.cli('agent', '--background');
  expect(again.stderr).toContain(why);
  expect(again.code).toBe(3);
  await keepsOff('down');
  expect((await old.cli('up', '--timeout', '20s')).code).toBe(3);
}

const opens = (uri: string): Promise<unknown> =>
  connectTo(targetsOf(uri)[0]!).then(
    (client) => client.end().then(() => 'open'),
    (error: { code?: string }) => error.code,
  );

describe('a cluster on three machines', () => {
  let machines: Awaited<ReturnType<typeof threeMachines>>;
  let targets: ReturnType<typeof targetsOf>;
  let writer: Writer;
  const serversAt = async (at: TestCluster, ...members: string[]) =>
    (await Promise.all(members.map((name) => at.uri('--member', name)))).flatMap(targetsOf);
  const expectCommits = async () => {
    const before = writer.acknowledgements.count;
    await expect.poll(() => writer.acknowledgements.count, WITHIN).toBeGreaterThan(before);
  };

  beforeAll(async () => {
    machines = await threeMachines('replica');
    targets = await serversAt(machines.h1, 'n1', 'n2');
    writer = await Writer.start({ targets: () => targets, pauseMs: 50 });
  });
  afterAll(async () => {
    await writer?.stop();
    await destroyAll();
  });

  test('replaces a silent machine, whose servers do not count when it returns', async () => {
    const { h1, h3, file } = machines;
    const refused = await h1.cli('host', 'replace', 'h3');
    expect(refused.stderr).toContain('host h3 answers');
    expect(refused.code).toBe(3);
    expect(await h3.cli('destroy', '--yes')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('has only joined'),
    });

    // The replica only freezes, so that it later returns without an agent that could stop it.
    const [before] = (await h1.status()).groups;
    const frozen = withDescendants([before!.members[2]!.pid!]);
    await h3.killAgent('h3');
    signal(frozen, 'SIGSTOP');
    await silent(h1, 'h3');
    const { token } = await h1.must<{ token: string }>(
      ...'host replace h3 --address 127.0.0.4 --keep-credentials'.split(' '),
    );
    expect(await readFile(file, 'utf8')).toContain('h3: { address: 127.0.0.4');
    expect(overview(await h1.status())).toMatchObject({
      reason: 'n3 is waiting for host h3 to join',
      agents: ['h1', 'h2'],
      voters: ['n1', 'n2', 'n3 without a vote'],
    });

    // This precedes the join, because both n3 would share a cgroup on this computer.
    signal(frozen, 'SIGCONT');
    const old = memberDir(h3.home, 'test', 'h3', 'main', 'n3');
    await expect
      .poll(() => readFile(join(old, 'log', 'postgresql.log'), 'utf8'), WITHIN)
      .toContain('password authentication failed for user "pgorbit_replication"');
    await expectDismissed(h3, 'h3', 'replaced');
    expect(identify(before!.routers[2]!.pid!)).toBeNull();
    expect(existsSync(join(old, 'storage', 'data', 'PG_VERSION'))).toBe(true);

    await (await machine(4)).must('agent', '--join', token);
    await settled(h1, ['h1', 'h2', 'h3'], ['n1', 'n2', 'n3']);
    expect(await opens(await h1.uri('--member', 'n3'))).toBe('open');
    expect((await h1.cli('status')).stdout).toMatch(/healthy.*pgorbit rotate credentials/s);
    await expectCommits();
  });

  test('removes the first host, which had the primary, from another one', async () => {
    const { h1, h2 } = machines;
    const uri = await h1.uri('--member', 'n2');
    await powerOff(h1, 'h1');
    await silent(h2, 'h1');
    const removed = await h2.cli('host', 'remove', 'h1', '--force');
    expect(removed.stderr).toMatch(/this changes the passwords.*certificate authority.*apply/s);
    expect(removed.code, removed.stderr).toBe(0);
    await settled(h2, ['h2', 'h3'], ['n2', 'n3']);
    expect((await h2.status()).credentials).toBeUndefined();
    await expect.poll(() => opens(uri), WITHIN).toBe('28P01');
    await h2.must('host', 'remove', 'h1', '--force');

    // It no longer trusts the authority of the other agents.
    await expectDismissed(h1, 'h1', 'removed');
    targets = await serversAt(h2, 'n2', 'n3');
    await expectCommits();
    await writer.stop();
    expect((await writer.verify()).missing).toEqual([]);
  });
});

describe('another cluster', () => {
  afterAll(destroyAll);

  test('takes the vote of a silent host that was deleted from the manifest', async () => {
    const { h1, file } = await threeMachines('replica');
    await powerOff(h1, 'h3');
    await silent(h1, 'h3');
    // Neither command can finish without h3.
    const removing = h1.start(['remove', 'n3']);
    let stderr = '';
    removing.child.stderr!.on('data', (text) => (stderr += text));
    await expect
      .poll(() => stderr, WITHIN)
      .toContain('`pgorbit host remove h3 --force`')
      .finally(() => removing.stop());
    await writeFile(file, (await readFile(file, 'utf8')).replace(/^ {2}h3:.*\n/m, ''));
    const applying = h1.start(['up', file]);
    await expect
      .poll(async () => (await h1.must<{ hosts: unknown[] }>('host', 'ls')).hosts[2], BY_COMMAND)
      .toMatchObject({ host: 'h3', voter: false, members: ['n3'] })
      .finally(() => applying.stop());
    await h1.must('host', 'remove', 'h3', '--force');
    await h1.must('up');
    await settled(h1, ['h1', 'h2'], ['n1', 'n2']);
  });
});
