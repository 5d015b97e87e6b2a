/** How replicas, loggers and standbys get to the new system in a major upgrade. */
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import { sendSignal } from '../src/system/proc.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { amcheck, dumpOf, SAMPLE, UPGRADE } from './support/major-upgrade.ts';
import { quorumManifest, sharedManifest } from './support/manifest.ts';
import { runProgram } from './support/program.ts';

const LONG = { timeout: 600_000 };
const settings = { shared_buffers: '16MB' };
const run = ([file, ...args]: string[]) => runProgram(file!, args);

/** A standby's sequences are ahead of the primary's, and an upgrade may drop `pg_attver`. */
const sampleAt = async (uri: string): Promise<string> =>
  (await dumpOf(run, uri)).replaceAll(/^.*(setval\(|pg_attver=).*\n/gm, '');

async function open(manifest: (cluster: TestCluster) => string): Promise<TestCluster> {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  await cluster.up(manifest(cluster));
  await askMember(cluster, `${SAMPLE} alter table shop.cache set logged`);
  return cluster;
}

const quorum = ({ firstPort }: TestCluster): string =>
  quorumManifest({ version: 15, firstPort, settings });

const standby = ({ firstPort }: TestCluster, number: number, rest: string): string =>
  `      s${number}: { role: standby, port: ${firstPort + 25 + number}, ${rest} }\n`;

const membersWith = async (cluster: TestCluster, wanted: string): Promise<(string | null)[]> =>
  (await cluster.events())
    .filter(({ kind }) => kind === wanted)
    .map(({ member }) => member ?? null)
    .sort();

/** Every member with data runs this version, has the sample, and receives new rows. */
async function expectWhole(cluster: TestCluster, major: number, dump: string): Promise<void> {
  await cluster.waitHealthy();
  const mark = `mark_${Date.now()}`;
  await askMember(cluster, `create table ${mark} ()`);
  for (const { name, role } of (await cluster.group()).members) {
    if (role === 'logger') continue;
    await expect.poll(() => askMember(cluster, `select to_regclass('${mark}')`, name)).toBe(mark);
    expect(await askMember(cluster, 'show server_version', name)).toMatch(`${major}.`);
    const uri = await cluster.uri('--member', name);
    expect(await sampleAt(uri)).toBe(dump);
    await amcheck(run, uri);
  }
}

const suite = needingBuilds('the other members in a major upgrade', 15, 18);
const whyNot = await whyNoNetworkVolumes();

describe.skipIf(suite.skip)(`${suite.name}`, () => {
  test('reuse their files, also after an absence, and follow a rollback', LONG, async () => {
    const cluster = await open(
      (one) =>
        quorum(one).replace(
          'hosts: {',
          `hosts: { far: { address: 127.0.0.1, port: ${one.firstPort + 3} },`,
        ) +
        standby(one, 1, `host: h3, source: logger, path: ${join(one.volume, 's1')}`) +
        standby(one, 2, 'host: far, source: replica') +
        standby(one, 3, 'host: h2'),
    );
    const dump = await sampleAt(await cluster.uri());
    await expectWhole(cluster, 15, dump);
    const upgrading = cluster.start(UPGRADE);
    onTestFinished(() => void upgrading.stop());
    const step = async () => (await cluster.group()).restore?.step;
    // s3 misses the end of the old WAL. The server of s2 replays it, but outlives its agent.
    await expect.poll(step, { timeout: 200_000 }).toBe('prepare');
    await askMember(cluster, 'select pg_wal_replay_pause()', 's3');
    await expect.poll(step, { timeout: 200_000 }).toBe('stop');
    await cluster.killAgent('far');
    const version = () => askMember(cluster, 'show server_version', 'n2');
    await expect.poll(version, { timeout: 200_000 }).toMatch(/^18\./);
    await askMember(cluster, 'create table later as select generate_series(1, 1000)');
    await cluster.must('agent', '--background', '--host', 'far');
    await upgrading.ended;
    await expectWhole(cluster, 18, dump);
    expect(await membersWith(cluster, 'files-reused')).toEqual(['n2', 's1', 's2']);
    expect(await membersWith(cluster, 'reuse-impossible')).toEqual(['s3']);
    expect(await membersWith(cluster, 'upgrade-unreplicated')).toEqual([]);
    await cluster.must('upgrade', '--rollback', '--accept-loss');
    await expectWhole(cluster, 15, dump);
  });

  test('take over with the first commit, if the primary is lost right after it', LONG, async () => {
    const cluster = await open(quorum);
    const dump = await sampleAt(await cluster.uri());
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

  test('keep their old data until they have the new ones', LONG, async () => {
    const cluster = await open(quorum);
    const dump = await sampleAt(await cluster.uri());
    const upgrading = cluster.start(UPGRADE);
    onTestFinished(() => void upgrading.stop());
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
    expect(await cluster.primary()).toMatchObject({ name: 'n2' });
    await cluster.must('up');
    await expectWhole(cluster, 15, dump);
  });

  const network = `are cloned on a network volume${whyNot === null ? '' : ` (skipped: ${whyNot})`}`;
  test.skipIf(whyNot !== null)(`${network}`, LONG, async () => {
    const cluster = await open((one) => {
      const { firstPort, volume } = one;
      const stored = { volume, storedOn: 'h3', size: '2GB', replicas: 1, hosts: 3 };
      return (
        sharedManifest({ version: 15, firstPort, settings, ...stored }) +
        standby(one, 1, 'host: h3, source: replica')
      );
    });
    const dump = await sampleAt(await cluster.uri());
    await cluster.must(...UPGRADE);
    await expectWhole(cluster, 18, dump);
    expect(await membersWith(cluster, 'files-reused')).toEqual(['s1']);
    await cluster.must('upgrade', '--rollback', '--accept-loss');
    await expectWhole(cluster, 15, dump);
  });
});
