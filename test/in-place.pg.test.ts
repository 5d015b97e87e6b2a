/** `pgorbit restore --in-place`: a running cluster goes back in time, and stays the same cluster. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { targetsIn } from './support/ask.ts';
import { onVersion } from './support/versions.ts';
import { Writer } from './support/writer.ts';
import {
  backUp,
  cluster,
  dirOf,
  expectWhole,
  group,
  keptPaths,
  note,
  notes,
  prepared,
  restore,
  SOON,
  startAgents,
  upQuorum,
} from './support/in-place.ts';

describe.each(onVersion(18))('a quorum group of PostgreSQL %i with a router', (version) => {
  const times: Record<string, string> = {};
  const backups: string[] = [];

  beforeAll(async () => {
    await upQuorum(version, { router: true });
    await note('a');
    backups.push(await backUp());
    times['b'] = await note('b');
    await note('c');
    await note('d');
  });
  afterAll(() => cluster?.destroy());

  test('changes nothing without confirmation, or if the target is out of reach', async () => {
    expect(await cluster.cli('restore', '--in-place', '--to', times['b']!)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('every later transaction is lost'),
    });
    expect(await cluster.cli('restore', '--in-place', '--yes', '--to', 'nowhere')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining(
        'nothing was restored: the restore point "nowhere" is not in the archived WAL',
      ),
    });
    await expect.poll(() => prepared(dirOf('n1')), SOON).toEqual([]);
    expect(await group()).toMatchObject({ term: 1, state: 'healthy' });
    expect(await notes()).toBe('a b c d');
  });

  test('goes back under writes, with the present password and a quorum for every commit', async () => {
    await cluster.must('password', '--generate');
    const uri = await cluster.uri('--endpoint', 'rw');
    const targets = await targetsIn(cluster);
    const writer = await Writer.start({ targets: () => targets, pauseMs: 20 });
    const done = await restore('--in-place', '--to', times['b']!).finally(() => writer.stop());
    expect(done.backup).toBe(backups[0]);
    expect(keptPaths(done.status.groups[0]!)).toEqual([`${dirOf('n1')}.aside-before-restore-1`]);
    await expectWhole('a b');
    expect(await cluster.uri('--endpoint', 'rw')).toBe(uri);
    const client = new Client(uri);
    await client.connect();
    const { rows } = await client
      .query('show synchronous_standby_names')
      .finally(() => client.end());
    expect(rows).toEqual([{ synchronous_standby_names: 'ANY 1 ("n2@2", "n3@2")' }]);
    await note('x');
    expect((await cluster.cli('status')).stdout).toContain('.aside-before-restore-1 on h1');
    const troubles =
      /archive-(error|gap)|unarchived|wal-lost|diverged|member-error|stalled|withheld/;
    expect((await cluster.events()).filter(({ kind }) => troubles.test(kind))).toEqual([]);
  });

  test('copies a replica again that was down, and does not elect it', async () => {
    await note('z');
    await cluster.killWithAgent('n2');
    await restore('--in-place', '--to', times['b']!);
    await cluster.kill('n1');
    await cluster.must('up');
    await expectWhole('a b');
  });

  test('is restored when no member can start, and all of them keep their data', async () => {
    await note('s');
    const before = (await notes())!;
    const kept = keptPaths(await group()).length;
    await cluster.must('down');
    for (const name of ['n1', 'n2'])
      writeFileSync(join(dirOf(name), 'data', 'global', 'pg_control'), Buffer.alloc(8192, 1));
    await startAgents();
    await restore('--in-place');
    await expectWhole(before);
    expect(keptPaths(await group())).toHaveLength(kept + 3);
  });

  test('deletes the kept data only on request', async () => {
    const paths = keptPaths(await group());
    const { name } = (await group()).members.find(({ keptData }) => keptData !== undefined)!;
    expect(await cluster.cli('restore', '--discard')).toMatchObject({ code: 3 });
    expect(paths.every((path) => existsSync(path!))).toBe(true);
    await cluster.must('restore', '--discard', '--yes');
    expect(paths.filter((path) => existsSync(path!))).toEqual([]);
    await expect.poll(async () => (await cluster.member(name)).keptData, SOON).toBeUndefined();
  });
});
