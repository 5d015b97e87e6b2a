/** A tour in which a server of Debian moves into a cluster, then to PostgreSQL 18, and back. */
import { expect } from 'vitest';
import type { MajorOutcome } from '../../src/control/operate/major-upgrade.ts';
import { fullBuild } from '../../src/engine/testing/full-builds.ts';
import { askMember } from '../support/ask.ts';
import type { TestCluster } from '../support/cluster.ts';
import { runAt } from '../support/transfers.ts';
import { UPGRADE } from '../support/major-upgrade.ts';
import { adoptedManifest, DebianServer, needing, queryAt } from '../support/old-servers.ts';
import type { Writer } from '../support/writer.ts';
import { asOwner } from './tripwire.ts';
import { healthy, Tour, WAIT } from './tour.ts';

const tour = new Tour(
  needing('', 'pg_createcluster').skip ? 'needs pg_createcluster and PostgreSQL 15' : null,
);
const { step } = tour;
const no18 = fullBuild(18) === null ? 'PGORBIT_POSTGRES_18 names no full build' : null;

let cluster: TestCluster;
let old: DebianServer;
let writer: Writer;
/** How many commits were acknowledged before the upgrade began. */
let beforeUpgrade: number;

const alterWired = (action: string): Promise<unknown> =>
  queryAt(
    asOwner({ ...old.target, port: cluster.firstPort + 20 }),
    `alter table wired.plain ${action}`,
  );

async function expectMajor(major: number): Promise<void> {
  expect(await healthy(cluster)).toMatchObject({ major });
  for (const name of ['n1', 'n2'])
    expect(await askMember(cluster, 'show server_version', name)).toMatch(RegExp(`^${major}\\.`));
}

step('`adopt` creates a cluster that follows the server', async () => {
  cluster = await tour.open();
  old = await DebianServer.create(cluster);
  const router = { ...old.target, port: cluster.firstPort + 20 };
  writer = await tour.startWriter(async () => [old.target, router]);
  await cluster.must('adopt', old.uri, await adoptedManifest(cluster));
  expect(await cluster.call('GET /v1/status', {})).toMatchObject({
    adoption: { phase: 'following' },
    groups: [{ primary: null }],
  });
  await expect
    .poll(() => old.query('select state from pg_stat_replication'), WAIT)
    .toEqual([{ state: 'streaming' }]);
  await expect(cluster.must('add', 'database', 'blog')).rejects.toThrow('only follows');
});

step('`adopt --finish` stops the server, and takes its place', async () => {
  await cluster.must('adopt', '--finish', '--stop-command', old.command('stop -m fast'));
  await expect(old.query('select')).rejects.toThrow('ECONNREFUSED');
  await expectMajor(15);
  expect(await cluster.call('GET /v1/status', {})).not.toHaveProperty('adoption');
  await cluster.must('add', 'database', 'blog');
});

step(
  '`upgrade --major --rehearse` forecasts the pause, and stops nothing',
  async () => {
    // Some releases of 18 can't take composite values over.
    await alterWired('drop pair');
    const pids = await cluster.pids();
    const { groups } = await tour.upgrade<MajorOutcome>(cluster, ...UPGRADE, '--rehearse');
    expect(groups[0]!.rehearsal!.pauseMs).toBeGreaterThan(0);
    await expectMajor(15);
    expect(await cluster.pids()).toEqual(pids);
  },
  no18,
);

step(
  '`upgrade --major` moves both servers to 18',
  async () => {
    beforeUpgrade = writer.acknowledgements.count;
    await tour.upgrade(cluster, ...UPGRADE);
    await expectMajor(18);
    const owner = await cluster.uri('--user', 'blog', '--db', 'blog');
    expect(await runAt(owner, 'select user')).toEqual([['blog']]);
    await expect.poll(() => cluster.status(), WAIT).not.toHaveProperty('drift');
  },
  no18,
);

step(
  'after `down` and `up`, the agent looks into tables with composite values',
  async () => {
    await alterWired('add pair pair');
    await cluster.must('down');
    const since = new Date().toISOString();
    await cluster.must('up');
    const owner = asOwner({ ...old.target, port: (await cluster.primary()).port });
    const scanned = `select from pg_stat_user_tables where relname = 'plain' and last_seq_scan > '${since}'`;
    await expect.poll(() => queryAt(owner, scanned), WAIT).toHaveLength(1);
  },
  no18,
);

step(
  '`upgrade --rollback` returns to 15, and gives up only the later commits',
  async () => {
    await tour.stopWriter();
    await cluster.must('upgrade', '--rollback', '--accept-loss');
    await expectMajor(15);
    expect((await writer.verify()).missing[0]).toBeGreaterThan(beforeUpgrade);
    await tour.startWriter(async () => [{ ...old.target, port: cluster.firstPort + 20 }]);
  },
  no18,
);
