import { appendFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { commandOf, parentOf, sendSignal } from '../../system/proc.ts';
import { run } from '../../system/programs.ts';
import { FORMER_LINKS } from '../isolation.ts';
import { lacksColumnVersions, needingBuilds } from '../testing/full-builds.ts';
import { endUpgradeProcesses, upgradeProcesses } from './processes.ts';
import { contentsOf, fill, write } from './testing/contents.ts';
import { TestPrimary } from './testing/primary.ts';

async function open(major: number, settings: Record<string, string> = {}): Promise<TestPrimary> {
  const primary = await TestPrimary.create(major, settings);
  onTestFinished(() => primary.destroy());
  return primary;
}

const slotsOf = async (primary: TestPrimary): Promise<unknown> =>
  primary.sql('select slot_name from pg_replication_slots');

const from15 = needingBuilds('upgrades from 15', 15, 18);

describe.skipIf(from15.skip)(`${from15.name}`, () => {
  it('rehearses on a twin, and leaves no slot', async () => {
    const primary = await open(15);
    await fill(primary, true);
    const { rehearsal } = await primary.upgrade(18, { job: { rehearse: true, quorum: true } });
    expect(rehearsal?.steps.map(({ name }) => name)).toContain('pg_upgrade');
    await expect.poll(() => slotsOf(primary)).toEqual([]);
  });

  it('counts the former links of a copy that is cut off as a loss', async () => {
    const primary = await open(15);
    await primary.sql(
      `set allow_system_table_mods = on; create table ${FORMER_LINKS} as select 1 as object`,
    );
    const { notes } = await primary.upgrade(18, { job: { rehearse: true, clones: true } });
    expect(notes).toContainEqual({
      code: 'former-links',
      message: expect.stringContaining('resume --reconnect'),
      loses: true,
    });
  });

  it("names the object that the schema's restore refuses, in a rehearsal on a clone", async () => {
    const primary = await open(15);
    await primary.sql('create view gone as select buffers_backend from pg_stat_bgwriter');
    await expect(primary.upgrade(18, { job: { rehearse: true, clones: true } })).rejects.toThrow(
      /VIEW gone.*\n.*buffers_backend/,
    );
  });

  it('refuses such an object before the primary stops', async () => {
    const primary = await open(15);
    await primary.sql(
      'create table t (a int)',
      'alter table t alter a set (n_distinct = 5)',
      'create view gone as select buffers_backend from pg_stat_bgwriter',
    );
    const whenPrepared = vi.fn<() => Promise<void>>();
    await expect(primary.upgrade(18, { whenPrepared })).rejects.toThrow(
      /in database postgres.*\n.*buffers_backend.*\n.*VIEW "public"."gone"/,
    );
    expect(whenPrepared).not.toHaveBeenCalled();
  });

  it('names what the release notes change, and carries a name that is not UTF-8', async () => {
    const primary = await open(15);
    await primary.sql(
      'create role manager createrole',
      "create function twice(int) returns int language sql immutable as 'select 2 * $1'",
      'create table t (a int); create index on t (twice(a))',
      "create database old template template0 encoding 'SQL_ASCII' locale 'C'",
    );
    const old = primary.connect('old');
    await old.query(`do $$ begin execute E'create table "caf\\xe9" as select 1 as a';
      execute E'create table heir () inherits ("caf\\xe9")'; end $$`);
    await old.close();
    const { notes } = await primary.upgrade(18);
    expect(notes.filter(({ code }) => /migration|untried/.test(code))).toMatchObject([
      { message: expect.stringMatching(/16 on.*ADMIN OPTION: manager$/) },
      { message: expect.stringMatching(/17 on.*: public.twice in postgres$/) },
      { message: expect.stringMatching(/18 on.*: public."caf." in old$/) },
    ]);
    expect(notes.filter(({ code }) => code === 'release-notes')).toHaveLength(3);
  });

  it('names a rule that the new version refuses, but none that merely cannot match', async () => {
    const primary = await open(15);
    const file = String((await primary.sql('show hba_file'))[0]!['hba_file']);
    await appendFile(file, 'hostssl all all ::1/128 md5\nhost all all ::1/128 abolished\n');
    await expect(primary.upgrade(18)).rejects.toThrow(
      /:\n  - pg_hba.conf, line \d+: invalid authentication method "abolished".*$/,
    );
  });

  it('finds composite values, also nested ones and those of the last moment', async ({ skip }) => {
    skip(!(await lacksColumnVersions()), 'needs PostgreSQL 15.20 or later, and 18.6 or earlier');
    const primary = await open(15);
    await primary.sql(
      'create type pair as (a int, b int)',
      'create domain checked as pair',
      'create type span as range (subtype = pair)',
      'create table plain (a int, b int)',
      'create view shown as select plain from plain',
    );
    const whenPrepared = async (): Promise<void> => {
      await primary.sql(
        'create table t (list checked[], spans span_multirange, whole plain, n int)',
        'create index i on plain ((row(a, b)::pair))',
        'create materialized view m as select plain from plain',
      );
      await primary.stop();
    };
    await expect(primary.upgrade(18, { whenPrepared })).rejects.toThrow(
      `values in ${['i."row"', 'm.plain', 't.list', 't.spans', 't.whole'].map((one) => `public.${one} in postgres`).join(', ')}:`,
    );
  });

  it('gives a twin the last WAL if it was not connected at the stop', async () => {
    const primary = await open(15);
    await fill(primary, false);
    let before: unknown;
    await primary.upgrade(18, {
      whenPrepared: async () => {
        await primary.sql(
          'alter role repl nologin',
          'select pg_terminate_backend(pid) from pg_stat_replication',
        );
        await write(primary);
        before = await contentsOf(primary);
        await primary.stop();
      },
    });
    await primary.startResult(18);
    expect(await contentsOf(primary)).toEqual(before);
  });

  it('fails if the primary was not shut down cleanly', async () => {
    const primary = await open(15);
    await expect(
      primary.upgrade(18, { whenPrepared: () => primary.stop('immediate') }),
    ).rejects.toThrow('not shut down cleanly');
  });

  it('finds the processes that remain when its own is killed', async () => {
    const primary = await open(15);
    const name = basename(primary.top);
    const running = (program: string): number | undefined =>
      upgradeProcesses(name).find((pid) => commandOf(pid)[0]?.endsWith(program));
    let isPrepared = false;
    const failure = primary
      .upgrade(18, { whenPrepared: () => primary.stop().then(() => (isPrepared = true)) })
      .catch((error: unknown) => error);
    await expect
      .poll(() => isPrepared && running('/pg_upgrade'), { timeout: 170_000 })
      .toBeTruthy();
    const owner = upgradeProcesses(name)
      .map((pid) => parentOf(pid) ?? 1)
      .find((pid) => commandOf(pid).at(-1)?.endsWith('upgrade/main.js'));
    sendSignal(owner!, 'SIGKILL');
    expect(await failure).toMatchObject({ message: expect.stringContaining('SIGKILL') });
    await endUpgradeProcesses(name);
    expect((await run('ps', ['-eo', 'args'])).stdout).not.toContain(primary.result);
  });
});

const from17 = needingBuilds('upgrades from 17', 17, 18);

describe.skipIf(from17.skip)(`${from17.name}`, () => {
  it.each([true, false])('keeps a consumed logical slot (clone: %s)', async (clones) => {
    const settings = { wal_level: 'logical' };
    const primary = await open(17, { ...settings, autovacuum: 'off', allow_alter_system: 'on' });
    const job = { clones, settings };
    // pg_upgrade's servers do not have the options of the primary's command line.
    await primary.sql("alter system set wal_level = 'logical'");
    await primary.sql("select pg_create_logical_replication_slot('feed', 'test_decoding')");
    await fill(primary, false);
    await expect(primary.upgrade(18, { job })).rejects.toThrow('nobody consumes: feed');

    const changes = "select data from pg_logical_slot_get_changes('feed', null, null)";
    const before = await contentsOf(primary);
    await primary.sql(changes);
    await primary.upgrade(18, { job });
    await primary.startResult(18);
    expect(await contentsOf(primary)).toEqual(before);
    expect(await primary.sql("insert into orders values (0, 'new')", changes)).toContainEqual({
      data: expect.stringContaining("'new'"),
    });
  });
});
