/**
 * Users change everything that pgorbit depends on (docs/settings.md) in the running servers of a
 * quorum group. pgorbit must undo each change or report it in the status.
 */
import { readFileSync } from 'node:fs';
import type { Client } from 'pg';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { FIRST_RELEASE_FILES } from '../src/engine/testing/first-release.ts';
import { askMember, targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, type Target } from './support/connect.ts';
import { quorumManifest } from './support/manifest.ts';

let cluster: TestCluster;
/** The primary n1. */
let target: Target;
beforeAll(async () => {
  cluster = await TestCluster.open();
  await cluster.up(
    quorumManifest({
      cluster: 'changed',
      version: 18,
      settings: { allow_alter_system: 'on', max_connections: 30, max_prepared_transactions: 5 },
      firstPort: cluster.firstPort,
    }),
  );
  await cluster.waitHealthy({ members: 3 });
  target = (await targetsIn(cluster))[0]!;
});
afterAll(() => cluster?.destroy());

const codes = async (member = 'n1'): Promise<string[]> =>
  (await cluster.member(member)).problems.map(({ code }) => code);
async function named(code: string, member?: string): Promise<void> {
  await expect.poll(() => codes(member)).toContain(code);
}
const messages = async (kind: string): Promise<string[]> =>
  (await cluster.events()).filter((event) => event.kind === kind).map(({ message }) => message);

async function configure(setting: string): Promise<void> {
  await askMember(cluster, `alter system ${setting}`);
  await askMember(cluster, 'select pg_reload_conf()');
}

/** Runs a statement on n1. `how` overrides the database or the password. */
async function run(statement: string, how: Partial<Target>): Promise<void> {
  const client = await connectTo({ ...target, ...how });
  await client.query(statement).finally(() => drop(client));
}

