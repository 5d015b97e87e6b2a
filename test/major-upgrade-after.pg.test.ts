/** What follows the switch of a major upgrade: clients, extensions, the archive and branches. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { PlainBackup } from '../src/jobs/stored.ts';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import { parseLsn, segmentName } from '../src/system/lsn.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { NEW_BIN, OLD_BIN, UPGRADE } from './support/major-upgrade.ts';
import { mustRun, startProgram } from './support/program.ts';

const ENDPOINTS = ['rw', 'ro', 'split'] as const;
/** For polls that start a command, which takes the processor from what they wait for. */
const BY_COMMAND = { timeout: 180_000, interval: 3_000 };
const suite = needingBuilds('after a major upgrade', 15, 18);

describe.skipIf(suite.skip)(`${suite.name}`, { timeout: 900_000 }, () => {
  let cluster: TestCluster;
  let repository: string;
  let uris: string[];
  /** Sessions that stay open throughout, one for each endpoint. */
  let clients: Client[] = [];
  const times = { old: '', new: '' };

  const ask = (sql: string) => askMember(cluster, sql);
  const now = async (): Promise<string> => (await ask('select clock_timestamp()::text'))!;
  const connect = (uri: string) => connectTo(targetsOf(uri)[0]!, { connectMs: 170_000 });
  const backups = async (): Promise<PlainBackup[]> =>
    (await cluster.must<{ backups: PlainBackup[] }>('backup', 'ls')).backups;
  const NOTES =
    "select current_setting('server_version_num')::int / 10000 || ' ' || string_agg(note, ' ' order by note) from notes";

  /** For commands that copy whole databases. */
  async function patiently(...args: string[]): Promise<void> {
    const { code, stderr } = await cluster.start(args, { timeoutMs: 500_000 }).ended;
    if (code !== 0) throw new Error(`${stderr}\n${await cluster.story()}`);
  }

  async function valueAt(uri: string, sql: string): Promise<string> {
    return (await mustRun(join(NEW_BIN, 'psql'), ['-XAtc', sql, uri])).stdout.trim();
  }

  /** Restores a new cluster, and returns its major version and its notes. */
  async function restored(...args: string[]): Promise<string> {
    await patiently('restore', '--as', 'copy', '--port', `${cluster.firstPort + 30}`, ...args);
    try {
      const [copy, source] = [await cluster.uri('--cluster', 'copy'), uris[0]!];
      const notes = await valueAt(copy, NOTES);
      // With the same major version, the copy has the build that the source's manifest names.
      const version = "select current_setting('server_version_num')::int / 10000";
      const build = "select setting from pg_config where name = 'CONFIGURE'";
      if (notes.startsWith(await valueAt(source, version)))
        expect(await valueAt(copy, build)).toBe(await valueAt(source, build));
      return notes;
    } finally {
      await cluster.must('destroy', '--cluster', 'copy', '--yes');
    }
  }

  /** Reads through all endpoints during `work`, with all kinds of statements and new sessions. */
  async function underReads(work: () => Promise<unknown>): Promise<void> {
    const state = { goesOn: true };
    const repeat = async (step: () => Promise<unknown>): Promise<unknown> => {
      while (state.goesOn) await step();
      return step();
    };
    const text = 'select count(*), pg_sleep(0.3) from pgbench_branches where bid > $1';
    const readers = [
      ...clients.map((client) =>
        repeat(async () => {
          await client.query('select count(*) from notes');
          await client.query({ text, values: [0] });
          await client.query({ text, values: [0], name: 'kept' });
        }),
      ),
      repeat(() => valueAt(uris[1]!, 'select pg_sleep(1)')),
    ].map((reader) => reader.then(() => null, String));
    const args = ['-nS', '-M', 'prepared', '-R', '5', '-T', '3600', uris[2]!];
    const pgbench = startProgram(join(NEW_BIN, 'pgbench'), args);
    onTestFinished(async () => void (await pgbench.stop()));
    await work().finally(() => (state.goesOn = false));
    expect(await Promise.all(readers)).toEqual(readers.map(() => null));
    expect(await pgbench.stop()).toMatchObject({ signal: 'SIGTERM', stderr: '' });
  }

  /** Each session has kept its setting, has the version, and `split` reads on the replica again. */
  async function expectSessions(major: number): Promise<void> {
    for (const client of clients) {
      const { rows } = await client.query(
        "select current_setting('server_version') as version, current_setting('work_mem') as memory",
      );
      expect(rows).toEqual([{ version: expect.stringMatching(`^${major}\\.`), memory: '5MB' }]);
    }
    const split = clients[2]!;
    const read = async (): Promise<unknown> =>
      (
        await split.query(
          "select bbalance, current_setting('cluster_name') as member from pgbench_branches",
        )
      ).rows[0];
    await expect.poll(read).toMatchObject({ member: 'n2' });
  }

  beforeAll(async () => {
    cluster = await TestCluster.open();
    const { firstPort, folder } = cluster;
    repository = join(folder, 'backups');
    const ports = ENDPOINTS.map((name, i) => `${name}: ${firstPort + 35 + i}`).join(', ');
    await cluster.up(`cluster: test
engine: { version: 15, bin: ${OLD_BIN} }
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local
    commit: async
    archive: ${repository}
    settings: { shared_buffers: 16MB }
    router: { ${ports}, wait: 10min }
    members:
      n1: { host: h1, role: primary, port: ${firstPort + 20} }
      n2: { host: h1, role: replica, port: ${firstPort + 21} }
`);
    uris = await Promise.all(ENDPOINTS.map((name) => cluster.uri('--endpoint', name)));
    await mustRun(join(NEW_BIN, 'pgbench'), ['-iq', '-I', 'dtp', uris[0]!]);
    await ask(`insert into pgbench_branches values (1, 0);
      insert into pgbench_accounts select i, 1, 0 from generate_series(1, 100) i`);
    await ask(`create table notes (note text); create statistics s on aid, bid from pgbench_accounts;
      create extension citext; create extension hstore; create extension pg_buffercache;
      create view buffers as select * from pg_buffercache`);
    await cluster.must('backup');
    await ask("insert into notes values ('a')");
    await cluster.must('branch', 'create', 'old', '--from', 'n1', '--port', `${firstPort + 31}`);
    clients = await Promise.all(uris.map(connect));
    for (const client of clients) await client.query("set work_mem = '5MB'");
    times.old = await now();
  }, 900_000);
  afterAll(async () => {
    clients.forEach(drop);
    await cluster?.destroy();
  });

  test('clients of all endpoints go on without an error', async () => {
    await underReads(() => patiently(...UPGRADE));
    await expectSessions(18);
  });

  test('statistics, extensions and views are up to date', async () => {
    expect((await cluster.group()).upgrade).toEqual({ unfinished: false, doing: '', left: [] });
    expect(
      await ask(
        'select count(*) from pg_available_extensions where installed_version <> default_version',
      ),
    ).toBe('0');
    expect(await ask('select count(*) from pg_statistic_ext_data')).toBe('1');
    expect(await ask('select count(*) from pgorbit.members')).toBe('2');
  });

  test('the new system is archived from its beginning, and gets a backup', async () => {
    await expect
      .poll(async () => (await backups()).map(({ major }) => major).sort(), BY_COMMAND)
      .toEqual([15, 18]);
    await expect
      .poll(async () => (await cluster.group()).backups)
      .toMatchObject({ running: null, next: null, watchedOnly: true, ofOtherVersions: 1 });
    const { archive, results } = await cluster.group();
    expect(archive).toMatchObject({ state: 'streaming', gap: null });
    const { systemIdentifier, newEnd } = results[0]!.upgrade!;
    const [first] = readdirSync(join(repository, `test-main-${systemIdentifier}`, 'wal')).sort();
    expect(first).toContain(segmentName(1, parseLsn(newEnd!), 2 ** 24));
  });

  test('none of that counts as a write, so that it is rolled back without a question', async () => {
    await underReads(() => patiently('upgrade', '--rollback'));
    await expectSessions(15);
    await ask("insert into notes values ('b')");
  });

  test('a restore finds the version that the group had at each time', async () => {
    await patiently(...UPGRADE);
    await expect.poll(async () => (await backups()).length, BY_COMMAND).toBe(3);
    await ask("insert into notes values ('c')");
    times.new = await now();
    const refused = await cluster.cli('restore', '--in-place', '--yes', '--to', times.old);
    expect(refused.stderr).toContain('another major version');
    expect((await cluster.cli('restore', '--undo', '--yes')).stderr).toContain('--rollback');
    expect(await restored('--to', times.old)).toBe('15 a');
    expect(await restored('--to', times.new)).toBe('18 a b c');
  });

  test('a branch stays on its version, also when it is started again', async () => {
    await cluster.must('down');
    await cluster.must('up');
    const states = async (): Promise<string[]> =>
      (await cluster.must<{ branches: { state: string }[] }>('branch', 'ls')).branches.map(
        ({ state }) => state,
      );
    await expect.poll(states).toEqual(['running']);
    const { uri } = await cluster.must<{ uri: string }>('branch', 'uri', 'old');
    expect(await valueAt(uri, NOTES)).toBe('15 a');
    await cluster.must('branch', 'rm', 'old');
  });

  test('after a rollback that drops writes, the old archive goes on', async () => {
    await patiently('upgrade', '--rollback', '--accept-loss');
    await ask("insert into notes values ('d')");
    expect(await restored('--to', await now())).toBe('15 a b d');
    expect(await restored('--to', times.new)).toBe('18 a b c');
    for (const { label } of await backups()) await cluster.must('backup', 'verify', label);
    for (const { label, major } of await backups())
      if (major === 18) await cluster.must('backup', 'rm', label);
    expect((await backups()).map(({ major }) => major)).toEqual([15]);
  });
});
