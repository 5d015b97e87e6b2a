/** Processes that hold a shutdown up cost a few seconds, and no commit, also with `commit: async`. */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { serverChildren } from '../src/engine/children.ts';
import { sendSignal } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { EVERYTHING } from './support/versions.ts';

const IGNORES_SIGNALS = `copy (select) to program 'trap "" INT TERM QUIT; sleep 100'`;

describe.each(EVERYTHING ? [18, 15] : [18])('a shutdown of PostgreSQL %i', (version) => {
  let cluster: TestCluster;

  const sql = (text: string) => askMember(cluster, text);
  const lastEvent = async (kind: string) =>
    (await cluster.events()).findLast((event) => event.kind === kind)?.message;

  /** Waits for a process of the primary with this title. */
  async function processOfPrimary(title: RegExp): Promise<number> {
    const { pid } = await cluster.primary();
    const find = () => serverChildren(pid!).find((child) => title.test(child.title))?.pid;
    await expect.poll(find).toBeDefined();
    return find()!;
  }

  /** Runs a command, which must not wait out the minute that a checkpoint may stand still. */
  async function quickly(...command: string[]): Promise<void> {
    const began = performance.now();
    await cluster.must(...command);
    expect(performance.now() - began).toBeLessThan(60_000);
  }

  beforeAll(async () => {
    cluster = await TestCluster.open();
    const { firstPort: port, folder } = cluster;
    await cluster.up(`cluster: test
engine: { version: ${version} }
hosts: { h1: { address: 127.0.0.1, port: ${port} } }
groups:
  main:
    storage: local
    commit: async
    settings:
      wal_receiver_timeout: 5min
      wal_sender_timeout: 5min
      archive_mode: 'on'
      archive_command: 'if test -e ${folder}/hang; then sleep 100; fi'
    members:
      n1: { host: h1, role: primary, port: ${port + 20} }
      n2: { host: h1, port: ${port + 21} }
`);
    await sql('create table t (i int)');
  });
  afterAll(() => cluster?.destroy());

  test('kills a backend that ignores signals, and the successor gets the WAL that was not sent', async () => {
    const session = cluster.start(['sql', '-c', IGNORES_SIGNALS]);
    const backend = await processOfPrimary(/ COPY$/);
    sendSignal(await processOfPrimary(/walsender/), 'SIGSTOP');
    await sql('insert into t select generate_series(1, 4711)');
    await quickly('switchover', '--to', 'n2');
    await session.ended;
    expect(await sql('select count(*) from t')).toBe('4711');
    expect(await lastEvent('backend-ended')).toMatch(new RegExp(`process ${backend} .*killed`));
    expect(await lastEvent('elected')).toMatch(/elected n2 .* streams WAL up to \S+ from n1/);
    await cluster.waitHealthy({ members: 2 });
  });

  test('stays clean with a suspended backend and a replica that does not answer', async () => {
    await sql('create unlogged table kept as select 4712 as i');
    const session = cluster.start(['sql', '-c', 'select pg_sleep(100)']);
    const sleeper = () => sql(`select pid from pg_stat_activity where wait_event = 'PgSleep'`);
    await expect.poll(sleeper).not.toBeNull();
    const backend = Number(await sleeper());
    const { name } = await cluster.primary();
    const replica = (await cluster.group()).members.find((one) => one.name !== name)!;
    const receiver = serverChildren(replica.pid!).find(({ title }) => /walreceiver/.test(title))!;
    for (const pid of [backend, receiver.pid]) sendSignal(pid, 'SIGSTOP');
    await quickly('restart', name).finally(() => sendSignal(receiver.pid, 'SIGCONT'));
    await session.ended;
    expect(await lastEvent('backend-ended')).toMatch(new RegExp(`process ${backend} .*resumed`));
    expect(await sql('table kept')).toBe('4712');
    await sql('drop table kept');
    await cluster.waitHealthy({ members: 2 });
  });

  test('stays clean with an archive_command that hangs', async () => {
    await writeFile(join(cluster.folder, 'hang'), '');
    await sql('insert into t values (0); select pg_switch_wal()');
    await processOfPrimary(/archiver archiving/);
    await quickly('switchover');
    await rm(join(cluster.folder, 'hang'));
    expect(await lastEvent('stop-immediate')).toContain('archive_command');
    expect((await cluster.events()).findLast(({ kind }) => kind === 'promoted')?.level).toBe(
      'info',
    );
  });
});
