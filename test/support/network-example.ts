/** Restores and upgrades of examples/shared-network.yaml, with all hosts on this machine. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { needingBuilds } from '../../src/engine/testing/full-builds.ts';
import { parseLsn } from '../../src/system/lsn.ts';
import { exportersIn } from '../../src/volume/network/exporter.ts';
import { whyNoNetworkVolumes } from '../../src/volume/testing/network.ts';
import { askMember } from './ask.ts';
import { ROOT } from './built.ts';
import { TestCluster } from './cluster.ts';
import { amcheck, dumpOf, OLD_BIN, SAMPLE, UPGRADE } from './major-upgrade.ts';
import { runProgram } from './program.ts';

export const whyNot = await whyNoNetworkVolumes();
export const skipped = whyNot === null ? '' : ` (skipped: ${whyNot})`;
export const SOON = { timeout: 90_000, interval: 200 };
export const LONG = { timeout: 600_000 };
export const MEMBERS = ['n1', 'n2', 'n3'];

export let cluster: TestCluster;

const ask = (sql: string, member?: string) => askMember(cluster, sql, member);
export const restore = (...args: string[]) => cluster.must('restore', '--yes', ...args);
export const imageDir = (name: string): string => join(cluster.volume, 'shop', 'main', name);
export const asides = async (): Promise<string[]> =>
  (await readdir(imageDir(''))).filter((name) => !MEMBERS.includes(name)).sort();
export const keptPaths = async () =>
  (await cluster.group()).members.flatMap(({ keptData = [] }) => keptData.map(({ path }) => path));

/** Starts examples/shared-network.yaml, with less memory, and with these changes. */
async function upExample(changes: Record<string, string>): Promise<void> {
  let text = await readFile(join(ROOT, 'examples/shared-network.yaml'), 'utf8');
  const all = { './shop-volume': cluster.volume, '256MB': '16MB', '512MB': '64MB', ...changes };
  for (const [from, to] of Object.entries(all)) text = text.replace(from, to);
  await cluster.up(text);
  await ask('create table notes (id serial, note text)');
}

export const note = (text: string) => ask(`insert into notes (note) values ('${text}')`);

/** Creates a restore point, and waits until it is archived. */
export async function point(name: string): Promise<void> {
  const lsn = parseLsn((await ask(`select pg_create_restore_point('${name}')`))!);
  await ask("select pg_logical_emit_message(true, 'a later commit', '')");
  await vi.waitUntil(
    async () => parseLsn((await cluster.group()).archive?.lsn ?? '0/0') > lsn,
    SOON,
  );
}

/** All members have these notes, and only their own images are attached and exported. */
export async function expectWhole(wanted: string): Promise<void> {
  await cluster.waitHealthy({ timeoutMs: 120_000 });
  const notes = "select string_agg(note, ' ' order by id) from notes";
  for (const name of MEMBERS) await expect.poll(() => ask(notes, name), SOON).toBe(wanted);
  await expect.poll(() => exportersIn(cluster.folder), SOON).toHaveLength(3);
  await expect.poll(async () => (await cluster.leftovers()).attachments, SOON).toHaveLength(3);
  for (const folder of (await cluster.leftovers()).attachments)
    expect(await readdir(join(folder, 'mount'))).toEqual(['member']);
}

export async function upWithBackup(changes: Record<string, string>): Promise<void> {
  cluster = await TestCluster.open();
  const archive = `volume: main\n    archive: { to: ${join(cluster.folder, 'backups')} }`;
  await upExample({ 'volume: main': archive, ...changes });
  await note('a');
  await cluster.must('backup');
  await point('a');
  await note('b');
}

/** @param volume replaces the size of the volume in the example */
export function describeUpgrade(volume: string): void {
  const builds = needingBuilds(`an upgrade on a network volume with ${volume}`, 15, 18);

  describe.skipIf(whyNot !== null || builds.skip)(`${builds.name}${skipped}`, LONG, () => {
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
      expect(code === 0 || stderr).toBe(true);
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
  });
}
