/** A cluster with the sample of major upgrades. The functions act on the one that was opened last. */
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import type { MajorOutcome } from '../../src/control/operate/major-upgrade.ts';
import { askMember } from './ask.ts';
import { TestCluster } from './cluster.ts';
import { targetsOf } from './connect.ts';
import { amcheck, dumpOf, SAMPLE, UPGRADE } from './major-upgrade.ts';
import { runProgram } from './program.ts';
import { Writer } from './writer.ts';

export const settings = {
  shared_buffers: '16MB',
  max_prepared_transactions: 2,
  wal_level: 'logical',
};
const run = ([file, ...args]: string[]) => runProgram(file!, args);

let cluster: TestCluster;
let uri: string;
let dump: string;

export const ask = (sql: string, member?: string) => askMember(cluster, sql, member);
export const manifestFile = (): string => join(cluster.folder, 'work', 'manifest.yaml');
const withRouter = (manifest: string): string =>
  manifest.replace('    members:', `    router: { rw: ${cluster.firstPort + 35} }\n    members:`);

export async function openCluster(): Promise<TestCluster> {
  cluster = await TestCluster.open();
  return cluster;
}

export async function fill(manifest: string): Promise<void> {
  await cluster.up(withRouter(manifest));
  await ask(SAMPLE);
  uri = await cluster.uri();
  dump = await dumpOf(run, uri);
}

export async function expectWhole(major: number): Promise<void> {
  const [group] = (await cluster.waitHealthy()).groups;
  for (const { name, role } of group!.members)
    if (role !== 'logger') expect(await ask('show server_version', name)).toMatch(`${major}.`);
  expect(await dumpOf(run, uri)).toBe(dump);
  await amcheck(run, uri);
}

/** Upgrades while clients write through the router. None of them may see an error. */
export async function upgradeUnderWrites(): Promise<void> {
  const targets = () => targetsOf(uri);
  const writer = await Writer.start({ targets, sessions: 2, answerMs: 170_000, pauseMs: 20 });
  onTestFinished(() => writer.stop());
  await expect.poll(() => writer.acknowledgements.count).toBeGreaterThan(10);
  const { groups } = await cluster.must<MajorOutcome>(...UPGRADE);
  expect(groups).toMatchObject([{ group: 'main', to: expect.stringMatching(/^18\./) }]);
  const { count } = writer.acknowledgements;
  await expect.poll(() => writer.acknowledgements.count).toBeGreaterThan(count + 2);
  await writer.stop();
  expect(writer.errors).toEqual([]);
  expect(await writer.verify()).toMatchObject({ missing: [], inDoubt: 0 });
}

export async function expectRefusal(args: string[], words: string | RegExp): Promise<void> {
  const { term } = await cluster.group();
  const { code, stderr } = await cluster.cli(...args);
  expect(stderr).toMatch(words);
  expect(code).not.toBe(0);
  expect(await cluster.group()).toMatchObject({ term, major: 15, operation: null });
}
