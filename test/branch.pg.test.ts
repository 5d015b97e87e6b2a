/** Branches: where their data come from, what they can't reach, and that they leave nothing. */
import { chown, mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { BranchStatus } from '../src/model/branch.ts';
import { postgresOsUser } from '../src/system/os-user.ts';
import { identify } from '../src/system/proc.ts';
import { ALL_NOTE, EVERYTHING } from './support/versions.ts';
import { readSpace } from '../src/volume/space.ts';
import { askMember } from './support/ask.ts';
import { targetsOf, type Target } from './support/connect.ts';
import { describeLeftovers } from './support/leftovers.ts';
import { mustRun } from './support/program.ts';
import {
  ask,
  begin,
  branches,
  cluster,
  create,
  noImages,
  states,
  targetOf,
  WAIT,
} from './support/branches.ts';

/** The folders of branches in the home and on the volume. */
const folders = async (): Promise<string> =>
  (
    await mustRun('find', [
      cluster.folder,
      '-maxdepth',
      '7',
      '-name',
      '*.branch*',
      '-ignore_readdir_race',
    ])
  ).stdout;

describe.skipIf(noImages !== null)('a branch on btrfs (needs root and disk images)', () => {
  let source: Target;
  let first: BranchStatus;
  let own: Target;

  beforeAll(async () => {
    // The worker of pg_prewarm stands for those of pg_cron and its like.
    await begin(
      18,
      'btrfs',
      `archive: FOLDER/backups
    settings: { shared_buffers: 16MB, wal_level: logical, shared_preload_libraries: pg_prewarm, archive_mode: 'on', archive_command: 'true' }`,
    );
    source = targetsOf(await cluster.uri('--member', 'n1'))[0]!;
    const { host, port, password } = source;
    await ask(source, "select pg_create_logical_replication_slot('feed', 'pgoutput')");
    await ask(
      source,
      `create role app login password 'production';
       grant all on orders to app;
       create extension postgres_fdw;
       create server home foreign data wrapper postgres_fdw options (host '${host}', port '${port}');
       create user mapping for postgres server home options (password '${password}');
       create foreign table far (id int) server home options (table_name 'orders');
       create publication nothing;
       create subscription feed connection 'host=${host} port=${port} user=postgres password=${password}'
         publication nothing with (connect = false);
       alter subscription feed enable`,
    );
    first = await create('try', '--port', String(cluster.firstPort + 30));
    own = await targetOf('try');
  });
  afterAll(() => cluster?.destroy());

  test('is a writable snapshot, and not a member', async () => {
    expect(first).toMatchObject({ state: 'running', data: { how: 'snapshot', source: 'n1' } });
    expect(await ask(own, 'delete from orders where id > 1; select count(*) from orders')).toBe(
      '1',
    );
    expect(await ask(source, 'select count(*) from orders')).toBe('100');
    await cluster.waitHealthy({ members: 2 });
    expect(await cluster.cli('branch', 'create', 'try', '--from', 'n2')).toMatchObject({ code: 3 });
  });

  test('has passwords of its own', async () => {
    const app = await targetOf('try', '--user', 'app');
    expect(await ask(app, 'select count(*) from orders')).toBe('1');
    const { secrets } = await cluster.call('GET /v1/secrets', {});
    const { superuser, agent, replication, monitor } = secrets!;
    for (const account of [
      superuser,
      agent,
      replication,
      monitor,
      { ...app, password: 'production' },
    ])
      await expect(ask({ ...own, ...account }, 'select')).rejects.toThrow(
        'password authentication failed',
      );
    for (const { user, password } of [own, app])
      await expect(ask({ ...source, user, password }, 'select')).rejects.toThrow(
        'password authentication failed',
      );
  });

  test('reaches neither its source nor the world', async () => {
    const workers = `select string_agg(backend_type, ',' order by backend_type) from pg_stat_activity
      where backend_type ~ 'archiver|logical|walsender|walreceiver'`;
    expect(await ask(source, workers)).toMatch(/archiver.*logical.*walsender/);
    expect(await ask(own, workers)).toBeNull();
    const titles = async (pid: number | null): Promise<string> =>
      (await mustRun('ps', ['-o', 'args=', '--ppid', String(pid)])).stdout;
    expect(await titles((await cluster.member('n1')).pid)).toContain('autoprewarm');
    expect(await titles(first.pid)).not.toContain('autoprewarm');
    expect(await ask(own, 'select count(*) from pg_replication_slots')).toBe('0');
    expect(await ask(source, 'select count(*) from far')).toBe('100');
    await expect(ask(own, 'delete from far')).rejects.toThrow('could not connect to server');
    await ask(own, 'drop subscription feed');
    expect(
      await ask(source, "select active from pg_replication_slots where slot_name = 'feed'"),
    ).toBe(true);
  });

  test('keeps its URI through a reset', async () => {
    await ask(source, 'insert into orders values (101)');
    await cluster.must('branch', 'reset', 'try');
    expect(await ask(own, 'select count(*) from orders')).toBe('101');
  });

  test('survives its agent, a crash, and down and up', async () => {
    await ask(own, 'create table mine as select 7 as a');
    const { pid } = (await branches())[0]!;
    await cluster.killAgent('h1');
    await cluster.must('up');
    await expect
      .poll(() => branches().catch(String), WAIT)
      .toMatchObject([{ state: 'running', pid }]);
    process.kill(pid!, 'SIGQUIT');
    await expect.poll(() => identify(pid!), WAIT).toBeNull();
    await expect.poll(() => ask(own, 'table mine').catch(String), WAIT).toBe(7);
    await cluster.must('down');
    expect((await cluster.leftovers()).postmasters).toEqual([]);
    await cluster.must('up');
    await expect.poll(() => ask(own, 'table mine').catch(String), WAIT).toBe(7);
  });

  test('is stopped before the volume is full, and starts again', async () => {
    const filler = join(cluster.volume, 'filler');
    const { free, total } = await readSpace(cluster.volume);
    await mustRun('fallocate', ['-l', String(Math.floor(free - total * 0.04)), filler]);
    await expect
      .poll(branches, WAIT)
      .toMatchObject([{ state: 'stopped', error: { code: 'volume-full' } }]);
    expect(await cluster.cli('branch', 'create', 'more', '--json')).toMatchObject({
      json: { error: { code: 'volume-full' } },
    });
    await rm(filler);
    await expect.poll(states, WAIT).toEqual(['running']);
  });

  test('leaves nothing after rm', async () => {
    const { pid } = (await branches())[0]!;
    await cluster.must('branch', 'rm', 'try');
    expect(identify(pid!)).toBeNull();
    expect([await branches(), await folders()]).toEqual([[], '']);
    expect(await cluster.cli('branch', 'uri', 'try')).toMatchObject({ code: 2 });
  });

  test('of an earlier time gives a dropped table back, and leaves nothing after its time', async () => {
    await cluster.must('backup');
    await ask(source, 'create table lost as select generate_series(1, 5) as id');
    const at = String(await ask(source, 'select clock_timestamp()::text'));
    const lsn = await ask(source, 'drop table lost; commit; select pg_current_wal_lsn()::text');
    const isArchived = async (): Promise<unknown> =>
      ask(
        source,
        `select '${(await cluster.group()).archive?.lsn ?? '0/0'}' >= '${String(lsn)}'::pg_lsn`,
      );
    await expect.poll(isArchived, WAIT).toBe(true);
    const { pid, data } = await create('rescue', '--at', at);
    expect(data?.how).toBe('backup');
    const { host, port, password } = await targetOf('rescue');
    // The statements of docs/guide/branches.md.
    await ask(
      source,
      `create extension if not exists postgres_fdw;
       create schema rescue;
       create server rescue foreign data wrapper postgres_fdw options (host '${host}', port '${port}', dbname 'postgres');
       create user mapping for postgres server rescue options (password '${password}');
       import foreign schema public limit to (lost) from server rescue into rescue;
       create table public.lost as table rescue.lost;
       drop server rescue cascade;
       drop schema rescue`,
    );
    expect(await ask(source, 'select count(*) from lost')).toBe('5');
    // The time ends during the reset, and the next one's while it runs.
    await cluster.call('POST /v1/branch/reset', { name: 'rescue', ttlSeconds: 1 });
    await cluster.call('POST /v1/branch/create', { name: 'brief', from: 'n2', ttlSeconds: 4 });
    await expect.poll(states, WAIT).toEqual([]);
    expect([identify(pid!), await folders()]).toEqual([null, '']);
    expect((await cluster.leftovers()).postmasters).toHaveLength(2);
  });

  test('that cannot be made is refused, and leaves nothing', async () => {
    for (const [args, code] of [
      [['Bad_Name'], 'usage'],
      [['b', '--ttl', 'soon'], 'usage'],
      [['b', '--at', '2026-02-31 10:00'], 'usage'],
      [['b', '--at', 'latest', '--from', 'n1'], 'usage'],
      [['b', '--from', 'n9'], 'no-such-member'],
      [['b', '--host', 'h9'], 'no-such-host'],
      [['b', '--port', String(source.port)], 'port-in-use'],
      [['b', '--at', '2001-01-01 10:00'], 'target-unreachable'],
    ] as const)
      expect(
        (await cluster.cli('branch', 'create', ...args, '--json')).json,
        args.join(' '),
      ).toMatchObject({ error: { code } });
    expect([await branches(), await folders()]).toEqual([[], '']);
  });

  test('is removed by destroy, even without its agent', async () => {
    await create('last', '--from', 'n2');
    await cluster.killAgent('h2');
    expect(await cluster.must('destroy', '--yes')).toMatchObject({ kept: [] });
    expect(describeLeftovers(await cluster.leftovers())).toBe('');
  });
});

describe.skipIf(!EVERYTHING || noImages !== null)(
  `a branch on XFS (needs root and disk images)${ALL_NOTE}`,
  () => {
    beforeAll(() => begin(15, 'reflink', 'settings: { shared_buffers: 16MB }'));
    afterAll(() => cluster?.destroy());

    test('is a clone with tablespaces of its own, whose ALTER SYSTEM settings cannot reconnect it', async () => {
      const location = join(cluster.folder, 'work', 'fast');
      await mkdir(location);
      const user = await postgresOsUser();
      if (user !== null) await chown(location, user.uid, user.gid);
      await askMember(cluster, `create tablespace fast location '${location}'`);
      await askMember(cluster, 'alter table orders set tablespace fast');
      await askMember(cluster, 'alter system set archive_mode = on');
      for (const from of ['n1', 'n2']) {
        await cluster.waitHealthy();
        expect((await create(from, '--from', from)).data?.how).toBe('clone');
        const own = await targetOf(from);
        expect(await ask(own, 'select count(*) from orders')).toBe('100');
        await ask(own, 'drop table orders');
        await ask(own, 'checkpoint');
        expect(await ask(own, 'show archive_mode')).toBe('off');
        expect(await ask(own, 'show max_worker_processes')).toBe('8');
      }
      expect(await askMember(cluster, 'select count(*) from orders')).toBe('100');
      expect(await cluster.cli('branch', 'create', 'past', '--at', 'latest')).toMatchObject({
        code: 2,
      });
      expect(await cluster.must('destroy', '--yes')).toMatchObject({ kept: [] });
    });
  },
);
