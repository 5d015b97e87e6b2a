/** Members are reinitialized on request, and after a damaged page has been found. */
import {
  existsSync,
  lstatSync,
  mkdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { memberDir } from '../src/system/home.ts';
import { withDescendants } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { signal } from './support/host.ts';
import { quorumManifest } from './support/manifest.ts';
import { onVersion } from './support/versions.ts';
import { createTable, damage } from './support/repair.ts';

const SOON = { timeout: 90_000 };
const settings = { shared_buffers: '16MB' };

const damagedIn = async (cluster: TestCluster): Promise<string[]> =>
  (await cluster.group()).members
    .filter(({ problems }) => problems.some(({ code }) => code === 'page-damaged'))
    .map(({ name }) => name);

describe.each(onVersion(18))('repairs in a quorum group, PostgreSQL %i', (version) => {
  let cluster: TestCluster;
  let to: string;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    to = join(cluster.folder, 'backups');
    await cluster.up(quorumManifest({ version, firstPort: cluster.firstPort, settings }));
    await createTable(cluster, 't');
  });
  afterAll(() => cluster?.destroy());

  const rowsOn = (member: string) => askMember(cluster, 'select count(*) from t', member);
  const backUp = (...args: string[]) => cluster.cli('backup', '--to', to, '--json', ...args);
  const homeOf = (member: string): string =>
    memberDir(cluster.home, cluster.name, member.replace('n', 'h'), 'main', member);

  test('a backup names the damaged page, and later copies come from a sound member', async () => {
    const page = `${await damage(cluster, 't', 'n1')} (table public.t in database postgres)`;
    const message = expect.stringContaining(page);
    expect(await backUp()).toMatchObject({
      code: 1,
      json: { error: { code: 'page-damaged', message } },
    });
    await expect.poll(() => damagedIn(cluster), SOON).toEqual(['n1']);
    expect((await cluster.group()).state).toBe('degraded');
    expect((await cluster.member('n1')).problems).toMatchObject([
      { message, hint: expect.stringContaining('pgorbit switchover --to n2') },
    ]);
    expect(await backUp()).toMatchObject({ code: 0, json: { backup: { source: 'n2' } } });
    await cluster.must('add', 'standby', '--name', 's1', '--host', 'h3');
    expect(await rowsOn('s1')).toBe('1000');
    expect((await cluster.events()).filter(({ level }) => level === 'error')).toMatchObject([
      { kind: 'page-damaged', member: 'n1', message },
    ]);
  });

  test('what cannot work is refused', async () => {
    for (const [args, code, says] of [
      [['reinit', 'n1'], 3, 'pgorbit switchover'],
      [['reinit', 'n2', '--from', 'n1'], 3, 'damaged page'],
      [['volume', 'reclaim', '--reclone'], 2, 'pgorbit reinit'],
    ] as const)
      expect(await cluster.cli(...args)).toMatchObject({
        code,
        stderr: expect.stringContaining(says),
      });
  });

  test('after a switchover, the replica, the logger and the standby are reinitialized', async () => {
    await cluster.must('switchover');
    await expect.poll(async () => (await cluster.member('n1')).state, SOON).toBe('streaming');
    expect(await damagedIn(cluster)).toEqual(['n1']);
    await cluster.must('reinit', 'n1', '--from', 's1');
    expect(await rowsOn('n1')).toBe('1000');
    await cluster.waitHealthy();
    const before = await cluster.pids();
    expect(await cluster.must('reinit', 'n3')).toMatchObject({ operation: 'reinit' });
    expect(await cluster.must('standby', 'reinit', 's1')).toMatchObject({ operation: 'reclone' });
    await cluster.waitHealthy({ members: 4 });
    const after = await cluster.pids();
    expect(Object.keys(after).filter((name) => after[name] !== before[name])).toEqual(['n3', 's1']);
    await cluster.must('backup', '--to', to, '--source', 'n1');
  });

  test('a replica whose control file is damaged is copied again', async () => {
    const dataDir = (await askMember(cluster, 'show data_directory', 'n1'))!;
    await cluster.must('stop', 'n1');
    writeFileSync(join(dataDir, 'global/pg_control'), Buffer.alloc(8192));
    await cluster.cli('start', 'n1');
    await cluster.waitHealthy();
    expect(await rowsOn('n1')).toBe('1000');
  });

  test('a replica whose data directory was deleted is copied again, and has not diverged', async () => {
    const dataDir = (await askMember(cluster, 'show data_directory', 'n1'))!;
    // A running server would create files meanwhile.
    const family = withDescendants([(await cluster.member('n1')).pid!]);
    signal(family, 'SIGSTOP');
    try {
      rmSync(dataDir, { recursive: true });
    } finally {
      signal(family, 'SIGKILL');
    }
    await expect.poll(() => rowsOn('n1').catch(String), SOON).toBe('1000');
    await cluster.waitHealthy();
    const events = await cluster.events();
    expect(events.map(({ kind }) => kind)).not.toContain('member-diverged');
    expect(events.map(({ message }) => message)).toContainEqual(
      expect.stringContaining('the data of n1 have been deleted'),
    );
  });

  test('a replica that dies in replay after each start is copied again', async () => {
    await createTable(cluster, 'w');
    const ask = (sql: string) => askMember(cluster, sql, 'n1');
    await expect.poll(() => ask('select count(*) from w').catch(String), SOON).toBe('1000');
    const { pid } = await cluster.member('n1');
    const file = join(
      (await ask('show data_directory'))!,
      (await ask("select pg_relation_filepath('w')"))!,
    );
    const family = withDescendants([pid!]);
    signal(family, 'SIGSTOP');
    try {
      rmSync(file);
      mkdirSync(file);
    } finally {
      signal(family, 'SIGKILL');
    }
    await askMember(cluster, 'delete from w where i > 10');
    await expect.poll(() => ask('select count(*) from w').catch(String), SOON).toBe('10');
    await cluster.waitHealthy();
    const events = await cluster.events();
    // The logger has confirmed the commits meanwhile.
    expect(events.map(({ kind }) => kind)).not.toContain('commits-stalled');
    expect(events.map(({ message }) => message)).toContainEqual(
      expect.stringMatching(
        /^n1 cannot follow its upstream: .*could not .* file.*; reinitializing it/,
      ),
    );
  });

  test('a copy that finds a damaged index goes on with another member', async () => {
    await createTable(cluster, 'u');
    const page = await damage(cluster, 'u_pkey', 'n2');
    await cluster.must('reinit', 's1');
    expect((await cluster.member('n2')).problems).toMatchObject([
      { message: expect.stringContaining(`${page} (index public.u_pkey in database postgres)`) },
    ]);
    await askMember(cluster, 'reindex index u_pkey');
    await cluster.call('POST /v1/backup', { repository: to, source: 'n2' });
    await cluster.waitHealthy();
  });

  test('a damaged runtime.json is replaced by a reinitialization', async () => {
    writeFileSync(join(homeOf('n1'), 'runtime.json'), '\0\0\0');
    await cluster.kill('n1');
    await expect
      .poll(() => cluster.member('n1'), SOON)
      .toMatchObject({ pid: null, error: { code: 'state-corrupt' } });
    await cluster.must('reinit', 'n1');
    expect(await rowsOn('n1')).toBe('1000');
    await cluster.waitHealthy();
  });

  test('a reinitialization warns that pg_wal is no longer a link, and keeps the old WAL', async () => {
    const replica = (await cluster.group()).primary === 'n1' ? 'n2' : 'n1';
    const wal = join((await askMember(cluster, 'show data_directory', replica))!, 'pg_wal');
    const elsewhere = join(cluster.folder, 'moved-wal');
    await cluster.must('stop', replica);
    renameSync(wal, elsewhere);
    symlinkSync(elsewhere, wal);
    await cluster.must('start', replica);
    await cluster.must('reinit', replica);
    await cluster.waitHealthy();
    expect(await cluster.events()).toContainEqual(
      expect.objectContaining({
        level: 'warning',
        message: expect.stringContaining(`pg_wal of ${replica} was a link to ${elsewhere}`),
      }),
    );
    expect(lstatSync(wal).isDirectory()).toBe(true);
    expect(existsSync(join(elsewhere, 'archive_status'))).toBe(true);
  });

  test('without a sound member, a failed copy is not repeated at once', async () => {
    await cluster.must('remove', 's1');
    await createTable(cluster, 'v');
    await damage(cluster, 'v', 'n2');
    const segment = async () =>
      Number(await askMember(cluster, "select div(pg_current_wal_lsn() - '0/0', 16 << 20)"));
    const before = await segment();
    expect(await cluster.cli('reinit', 'n1')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('table public.v'),
    });
    expect((await segment()) - before).toBeLessThanOrEqual(2);
    expect((await cluster.member('n2')).problems[0]?.hint).toContain('no replica is sound');
  });
});
