/** The primary is lost right after the switch of a major upgrade. The tests build on each other. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import { sendSignal } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { UPGRADE } from './support/major-upgrade.ts';
import { expectWhole, fill, LONG, quorum, sampleAt } from './support/upgraded-followers.ts';

const suite = needingBuilds('the other members in a major upgrade', 15, 18);

describe.skipIf(suite.skip)(`${suite.name}`, () => {
  let cluster: TestCluster;
  let dump: string;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    await fill(cluster, quorum(cluster));
    dump = await sampleAt(await cluster.uri());
  });
  afterAll(() => cluster?.destroy());

  test('keep their old data until they have the new ones', LONG, async () => {
    const upgrading = cluster.start(UPGRADE);
    onTestFinished(async () => void (await upgrading.stop('SIGKILL')));
    const step = async () => (await cluster.group()).restore?.step;
    await expect.poll(step, { timeout: 200_000 }).toBe('stop');
    await cluster.killAgent('h2');
    const version = () => askMember(cluster, 'show server_version', 'n1');
    await expect.poll(version, { timeout: 200_000 }).toMatch(/^18\./);
    await cluster.killWithAgent('n1');
    await cluster.must('agent', '--background', '--host', 'h2');
    const waits = async () => (await cluster.member('n2')).state;
    await expect.poll(waits, { timeout: 120_000 }).toBe('attaching');
    await cluster.must('upgrade', '--rollback', '--accept-loss');
    // The first command is usually still waiting for the members.
    const { code, stdout, stderr } = await upgrading.ended;
    expect(code === 0, stderr).toBe(stdout.includes('now runs PostgreSQL 18'));
    expect(await cluster.primary()).toMatchObject({ name: 'n2' });
    await cluster.must('up');
    await expectWhole(cluster, 15, dump);
  });

  test('take over with the first commit, if the primary is lost right after it', LONG, async () => {
    await cluster.must('switchover', '--to', 'n1', '--accept-loss');
    await cluster.waitHealthy();
    const [target] = targetsOf(await cluster.uri('--member', 'n1'));
    const upgrading = cluster.cli(...UPGRADE);
    let postmaster = 0;
    const commit = async (): Promise<boolean> => {
      const client = await connectTo(target!, { connectMs: 5_000, queryMs: 100_000 });
      try {
        const { rows } = await client.query<{ version: string; file: string }>(
          `select version(), pg_read_file('postmaster.pid') as file`,
        );
        if (!rows[0]!.version.startsWith('PostgreSQL 18.')) return false;
        postmaster = Number.parseInt(rows[0]!.file, 10);
        await client.query('create table first_commit ()');
        return true;
      } finally {
        drop(client);
      }
    };
    await expect.poll(commit, { timeout: 300_000, interval: 100 }).toBe(true);
    await cluster.killAgent('h1');
    sendSignal(postmaster, 'SIGKILL');
    await upgrading;
    const primary = async () => (await cluster.primary()).name;
    await expect.poll(primary, { timeout: 120_000 }).toBe('n2');
    expect(await askMember(cluster, `select to_regclass('first_commit')`)).toBe('first_commit');
    await cluster.must('up');
    await expectWhole(cluster, 18, dump);
  });
});
