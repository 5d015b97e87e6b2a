/**
 * A tour of what depends on the major version of PostgreSQL, which VERSION chooses: its catalogs,
 * protocols, WAL and files.
 */
import { expect } from 'vitest';
import { fullBuild } from '../src/engine/testing/full-builds.ts';
import type { MistakeList } from '../src/model/mistake.ts';
import { askMember } from './support/ask.ts';
import type { TestCluster } from './support/cluster.ts';
import { targetsOf } from './support/connect.ts';
import { quorumManifest } from './support/manifest.ts';
import { queryAt } from './support/old-servers.ts';
import { installPostgres19 } from './support/postgres-19.ts';
import { healthy, Tour, WAIT } from './tours/tour.ts';

const version = Number(process.env['VERSION'] ?? 17);
const bin = fullBuild(version);
const tour = new Tour(
  bin === null && version < 18 ? `PGORBIT_POSTGRES_${version} names no full build` : null,
);
const { step } = tour;
const SUM = 'select sum(n)::text from notes';

let cluster: TestCluster;
const ask = (sql: string, member?: string) => askMember(cluster, sql, member);

step(
  `\`up\` creates a quorum group of PostgreSQL ${version} with a logger, a router and backups`,
  async () => {
    cluster = await tour.open({
      PGORBIT_CLUSTER: 'test',
      PATH: [bin ?? [], process.env['PATH']].flat().join(':'),
    });
    const { firstPort, folder, home } = cluster;
    if (version === 19 && bin === null) await installPostgres19(home);
    await cluster.up(
      quorumManifest({ firstPort, version, ...(bin && { bin }) }).replace(
        '    members:',
        `    router: { rw: ${firstPort + 30}, ro: ${firstPort + 31}, split: ${firstPort + 32} }
    backup: { to: ${folder}/backups, full: "0 0 29 2 *" }
    members:`,
      ),
    );
    expect(await ask('show server_version')).toMatch(new RegExp(`^${version}`));
    await ask('create table notes as select generate_series(1, 1000) n');
    const router = targetsOf(await cluster.uri());
    await tour.startWriter(async () => router);
    await expect
      .poll(async () => (await cluster.group()).backups, WAIT)
      .toMatchObject({ last: { kind: 'full' }, running: null });
  },
);

step(
  '`add database` makes an owner who logs in through the router, and `top` answers',
  async () => {
    await cluster.must('add', 'database', 'shop');
    const [owner] = targetsOf(await cluster.uri('--user', 'shop'));
    expect(await queryAt(owner!, 'select current_user::text as name')).toEqual([{ name: 'shop' }]);
    await cluster.must('top');
  },
);

step('`switchover` makes the replica the primary', async () => {
  await cluster.must('switchover', 'n2');
  expect((await healthy(cluster)).primary).toBe('n2');
});

step('a killed primary is replaced', async () => {
  await cluster.kill('n2');
  await expect.poll(() => cluster.group(), WAIT).toMatchObject({ primary: 'n1' });
  expect((await healthy(cluster)).primary).toBe('n1');
});

step('a replica that was promoted by hand is rewound', async () => {
  const rewinds = async () =>
    (await cluster.events()).filter(({ kind }) => kind === 'rewound').length;
  const before = await rewinds();
  await ask('select pg_promote(false)', 'n2');
  await ask('update notes set n = 2 * n', 'n1');
  await expect.poll(rewinds, WAIT).toBeGreaterThan(before);
  await healthy(cluster);
  await expect.poll(() => ask(SUM, 'n2'), WAIT).toBe('1001000');
});

step(
  '`undo ls` finds a dropped table, and `undo` brings it back across two timelines',
  async () => {
    await ask('drop table notes');
    const { mistakes } = await cluster.must<MistakeList>('undo', 'ls');
    await cluster.must('undo', mistakes.find(({ kind }) => kind === 'drop-table')!.id, '--yes');
    expect(await ask(SUM)).toBe('1001000');
  },
);

if (version < 17)
  step('an incremental backup is refused, because PostgreSQL does not support it', async () => {
    expect(await cluster.cli('backup', '--incremental')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('incremental backups begin with 17'),
    });
  });

step('`backup` takes a backup, which `backup verify` reads and `restore --as` starts', async () => {
  await cluster.must('backup');
  expect(await cluster.must('backup', 'verify')).toMatchObject({ sound: true });
  await cluster.must('restore', '--as', 'copy');
  expect(await cluster.must('sql', '--cluster', 'copy', '-c', SUM)).toMatchObject({
    results: [{ rows: [['1001000']] }],
  });
});