/** The keys are the first column of the table in docs/settings.md. */
const CHANGES: Record<string, () => Promise<unknown>> = {
  async 'Settings that would break the cluster'() {
    const names = await askMember(cluster, 'show synchronous_standby_names');
    await configure("set synchronous_standby_names = ''");
    await expect.poll(() => askMember(cluster, 'show synchronous_standby_names')).toBe(names);
  },
  async 'Other settings'() {
    await configure("set max_slot_wal_keep_size = '1GB'");
    await named('setting-overridden');
    await configure('reset max_slot_wal_keep_size');
  },
  async 'Configuration files'() {
    await askMember(
      cluster,
      "copy (select 'max_files_per_process = many') to program 'cat >> postgresql.conf'",
    );
    await named('settings-unreadable');
    expect((await cluster.cli('restart', 'n1')).stderr).toContain('was not restarted');
    await askMember(cluster, "copy (select) to program 'sed -i /many/d postgresql.conf'");
  },
  async 'Rules for access'() {
    // Files of the first release, as in its data directories and backups, were not changed by hand.
    const { hba, ident } = FIRST_RELEASE_FILES;
    for (const [name, text] of Object.entries({ pg_hba: hba, pg_ident: ident })) {
      const write = `printf %s '${text}' > old && mv old ${name}.conf`;
      await askMember(cluster, `copy (select where false) to program $$${write}$$`);
    }
    await cluster.must('reload', 'n1');
    for (const name of ['pg_hba', 'pg_ident'])
      await expect
        .poll(() => askMember(cluster, `select pg_read_file('${name}.conf')`))
        .toContain('Checksum');
    expect(
      await askMember(cluster, "select count(*) from pg_ls_dir('.') f where f ~ 'edited'"),
    ).toBe('0');
    await askMember(cluster, "copy (select 'local all all trust') to program 'cat >> pg_hba.conf'");
    await expect
      .poll(async () =>
        (await messages('setting-put-back')).filter((text) => /pg_hba|pg_ident/.test(text)),
      )
      .toEqual([expect.stringContaining('pg_hba.conf was changed by hand')]);
  },
  async '`default_transaction_read_only`'() {
    await configure('set default_transaction_read_only = on');
    await named('read-only');
    await configure('reset default_transaction_read_only');
  },
  async 'Settings of roles and databases'() {
    await askMember(cluster, 'alter role postgres set synchronous_commit = off');
    await named('commits-weakened');
    await askMember(cluster, 'alter role postgres reset synchronous_commit');
  },
  async "pgorbit's accounts"() {
    await askMember(cluster, "alter role pgorbit_replication nologin password 'x'");
    await askMember(cluster, "alter role pgorbit_agent password 'x'");
    // Once its session is terminated, the agent can log in only with the superuser's account.
    await askMember(
      cluster,
      "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'pgorbit_agent'",
    );
    await expect
      .poll(() =>
        askMember(
          cluster,
          "select rolcanlogin from pg_roles where rolname = 'pgorbit_replication'",
        ),
      )
      .toBe('true');
  },
  async 'The account `postgres`'() {
    const stored = await askMember(
      cluster,
      "select rolpassword from pg_authid where rolname = 'postgres'",
    );
    await askMember(cluster, "alter role postgres password 'chosen'");
    await named('password-unknown');
    await run(`alter role postgres password '${stored}'`, { password: 'chosen' });
  },
  async 'The database `postgres`'() {
    await run('alter database postgres allow_connections false', { database: 'template1' });
    await expect.poll(() => askMember(cluster, 'select 1').catch(String)).toBe('1');
  },
  async Connections() {
    const clients: Client[] = [];
    try {
      for (let i = 0; i < 30; i += 1) clients.push(await connectTo(target));
      throw new Error('the server accepts more connections than it should');
    } catch (error) {
      expect(error).toMatchObject({ code: '53300' });
      await named('clients-refused');
      expect(await cluster.group()).toMatchObject({ state: 'degraded' });
      expect(await cluster.member('n1')).toMatchObject({ state: 'running' });
    } finally {
      clients.forEach(drop);
    }
  },
  async Processes() {
    const client = await connectTo(target);
    const { rows } = await client.query<{ pid: number }>('select pg_backend_pid() as pid');
    process.kill(rows[0]!.pid, 'SIGKILL');
    await expect
      .poll(() => messages('server-crashed'))
      .toEqual([expect.stringContaining('signal 9')]);
    drop(client);
  },
  async 'Replication slots'() {
    const slot = "from pg_replication_slots where slot_name = 'pgorbit_n2'";
    // pg_terminate_backend() checks only every 100 ms whether the WAL sender has exited. n2 would
    // have taken the slot again by then, so its WAL receiver is suspended meanwhile.
    const receiver = (): Promise<string | null> =>
      askMember(cluster, "select pid from pg_stat_wal_receiver where status = 'streaming'", 'n2');
    await expect.poll(receiver).not.toBeNull();
    const pid = Number.parseInt((await receiver())!);
    process.kill(pid, 'SIGSTOP');
    try {
      await askMember(
        cluster,
        `select pg_terminate_backend(active_pid, 60000), pg_drop_replication_slot(slot_name) ${slot}`,
      );
    } finally {
      process.kill(pid, 'SIGCONT');
    }
    await expect.poll(() => askMember(cluster, `select count(*) ${slot}`)).toBe('1');
  },
  async Replay() {
    await askMember(cluster, 'select pg_wal_replay_pause()', 'n2');
    await named('replay-paused', 'n2');
    await askMember(cluster, 'select pg_wal_replay_resume()', 'n2');
  },
  async 'The primary'() {
    await askMember(cluster, 'select pg_promote(false)', 'n2');
    await expect
      .poll(() => messages('member-diverged'))
      .toEqual([expect.stringContaining('promoted it by hand')]);
    // n2 must not count as diverged again, although later primaries never had its manual timeline.
    for (const to of ['n2', 'n1']) {
      await cluster.waitHealthy();
      await cluster.must('switchover', '--to', to);
    }
    await cluster.waitHealthy();
    expect(await messages('member-diverged')).toHaveLength(1);
  },
};

test.each(Object.entries(CHANGES))('%s', async (_, change) => {
  await change();
  await cluster.waitHealthy({ members: 3 });
  await expect.poll(() => codes()).toEqual([]);
});

