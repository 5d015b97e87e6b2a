/** Restores in place and major upgrades on a network volume, with all hosts on this machine. */
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import { agentDir } from '../src/system/home.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { exportersIn, killExporters } from '../src/volume/network/exporter.ts';
import { readSpace } from '../src/volume/space.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
import { askMember, targetsIn } from './support/ask.ts';
import { connectToWriter, drop } from './support/connect.ts';
import { ROOT } from './support/built.ts';
import { TestCluster } from './support/cluster.ts';
import { describeLeftovers } from './support/leftovers.ts';
import { amcheck, dumpOf, OLD_BIN, SAMPLE, UPGRADE } from './support/major-upgrade.ts';
import { runProgram } from './support/program.ts';

const whyNot = await whyNoNetworkVolumes();
const skipped = whyNot === null ? '' : ` (skipped: ${whyNot})`;
const SOON = { timeout: 90_000, interval: 50 };
const LONG = { timeout: 600_000 };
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
    expect(stderr).toMatch(/need \d+ MB in storage:/);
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

describe.skipIf(whyNot !== null)(`a network volume that can't clone${skipped}`, LONG, () => {
  beforeAll(() => upWithBackup({ 'size: 4GB': 'driver: copy' }));
  afterAll(() => cluster?.destroy());

  test('is restored, and copies the kept data to undo that', async () => {
    await restore('--in-place', '--to', 'a');
    await expectWhole('a');
    await restore('--undo');
    await expectWhole('a b');
  });
});

const builds = needingBuilds(`an upgrade on a network volume with %s`, 15, 18);

describe.skipIf(whyNot !== null || builds.skip).each(['size: 4GB', 'driver: copy'])(
  `${builds.name}${skipped}`,
  LONG,
  (volume) => {
    const run = ([program, ...args]: string[]) => runProgram(program!, args);
    // Some releases of 15 have an option of columns that the upgrade drops.
    const dumped = async () =>
      (await dumpOf(run, await cluster.uri())).replaceAll(/^.*\(pg_attver=.*\n/gm, '');
    let dump: string;

    async function expectData(major: number): Promise<void> {
      await expectWhole('a');
      expect(await cluster.group()).toMatchObject({ major });
      await amcheck(run, await cluster.uri());
    }

    beforeAll(async () => {
      cluster = await TestCluster.open();
      await upExample({ 'size: 4GB': volume, 'version: 18': `version: 15, bin: ${OLD_BIN}` });
      await note('a');
      await ask(SAMPLE);
      dump = await dumped();
    });
    afterAll(() => cluster?.destroy());

    test('is rehearsed without a trace', async () => {
      const before = await cluster.pids();
      const { code, stderr } = await cluster.cli(...UPGRADE, '--rehearse');
      expect(code, stderr).toBe(0);
      await expect.poll(asides, SOON).toEqual([]);
      await expectData(15);
      expect(await cluster.pids()).toEqual(before);
    });

    test('carries everything over, and keeps only the old image of the primary', async () => {
      await cluster.must(...UPGRADE);
      await expectData(18);
      expect(await dumped()).toBe(dump);
      await expect.poll(asides, SOON).toEqual(['n1.aside-before-restore-1']);
    });

    test('is rolled back after later writes only on request', async () => {
      await note('b');
      expect((await cluster.cli('upgrade', '--rollback')).stderr).toContain('clients have written');
      await cluster.must('upgrade', '--rollback', '--accept-loss');
      await expectData(15);
      await cluster.must('upgrade', '--discard', '--yes');
      await expect.poll(asides, SOON).toEqual([]);
    });
  },
);
