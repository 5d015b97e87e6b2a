/** Restores in place on a network volume, with all hosts on this machine. */
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { agentDir } from '../src/system/home.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { exportersIn, killExporters } from '../src/volume/network/exporter.ts';
import { readSpace } from '../src/volume/space.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
import { askMember } from './support/ask.ts';
import { ROOT } from './support/built.ts';
import { TestCluster } from './support/cluster.ts';
import { describeLeftovers } from './support/leftovers.ts';
import { runProgram } from './support/program.ts';

const whyNot = await whyNoNetworkVolumes();
const skipped = whyNot === null ? '' : ` (skipped: ${whyNot})`;
const SOON = { timeout: 90_000, interval: 50 };
const MEMBERS = ['n1', 'n2', 'n3'];

let cluster: TestCluster;

const ask = (sql: string, member?: string) => askMember(cluster, sql, member);
const restore = (...args: string[]) => cluster.must('restore', '--yes', ...args);
const imageDir = (name: string): string => join(cluster.volume, 'shop', 'main', name);
const asides = async (): Promise<string[]> =>
  (await readdir(imageDir(''))).filter((name) => !MEMBERS.includes(name)).sort();
const keptPaths = async () =>
  (await cluster.group()).members.flatMap(({ keptData = [] }) => keptData.map(({ path }) => path));

/** Starts examples/shared-network.yaml, with less memory, and with these changes. */
async function upExample(changes: Record<string, string>): Promise<void> {
  let text = await readFile(join(ROOT, 'examples/shared-network.yaml'), 'utf8');
  const all = { './shop-volume': cluster.volume, '256MB': '16MB', '512MB': '64MB', ...changes };
  for (const [from, to] of Object.entries(all)) text = text.replace(from, to);
  await cluster.up(text);
  await ask('create table notes (id serial, note text)');
}

const note = (text: string) => ask(`insert into notes (note) values ('${text}')`);

/** Creates a restore point, and waits until it is archived. */
async function point(name: string): Promise<void> {
  const lsn = parseLsn((await ask(`select pg_create_restore_point('${name}')`))!);
  await ask("select pg_logical_emit_message(true, 'a later commit', '')");
  await vi.waitUntil(
    async () => parseLsn((await cluster.group()).archive?.lsn ?? '0/0') > lsn,
    SOON,
  );
}

/** All members have these notes, and only their own images are attached and exported. */
async function expectWhole(wanted: string): Promise<void> {
  await cluster.waitHealthy({ timeoutMs: 120_000 });
  const notes = "select string_agg(note, ' ' order by id) from notes";
  for (const name of MEMBERS) await expect.poll(() => ask(notes, name), SOON).toBe(wanted);
  await expect.poll(() => exportersIn(cluster.folder), SOON).toHaveLength(3);
  await expect.poll(async () => (await cluster.leftovers()).attachments, SOON).toHaveLength(3);
  for (const folder of (await cluster.leftovers()).attachments)
    expect(await readdir(join(folder, 'mount'))).toEqual(['member']);
}

async function upWithBackup(changes: Record<string, string>): Promise<void> {
  cluster = await TestCluster.open();
  const archive = `commit: async\n    archive: { to: ${join(cluster.folder, 'backups')} }`;
  await upExample({ 'commit: async': archive, ...changes });
  await note('a');
  await cluster.must('backup');
  await point('a');
  await note('b');
}

describe.skipIf(whyNot !== null)(`a restore in place on a network volume${skipped}`, () => {
  beforeAll(() => upWithBackup({ '4GB': '3GB' }));
  afterAll(() => cluster?.destroy());

  test('leaves no image if it fails, or if the storage host has no room', async () => {
    expect(await cluster.cli('restore', '--in-place', '--yes', '--to', 'nowhere')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('nothing was restored'),
    });
    await expect.poll(asides, SOON).toEqual([]);
    const filler = join(cluster.volume, 'filler');
    const bytes = (await readSpace(cluster.volume)).free - 250 * 2 ** 20;
    expect(await runProgram('fallocate', ['-l', String(bytes), filler])).toMatchObject({ code: 0 });
    const { stderr } = await cluster.cli('restore', '--in-place', '--yes', '--to', 'a');
    await rm(filler);
    expect(stderr).toMatch(/need \d+ MB in storage:|on the storage host storage: no room/);
    await expect.poll(asides, SOON).toEqual([]);
    await expectWhole('a b');
  });

  test('keeps the former image, also over a failover and a reinit, and puts it back', async () => {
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
    await restore('--undo');
    await expectWhole('a b');
    expect(await keptPaths()).toHaveLength(2);
  });

  test('deletes the kept images on request', async () => {
    await restore('--discard');
    await expect.poll(asides, SOON).toEqual([]);
    await expect.poll(keptPaths, SOON).toEqual([]);
  });

  test('fences a primary that runs on without its agent', async () => {
    await note('c');
    await point('c');
    await note('d');
    await cluster.killAgent('rw');
    await expect.poll(async () => (await cluster.member('n1')).state, SOON).not.toBe('running');
    await restore('--in-place', '--to', 'c');
    await expect(ask("insert into notes (note) values ('late')", 'n1')).rejects.toBeInstanceOf(Error);
    await cluster.must('up');
    await expectWhole('a b c');
    await expect.poll(asides, SOON).toContain('n1.aside-before-restore-3');
    await restore('--discard');
  });

  test('helps if no image can be mounted, and keeps them all', async () => {
    await cluster.must('down');
    killExporters(join(agentDir(cluster.home, 'shop', 'storage'), 'exports'));
    for (const name of MEMBERS)
      await writeFile(join(imageDir(name), 'disk.img'), 'no XFS', { flag: 'r+' });
    await cluster.cli('up', '--timeout', '10s');
    await restore('--in-place');
    await expectWhole('a b c');
    expect(await asides()).toEqual(MEMBERS.map((name) => `${name}.aside-before-restore-4`));
    await cluster.must('destroy', '--yes');
    expect(describeLeftovers(await cluster.leftovers())).toBe('');
  });
});

describe.skipIf(whyNot !== null)(`a network volume that can't clone${skipped}`, () => {
  beforeAll(() => upWithBackup({ 'size: 4GB': 'driver: copy' }));
  afterAll(() => cluster?.destroy());

  test('is restored, and copies the kept data to undo that', async () => {
    await restore('--in-place', '--to', 'a');
    await expectWhole('a');
    await restore('--undo');
    await expectWhole('a b');
  });
});
