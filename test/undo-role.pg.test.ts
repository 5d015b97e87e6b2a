/** The role of an undo gets past the rules of pg_hba, but through no router, and outlives neither a crash nor a restore. */
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import type { MistakeList } from '../src/model/mistake.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { childrenOf, commandOf, sendSignal } from '../src/system/proc.ts';
import { askMember, targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, targetsOf } from './support/connect.ts';
import { queryAt } from './support/old-servers.ts';

const ROLES = "select count(*)::int from pg_roles where rolname ~ '^pgorbit_undo_'";
const POINT = 'during the merge';

let cluster: TestCluster;
afterAll(() => cluster?.destroy());

test('the role of an undo that is killed is dropped, also on copies of that moment', async () => {
  cluster = await TestCluster.open({ env: { PGORBIT_CLUSTER: 'test' } });
  const { firstPort, folder } = cluster;
  await cluster.up(`cluster: test
hosts: { h1: { address: 127.0.0.1, port: ${firstPort} } }
groups:
  main:
    storage: local
    backup: { to: ${join(folder, 'backups')}, full: "0 0 29 2 *" }
    router: { rw: ${firstPort + 10}, ro: ${firstPort + 11}, split: ${firstPort + 12} }
    pg_hba: [host all postgres all scram-sha-256, host all all all reject]
    members:
      n1: { role: primary, port: ${firstPort + 20} }
`);
  const ask = (sql: string) => askMember(cluster, sql);
  await expect.poll(async () => (await cluster.group()).backups?.last?.kind).toBe('full');
  await ask(`create role app; create table notes (id int); insert into notes values (1); alter table notes owner to app;
    create table pauses (seconds int); grant select on pauses to app;
    create function pause() returns bool return (select count(pg_sleep(seconds)) >= 0 from public.pauses);
    alter table notes add check (pause()); insert into pauses values (3600)`);
  await ask('delete from notes');
  const { id } = (await cluster.must<MistakeList>('undo', 'ls', '--rows', '1')).mistakes[0]!;

  const merging = cluster.start(['undo', id, '--merge', '--yes']);
  const sleeper = "select usename from pg_stat_activity where wait_event = 'PgSleep'";
  // A whole restore comes first, so the wait has no limit but that of the command.
  while ((merging.child.exitCode ?? merging.child.signalCode) === null && !(await ask(sleeper)))
    await sleep(200);
  expect((await ask(sleeper)) ?? (await merging.ended).stderr).toMatch(/^pgorbit_undo_/);
  const [server] = await targetsIn(cluster);
  const stranger = { ...server!, user: (await ask(sleeper))! };
  await expect(connectTo({ ...stranger, port: firstPort + 20 })).rejects.toThrow(
    'pg_hba.conf rejects',
  );
  await expect(connectTo({ ...stranger, port: firstPort + 10 })).rejects.toThrow(
    "only for pgorbit's own sessions",
  );
  const point = parseLsn((await ask(`select pg_create_restore_point('${POINT}')`))!);
  const agent = (await cluster.status()).agents[0]!.pid!;
  for (const pid of childrenOf(agent))
    if (commandOf(pid).some((word) => word.endsWith('/job/main.js'))) sendSignal(pid, 'SIGKILL');
  expect((await merging.ended).code).toBe(1);
  await expect.poll(() => ask(ROLES)).toBe('0');

  await ask('delete from pauses');
  await cluster.must('undo', id, '--merge', '--yes');
  expect([await ask('table notes'), await ask(ROLES)]).toEqual(['1', '0']);

  await expect
    .poll(async () => parseLsn((await cluster.group()).archive!.lsn!))
    .toBeGreaterThanOrEqual(point);
  await cluster.must('branch', 'create', 'past', '--at', POINT, '--port', String(firstPort + 30));
  const [branch] = targetsOf((await cluster.must<{ uri: string }>('branch', 'uri', 'past')).uri);
  expect(await queryAt(branch!, ROLES)).toEqual([{ count: 0 }]);
  await cluster.must('restore', '--as', 'copy', '--at', POINT);
  const copy = await cluster.must('sql', '--cluster', 'copy', '-c', ROLES);
  await cluster.must('destroy', '--cluster', 'copy', '--yes');
  expect(copy).toMatchObject({ results: [{ rows: [['0']] }] });
});
