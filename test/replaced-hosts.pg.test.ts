/** New machines take the addresses of lost ones. The tests run in order on one cluster. */
import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { clusterDir } from '../src/system/home.ts';
import type { TestCluster } from './support/cluster.ts';
import {
  BY_COMMAND,
  destroyAll,
  machine,
  powerOff,
  settled,
  silent,
  threeMachines,
  WITHIN,
} from './support/three-machines.ts';

let h1: TestCluster;
let h2: TestCluster;
let h3: TestCluster;

beforeAll(async () => {
  ({ h1, h2, h3 } = await threeMachines('logger'));
});
afterAll(destroyAll);

test("replaces a logger's machine in place, after an interrupted attempt", async () => {
  await powerOff(h1, 'h3');
  await rename(clusterDir(h3.home, 'test'), join(h3.folder, 'away'));
  await silent(h1, 'h3');
  const first = h1.start(['host', 'replace', 'h3']);
  await expect.poll(async () => (await h1.status()).agents.length, WITHIN).toBe(2);
  first.child.kill('SIGKILL');
  await first.ended;
  const { token } = await h1.must<{ token: string }>('host', 'replace', 'h3');
  await h3.must('agent', '--join', token);
  await h1.must('up');
  await settled(h1, ['h1', 'h2', 'h3'], ['n1', 'n2', 'n3']);
  expect((await h1.status()).credentials).toBeUndefined();
});

test('replaces the first host, which had the primary, at the same address', async () => {
  await powerOff(h1, 'h1');
  await silent(h2, 'h1');
  const { token } = await h2.must<{ token: string }>('host', 'replace', 'h1');
  h1 = await machine(1);
  await h1.must('agent', '--join', token);
  await settled(h2, ['h1', 'h2', 'h3'], ['n1', 'n2', 'n3']);
  await h2.must('switchover', '--to', 'n1');
  await h2.must('sql', '-c', 'create table written ()');
});

test("the new logger's votes count: the cluster outlives the next loss, but not a second one", async () => {
  await settled(h1, ['h1', 'h2', 'h3'], ['n1', 'n2', 'n3']);
  await h1.must('sql', '-c', 'create table kept as select 1 as one');
  await powerOff(h1, 'h1');
  await silent(h3, 'h1');
  await h3.must('host', 'remove', 'h1', '--force', '--keep-credentials');
  expect(await h3.must('sql', '-c', 'table kept')).toMatchObject({
    results: [{ rows: [['1']] }],
  });
  await h3.must('rotate', 'credentials');
  expect((await h3.status()).credentials).toBeUndefined();
  await powerOff(h3, 'h2');
  await expect
    .poll(async () => (await h3.status()).groups[0]!.reason, BY_COMMAND)
    .toContain('1 of 2 agents answers');
  const refused = await h3.cli('host', 'remove', 'h2', '--force');
  expect(refused.stderr).toContain('no majority');
  expect(refused.code).toBe(3);
});
