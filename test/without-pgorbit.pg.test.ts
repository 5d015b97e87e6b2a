/** Follows docs/reference/without-pgorbit.md as it is printed, after the cluster is destroyed. */
import { mkdir, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { lacking } from '../src/backup/testing/programs.ts';
import { fullBuild } from '../src/engine/testing/full-builds.ts';
import type { PlainBackup } from '../src/jobs/stored.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { giveTo, giveTree, postgresOsUser } from '../src/system/os-user.ts';
import { LONG_NOTE } from '../src/system/testing/long-tests.ts';
import { askMember } from './support/ask.ts';
import { ROOT } from './support/built.ts';
import { TestCluster } from './support/cluster.ts';
import { queryAt } from './support/old-servers.ts';
import { runProgram } from './support/program.ts';
import { buildRelease, install, missingRelease } from './support/releases.ts';

const RELEASE_0_4_0 = 'b3f195a2';
/** That release can't compress with a Node that has a libzstd of its own. */
const SHARED_NODE = process.env['PGORBIT_SHARED_NODE'];

async function stepsOf(page: string): Promise<string[]> {
  const text = await readFile(join(ROOT, 'docs/reference', page), 'utf8');
  return [...text.matchAll(/```sh\n([^]*?)```/g)].map(([, step]) => step!);
}

interface Case {
  what: string;
  major: 15 | 18;
  isPacked: boolean;
  release?: string;
  isLong?: boolean;
}

const CASES: Case[] = [
  { what: 'encrypted and compressed, with incremental backups', major: 18, isPacked: true },
  {
    what: 'that 0.4.0 has encrypted',
    major: 18,
    isPacked: true,
    release: RELEASE_0_4_0,
    isLong: true,
  },
  {
    what: 'of plain files from 0.4.0',
    major: 15,
    isPacked: false,
    release: RELEASE_0_4_0,
    isLong: true,
  },
];

test('the Chinese page has the same steps', async () => {
  expect(await stepsOf('without-pgorbit.zh-CN.md')).toEqual(await stepsOf('without-pgorbit.md'));
});

for (const one of CASES) {
  const absent =
    lacking('age', 'zstd') ?? (fullBuild(one.major) ? null : `no full build of ${one.major}`);
  const note =
    (one.isLong && LONG_NOTE) ||
    (absent && ` (skipped: ${absent})`) ||
    (one.release && one.isPacked && !SHARED_NODE && ' (needs PGORBIT_SHARED_NODE)') ||
    (one.release && missingRelease(one.release)?.replace(/.+/, ' ($&)')) ||
    '';
  test.skipIf(note !== '')(
    `a repository ${one.what} gives a time after a switchover, and its end${note}`,
    () => followRecipe(one),
  );
}

/** Fills a repository, destroys the cluster, and returns the variables of the recipe. */
async function leaveRepository(
  cluster: TestCluster,
  { major, isPacked, release }: Case,
): Promise<Record<string, string>> {
  const [to, key] = [join(cluster.folder, 'backups'), join(cluster.folder, 'key')];
  const port = cluster.firstPort;
  const ask = (sql: string): Promise<string | null> => askMember(cluster, sql);
  const backUp = async (...args: string[]): Promise<string> =>
    (await cluster.must<{ backup: PlainBackup }>('backup', ...args)).backup.label;
  if (isPacked) await cluster.must('backup', 'keygen', key);
  // With a standby, the switchover skips the number of a timeline.
  await cluster.up(`cluster: test
engine: { bin: ${fullBuild(major)} }
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  main:
    storage: local
    commit: quorum
    router: { rw: ${port + 30}, ro: ${port + 31}, split: ${port + 32} }
    settings: { shared_buffers: 16MB, work_mem: 7MB, wal_level: logical${major >= 17 ? ', summarize_wal: on' : ''} }
    backup: { to: ${to}${release ? '' : ', full: never'}${isPacked ? `, key_file: ${key}, compression: zstd` : ''} }
    members:
      n1: { role: primary, port: ${port + 20} }
      n2: { role: replica, port: ${port + 21} }
      n3: { role: standby, port: ${port + 22} }
`);
  await ask("create role app login password 'secret'");
  await ask("create table notes as select 'full' note; grant all on notes to app");
  const FULL = await backUp('--source', major >= 17 ? 'primary' : 'replica');
  await ask("insert into notes values ('incremental')");
  const incremental = (): Promise<string> => backUp('--incremental', '--source', 'primary');
  const INCREMENTAL = major >= 17 ? `${await incremental()} ${await incremental()}` : '';
  await cluster.must('switchover', '--to', 'n2');
  await ask("insert into notes values ('switched')");
  const TARGET = (await ask('select clock_timestamp()::text'))!;
  await ask("insert into notes values ('too late')");
  const end = parseLsn((await ask('select pg_current_wal_flush_lsn()'))!);
  await expect
    .poll(async () => parseLsn((await cluster.group()).archive?.lsn ?? '0/0'))
    .toBeGreaterThanOrEqual(end);
  await cluster.must('destroy', '--yes');
  const SYSTEM = join(
    to,
    (await readdir(to)).find((name) => name.startsWith('test-main-'))!,
  );
  const archived = await readdir(join(SYSTEM, 'wal'));
  expect(archived.filter((name) => name.endsWith('.history'))).toEqual(['00000003.history']);
  expect(archived.sort().at(-1)).toMatch(/^00000003.*\.partial$/);
  const user = await postgresOsUser();
  await giveTree(to, user);
  if (isPacked) await giveTo(key, user);
  return { SYSTEM, FULL, INCREMENTAL, KEY: isPacked ? key : '', TARGET };
}

async function followRecipe(one: Case): Promise<void> {
  const cluster = await TestCluster.open();
  onTestFinished(() => cluster.destroy());
  if (one.release !== undefined) await install(cluster, await buildRelease(one.release));
  if (one.release !== undefined && one.isPacked) cluster.node = SHARED_NODE!;
  const variables = await leaveRepository(cluster, one);
  const steps = await stepsOf('without-pgorbit.md');
  const user = await postgresOsUser();
  const port = cluster.firstPort + 39;
  const restore = async (
    name: string,
    TARGET: string,
  ): Promise<(script: string) => Promise<string>> => {
    const cwd = join(cluster.folder, name);
    await mkdir(cwd);
    await giveTree(cwd, user);
    const PATH = `${fullBuild(one.major)}:/usr/bin:/bin`;
    const options = { cwd, env: { ...variables, TARGET, PATH, PGPORT: String(port) }, ...user };
    const run = async (script: string): Promise<string> => {
      const ended = await runProgram('bash', ['-ec', script], options);
      const logs = await runProgram('bash', ['-c', 'tail -n 20 *.log'], options);
      expect(ended.code, `${ended.stderr}\n${logs.stdout}`).toBe(0);
      return ended.stdout.trim();
    };
    onTestFinished(async () => {
      await runProgram('pg_ctl', ['-D', 'data', '-m', 'immediate', 'stop'], options);
    });
    await run(steps.slice(0, -1).join(''));
    return run;
  };
  const NOTES = 'psql -XAt -h "$PWD" -U postgres -c "table notes"';

  const atEnd = await restore('end', '');
  expect(await atEnd(NOTES)).toBe('full\nincremental\nswitched\ntoo late');
  await atEnd('pg_ctl -D data stop');

  const atTarget = await restore('target', variables['TARGET']!);
  expect(await atTarget(NOTES)).toBe('full\nincremental\nswitched');
  await atTarget(steps.at(-1)!);
  const app = { host: '127.0.0.1', port, database: 'postgres', user: 'app', password: 'secret' };
  // The commit would wait forever if the voters were still named.
  await queryAt(app, "insert into notes values ('alone')");
  expect(
    await queryAt(app, "select count(*)::int, current_setting('work_mem') from notes"),
  ).toEqual([{ count: 4, current_setting: '7MB' }]);
}