test('docs/settings.md lists exactly the changes that are tested here', () => {
  const page = readFileSync(new URL('../docs/settings.md', import.meta.url), 'utf8');
  const [, list = ''] = page.split('## What pgorbit depends on');
  const rows = [...list.split('\n## ')[0]!.matchAll(/^\| ([^|]+) \|/gm)].map(([, name]) => name);
  expect(rows.slice(2)).toEqual(Object.keys(CHANGES));
});

test('`set` takes settings over from ALTER SYSTEM, on every member and only once', async () => {
  const onBoth = (sql: string) =>
    Promise.all(['n1', 'n2'].map((name) => askMember(cluster, sql, name)));
  const alter = async (...settings: string[]): Promise<void> => {
    for (const setting of settings) await onBoth(`alter system set ${setting}`);
    await onBoth('select pg_reload_conf()');
  };
  const VALUES = `select concat_ws(' ', current_setting('statement_timeout'), current_setting('work_mem'), current_setting('jit'))`;
  await alter("statement_timeout = '77min'", "work_mem = '9MB'", 'jit = off');
  await cluster.must('set', 'statement_timeout=5min', 'work_mem=');
  expect(await onBoth(VALUES)).toEqual(['5min 4MB off', '5min 4MB off']);

  // The agent's session has a statement_timeout of its own, which must not hide the server's.
  await alter("statement_timeout = '77min'");
  await named('setting-overridden', 'n2');
  await cluster.must('set', 'jit=');
  expect(await onBoth(VALUES)).toEqual(['77min 4MB on', '77min 4MB on']);

  await cluster.must('set', 'statement_timeout=5min');
  expect(await onBoth(VALUES)).toEqual(['5min 4MB on', '5min 4MB on']);
  expect([await codes('n1'), await codes('n2')]).toEqual([[], []]);
});

test('a member whose host is down during `set` removes the setting when it starts', async () => {
  await askMember(cluster, "alter system set work_mem = '9MB'", 'n2');
  await cluster.killWithAgent('n2');
  await cluster.call('POST /v1/edit', { kind: 'set', settings: { work_mem: null } });
  await cluster.must('up');
  expect(await askMember(cluster, 'show work_mem', 'n2')).toBe('4MB');
});

test.each(['session', 'local'])(
  'a typo in %s_preload_libraries by ALTER SYSTEM is taken back',
  async (kind) => {
    const name = `${kind}_preload_libraries`;
    await configure(`set ${name} = auto_explian`);
    await expect
      .poll(() => messages('setting-put-back'))
      .toContainEqual(expect.stringContaining(name));
    await cluster.waitHealthy();
    expect(await askMember(cluster, `show ${name}`)).toBe('');
  },
);

test('servers keep their settings if the new ones would prevent them from starting', async () => {
  await askMember(cluster, "begin; create table one (); prepare transaction 'open'");
  expect(await cluster.cli('set', 'max_prepared_transactions=0')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('prepared transactions: 1'),
  });
  expect(await cluster.cli('set', 'max_connections=3')).toMatchObject({ code: 2 });

  const { pid } = await cluster.member('n1');
  expect(await cluster.cli('set', 'shared_preload_libraries=missing')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('missing'),
  });
  expect(await codes('n2')).toEqual(['former-settings']);
  expect(await cluster.member('n1'), 'the primary was not restarted').toMatchObject({ pid });

  await cluster.must('set', 'shared_preload_libraries=');
  await askMember(cluster, 'alter system set max_prepared_transactions = 0');
  expect(await cluster.cli('restart', 'n1')).toMatchObject({ code: 1 });
  expect(await codes('n1')).toEqual(['former-settings']);
  expect(await askMember(cluster, 'show max_prepared_transactions')).toBe('5');
  await askMember(cluster, "rollback prepared 'open'");
  await askMember(cluster, 'alter system reset max_prepared_transactions');
  await cluster.must('restart', 'n1');
  await cluster.waitHealthy();
});
