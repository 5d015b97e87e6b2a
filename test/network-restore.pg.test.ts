/** Restores in place on a network volume, with all hosts on this machine. */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { agentDir } from '../src/system/home.ts';
import { killExporters } from '../src/volume/network/exporter.ts';
import { readSpace } from '../src/volume/space.ts';
import { targetsIn } from './support/ask.ts';
import { connectToWriter, drop } from './support/connect.ts';
import { describeLeftovers } from './support/leftovers.ts';
import { runProgram } from './support/program.ts';
import {
  asides,
  cluster,
  expectWhole,
  imageDir,
  keptPaths,
  LONG,
  MEMBERS,
  note,
  point,
  restore,
  skipped,
  SOON,
  upWithBackup,
  whyNot,
} from './support/network-example.ts';

describe.skipIf(whyNot !== null)(`a restore in place on a network volume${skipped}`, LONG, () => {
  beforeAll(() => upWithBackup({ '4GB': '2GB' }));
  afterAll(() => cluster?.destroy());

  test('leaves no image if it fails, or if the storage host has no room', async () => {
    expect(await cluster.cli('restore', '--in-place', '--yes', '--to', 'nowhere')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('nothing was restored'),
    });
    await expect.poll(asides, SOON).toEqual([]);
    const filler = join(cluster.volume, 'filler');
    const bytes = (await readSpace(cluster.volume)).free - 280 * 2 ** 20;
    expect(await runProgram('fallocate', ['-l', String(bytes), filler])).toMatchObject({ code: 0 });
    const { stderr } = await cluster.cli('restore', '--in-place', '--yes', '--to', 'a');
    await rm(filler);
    await runProgram('sync', ['-f', cluster.volume]);
    expect(stderr).toMatch(/needs \d+ MB on storage:/);
    await expect.poll(asides, SOON).toEqual([]);
    await expectWhole('a b');
  });

  test('keeps the former image, also over a failover and a reinit', async () => {
    const kept = 'n1.aside-before-restore-1';
    await restore('--in-place', '--to', 'a');
    await expectWhole('a');
    await cluster.killWithAgent('n1');
    await expect.poll(async () => (await cluster.group()).primary, SOON).toMatch(/n[23]/);
    await cluster.must('up');
    await cluster.must('reinit', 'n1');
    await expectWhole('a');
    await expect.poll(asides, SOON).toEqual([kept]);
    await expect.poll(keptPaths, SOON).toEqual([`storage:${imageDir(kept)}`]);
    expect((await cluster.cli('remove', 'n1')).stderr).toContain('restore --discard');
  });

  test('puts it back, and fences a primary that runs on without its agent', async () => {
    const { name, host } = await cluster.primary();
    const client = (await connectToWriter(await targetsIn(cluster), { connectMs: 30_000 }))!;
    onTestFinished(() => drop(client));
    await cluster.killAgent(host);
    await expect.poll(async () => (await cluster.member(name)).state, SOON).toBe('unknown');
    await restore('--undo');
    await expect(client.query("insert into notes (note) values ('late')")).rejects.toBeInstanceOf(
      Error,
    );
    await cluster.must('up');
    await expectWhole('a b');
    await expect.poll(asides, SOON).toContain(`${name}.aside-before-restore-2`);
  });

  test('deletes the kept images on request', async () => {
    await restore('--discard');
    await expect.poll(asides, SOON).toEqual([]);
    await expect.poll(keptPaths, SOON).toEqual([]);
  });

  test('helps if no image can be mounted, and keeps them all', async () => {
    await note('c');
    await point('c');
    await cluster.must('down');
    killExporters(join(agentDir(cluster.home, 'shop', 'storage'), 'exports'));
    for (const name of MEMBERS)
      await writeFile(join(imageDir(name), 'disk.img'), 'no XFS', { flag: 'r+' });
    const starting = cluster.start(['up']);
    await expect
      .poll(async () => (await cluster.member('n1')).error?.message, SOON)
      .toContain("can't be mounted");
    await starting.stop('SIGKILL');
    await restore('--in-place');
    await expectWhole('a b c');
    expect(await asides()).toEqual(
      MEMBERS.map((name) => expect.stringContaining(`${name}.aside-before-restore-`)),
    );
    await cluster.must('destroy', '--yes');
    expect(describeLeftovers(await cluster.leftovers())).toBe('');
  });
});
