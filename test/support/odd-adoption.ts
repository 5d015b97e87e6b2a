/** Tests that everything works with data that pgorbit has not created. */
/* oxlint-disable max-lines-per-function, vitest/expect-expect, vitest/no-conditional-tests, vitest/valid-expect -- as in test files */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { SurveyReport } from '../../src/control/adopt/survey/survey.ts';
import { listClusters } from '../../src/common/client/admin.ts';
import { fullBuild, needingBuilds } from '../../src/engine/testing/full-builds.ts';
import { TestCluster } from './cluster.ts';
import { type Target, targetsOf } from './connect.ts';
import { OddServer } from './odd-server.ts';
import { queryAt } from './old-servers.ts';
import { knownUri } from './known-uris.ts';

const SLOW = { timeoutMs: 360_000 };
const PATIENT = { timeout: 120_000, interval: 250 };

export async function manifestFile(cluster: TestCluster, text: string): Promise<string> {
  const file = join(cluster.folder, 'work', 'odd.yaml');
  await writeFile(file, text);
  return file;
}

export function describeOddAdoption({
  major,
  segmentMb,
}: {
  major: number;
  segmentMb: number;
}): void {
  const { name, skip } = needingBuilds(
    `an odd PostgreSQL ${major} with WAL segments of ${segmentMb} MB`,
    major,
  );
  describe.skipIf(skip)(`${name}`, { timeout: 480_000 }, () => {
    let cluster: TestCluster;
    let odd: OddServer;
    let manifest: string;
    let repository: string;
    let roles: unknown;
    let written = 0;

    const ROLES = `select rolname, rolsuper, rolpassword from pg_authid
      where rolname !~ '^(pg|pgorbit)_' order by 1`;
    const admin = async (...args: string[]): Promise<Target> =>
      targetsOf(await knownUri(cluster, '--db', 'shop', ...args))[0]!;
    const onPrimary = async (text: string): Promise<object[]> =>
      queryAt(await admin('--member', (await cluster.primary()).name), text);
    /** Writes rows, and ends a WAL segment. */
    async function write(): Promise<void> {
      await onPrimary("insert into pay select g, repeat('é', 500) from generate_series(1, 3000) g");
      await onPrimary('select pg_switch_wal()');
      written += 3000;
    }
    async function hasAllRows(...args: string[]): Promise<void> {
      const target = await admin(...args);
      const count = "select count(*)::int from pay where note like 'é%'";
      await expect.poll(() => queryAt(target, count), PATIENT).toEqual([{ count: written }]);
    }

    beforeAll(async () => {
      cluster = await TestCluster.open();
      odd = await OddServer.create(cluster, fullBuild(major)!, segmentMb);
      await odd.query(
        'template1',
        'drop database postgres',
        `create tablespace fast location '${odd.folder}/fast'`,
        'create database shop',
        "create role postgres login password 'plain'",
        "create role app login password 'new'",
        "set password_encryption = md5; create role legacy login password 'old'",
        "create role stranger login password 'new'",
        "alter database template1 set bytea_output = 'escape'",
        "alter system set datestyle = 'German'",
        "alter system set primary_conninfo = 'host=/nowhere password=hunter2'",
        `alter role "The Boss" set timezone = 'UTC'`,
      );
      await odd.query(
        'shop',
        'create table pay (id int, note text) tablespace fast',
        "insert into pay values (0, 'é')",
      );
      written = 1;
      await odd.control('stop');
      await odd.start('max_locks_per_transaction=70', 'app.flag=on');
      roles = await odd.query('shop', ROLES);
      repository = join(cluster.folder, 'repository');
      await mkdir(repository);
      const port = (i: number): number => cluster.firstPort + i;
      manifest = await manifestFile(
        cluster,
        `cluster: test
engine: { bin: ${fullBuild(major)} }
hosts:
${[1, 2, 3].map((i) => `  h${i}: { address: 127.0.0.1, port: ${port(i)} }`).join('\n')}
groups:
  main:
    storage: local
    commit: quorum
    router: { rw: ${port(20)}, ro: ${port(21)}, split: ${port(22)}, workers: 1 }
    archive: ${repository}
    members:
      n1: { host: h1, role: primary, port: ${port(11)} }
      n2: { host: h2, role: replica, port: ${port(12)} }
      n3: { host: h3, role: logger, port: ${port(13)} }
`,
      );
    });
    afterAll(() => cluster?.destroy());

    test('the dry run describes it, and changes nothing', async () => {
      const report = await cluster.must<SurveyReport>('adopt', odd.uri(), manifest, '--dry-run');
      expect(report.facts).toMatchObject({
        major,
        timeline: 2,
        checksums: false,
        walSegmentBytes: segmentMb * 1024 ** 2,
        bootstrapSuperuser: 'The Boss',
      });
      expect(report.warnings.map(({ kind }) => kind)).toEqual([
        'md5',
        'socket',
        'checksums',
        'tablespaces',
        'database',
      ]);
      expect(JSON.stringify(report)).not.toMatch(/odd(\/|%2F)p|hunter2/);
      expect(await listClusters(cluster.home)).toEqual([]);
    });

    test('it is adopted, and applications see the same settings and passwords', async () => {
      const adopted = await cluster.start(['adopt', odd.uri(), manifest], SLOW).ended;
      expect(adopted.code, adopted.stderr).toBe(0);
      await odd.control('stop');
      await cluster.must('adopt', '--finish');
      await cluster.waitHealthy();
      await hasAllRows();
      expect(await onPrimary(ROLES)).toEqual(roles);
      const direct = await admin('--member', (await cluster.primary()).name);
      const routed = await admin('--endpoint', 'rw');
      const settings = `select array(select current_setting(name) from unnest(
        '{timezone,datestyle,app.mode,app.flag,max_locks_per_transaction}'::text[]) name) as all`;
      for (const target of [
        { ...routed, user: 'app', password: 'new' },
        { ...direct, user: 'legacy', password: 'old' },
      ])
        expect(await queryAt(target, settings)).toEqual([
          { all: ['Asia/Tokyo', 'German, DMY', '0640', 'on', '70'] },
        ]);
      await expect(queryAt({ ...routed, user: 'legacy', password: 'old' }, '')).rejects.toThrow(
        'MD5',
      );
      await expect(queryAt({ ...routed, user: 'stranger', password: 'new' }, '')).rejects.toThrow(
        'rejects',
      );
    });

    test('a backup is taken, and a failed primary is rewound', async () => {
      await write();
      await cluster.must('backup');
      await write();
      const { name: failed } = await cluster.primary();
      await cluster.killWithAgent(failed);
      await expect.poll(async () => (await cluster.primary()).name, PATIENT).not.toBe(failed);
      await expect.poll(() => onPrimary('checkpoint'), PATIENT).toEqual([]);
      await write();
      await cluster.must('up');
      await cluster.waitHealthy({ members: 3, timeoutMs: PATIENT.timeout });
      const kinds = (await cluster.events()).map(({ kind }) => kind);
      expect(kinds).toContain('rewound');
      expect(kinds).not.toContain('rewind-impossible');
      await hasAllRows('--member', failed);
    });

    test('the logger alone completes a majority', async () => {
      const { name: replica } = (await cluster.group()).members.find(
        ({ role }) => role === 'replica',
      )!;
      await cluster.must('stop', replica);
      await write();
      await cluster.must('start', replica);
      await hasAllRows('--member', replica);
    });

    test('the backup and the archive restore all rows, and leave the old roles alone', async () => {
      const [{ lsn }] = (await onPrimary('select pg_current_wal_flush_lsn() as lsn')) as [
        { lsn: string },
      ];
      const archived = async (): Promise<object[]> =>
        onPrimary(`select '${(await cluster.group()).archive?.lsn}'::pg_lsn >= '${lsn}' as done`);
      await expect.poll(archived, PATIENT).toEqual([{ done: true }]);
      await cluster.must('backup', 'verify');
      await cluster.must('restore', '--cluster', 'test', '--from', repository, '--as', 'again');
      await hasAllRows('--cluster', 'again');
      expect(await queryAt(await admin('--cluster', 'again'), ROLES)).toEqual(roles);
      await cluster.must('destroy', '--cluster', 'again', '--yes');
    });

    const upgrade = needingBuilds('it moves on to PostgreSQL 18', 18);
    if (major < 18)
      test.skipIf(upgrade.skip)(`${upgrade.name}`, async () => {
        const args = ['upgrade', '--major', '18', '--bin', fullBuild(18)!];
        const upgraded = await cluster.start(args, SLOW).ended;
        expect(upgraded.code, upgraded.stderr).toBe(0);
        await cluster.waitHealthy({ members: 3, timeoutMs: PATIENT.timeout });
        await write();
        for (const member of ['n1', 'n2']) await hasAllRows('--member', member);
        expect(await onPrimary(ROLES)).toEqual(roles);
      });
  });
}
