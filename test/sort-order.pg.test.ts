/** The hosts get another ICU behind pgorbit's back, as by an update of their operating system. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { fullBuild, needingBuilds } from '../src/engine/testing/full-builds.ts';
import { agentDir } from '../src/system/home.ts';
import { VERSIONS } from '../src/wal/testing/postgres.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { targetsOf } from './support/connect.ts';
import { quorumManifest } from './support/manifest.ts';
import { queryAt } from './support/old-servers.ts';

const WAIT = { timeout: 90_000, interval: 500 };
const CODE = 'sort-order-changed';
const { name, skip } = needingBuilds('another sort order', 18);

describe.skipIf(skip)(`${name}`, () => {
  let cluster: TestCluster;
  const choose = (host: string, bin: string): Promise<void> =>
    writeFile(
      join(agentDir(cluster.home, 'test', host), 'builds.json'),
      JSON.stringify({ builds: [{ major: 18, bin, source: 'installed' }] }),
    );
  async function update(...hosts: string[]): Promise<void> {
    await cluster.must('down');
    for (const host of hosts) await choose(host, fullBuild(18)!);
    await cluster.must('up');
  }
  const resorted = async (): Promise<string[]> =>
    (await cluster.group()).members.flatMap((member) =>
      member.problems.some(({ code }) => code === CODE) ? member.name : [],
    );
  async function readers(): Promise<string[]> {
    const [target] = targetsOf(await cluster.uri('--endpoint', 'ro'));
    const sql = "select current_setting('cluster_name') as name, pg_sleep(0.2)";
    const answers = await Promise.all(Array.from({ length: 8 }, () => queryAt(target!, sql)));
    return [...new Set(answers.map(([row]) => (row as { name: string }).name))].sort();
  }

  beforeAll(async () => {
    // The embedded build has ICU 60, and any other a later one.
    const PATH = `${VERSIONS[18]}:${process.env['PATH']}`;
    cluster = await TestCluster.open({ env: { PATH } });
    const { firstPort } = cluster;
    await cluster.up(
      quorumManifest({ firstPort, version: 18 })
        .replace('role: logger', 'role: replica')
        .replace(
          '    members:',
          `    router: { rw: ${firstPort + 30}, ro: ${firstPort + 31}, split: ${firstPort + 32} }\n    members:`,
        ),
    );
    await askMember(
      cluster,
      `create table words (word text collate "de-x-icu" primary key); insert into words values ('a')`,
    );
  });
  afterAll(() => cluster?.destroy());

  test('a replica that sorts differently gets no reads, and another one takes over', async () => {
    await update('h2');
    await expect.poll(resorted, WAIT).toEqual(['n2']);
    expect(await cluster.group()).toMatchObject({
      state: 'degraded',
      reason: expect.stringMatching(/ICU locale "de" .* \(public\.words_pkey\)/),
    });
    expect(await cluster.events()).toContainEqual(
      expect.objectContaining({ kind: CODE, member: 'n2' }),
    );
    await expect.poll(readers, WAIT).toEqual(['n3']);
    await cluster.kill('n1');
    await expect.poll(async () => (await cluster.group()).primary, WAIT).toBe('n3');
  });

  test('if all have changed, the replicas serve reads, and the advised statements end it', async () => {
    await update('h1', 'h3');
    await expect.poll(resorted, WAIT).toEqual(['n1', 'n2', 'n3']);
    await expect.poll(readers, WAIT).toEqual(['n1', 'n2']);
    const { hint } = (await cluster.primary()).problems.find(({ code }) => code === CODE)!;
    for (const [, statement] of hint.matchAll(/`(.*?)`/g)) await askMember(cluster, statement!);
    await expect.poll(resorted, WAIT).toEqual([]);
    await cluster.waitHealthy();
  });
});
