/** A replica whose history has forked is repaired, although it neither answers nor logs why. */
import { execFileSync } from 'node:child_process';
import { readFileSync, readlinkSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { controlFile, setInRecovery } from '../src/engine/control.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';

let cluster: TestCluster;
let data: string;
/** A data directory that has gone on with timeline 1, and is not consistent yet. */
let forked: string;

const copy = (from: string, to: string) => execFileSync('cp', ['-a', from, to]);

beforeAll(async () => {
  cluster = await TestCluster.open();
  const settings = { log_min_messages: 'panic', shared_buffers: '16MB' };
  await cluster.up(quorumManifest({ version: 18, firstPort: cluster.firstPort, settings }));
  data = (await askMember(cluster, 'show data_directory', 'n1'))!;
  forked = join(cluster.folder, 'forked');
  const postgres = readlinkSync(`/proc/${(await cluster.member('n1')).pid}/exe`);
  await cluster.must('down');
  copy(data, forked);
  const { uid, gid } = statSync(forked);
  execFileSync(postgres, ['--single', '-D', forked, '-c', 'synchronous_commit=off', 'postgres'], {
    uid,
    gid,
    cwd: forked,
    input: "select pg_logical_emit_message(true, '', ''), pg_switch_wal()\n".repeat(4),
  });
  const control = readFileSync(controlFile(forked));
  setInRecovery(control, { timeline: 1, lsn: parseLsn('1/0') }, new Date());
  writeFileSync(controlFile(forked), control);
  await cluster.must('up');
  if ((await cluster.group()).primary === 'n1') await cluster.must('switchover', '--to', 'n2');
  await askMember(cluster, 'create table t as select 42 as n');
  await cluster.waitHealthy();
});
afterAll(() => cluster?.destroy());

test.each([
  ['waits for WAL', ['standby.signal']],
  ['exits at each start', ['standby.signal', 'pg_wal/00000002.history']],
])('a replica that %s', async (_, kept) => {
  const before = (await cluster.events()).length;
  await cluster.must('stop', 'n1');
  for (const file of kept) copy(join(data, file), join(forked, file));
  rmSync(data, { recursive: true });
  copy(forked, data);
  await cluster.cli('start', 'n1', '--timeout', '5s');
  await expect
    .poll(async () => JSON.stringify((await cluster.events()).slice(before)))
    .toContain('up to 1/0, but timeline 2 forked off');
  await cluster.waitHealthy();
  expect(await askMember(cluster, 'table t', 'n1')).toBe('42');
});
