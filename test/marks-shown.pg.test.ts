/** `status`, `backup ls` and the console give a sharded cluster the same range, in Chromium. */
import { readdir, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import { writeMoment } from '../src/console/api/storage.ts';
import { accessibilityFaults, openView, TestBrowser } from './support/browser.ts';
import { TestCluster } from './support/cluster.ts';
import { shardedManifest } from './support/manifest.ts';
import { mustRun } from './support/program.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { restoredBy } from './support/shown-restore.ts';
import { runAt } from './support/transfers.ts';

/** A mark is confirmed, and a failure of marks is reported, after about half a minute. */
const WAIT = { timeout: 120_000, interval: 1000 };

let cluster: TestCluster;
let browser: TestBrowser;
let page: Page;
let repository: string;
let uri: string;

const sentence = (): Promise<string> => page.locator('.sentence').innerText();
const fact = (): Promise<string> =>
  page.locator('.key-facts > div', { hasText: 'Point-in-time restore' }).innerText();
const groups = async () => (await cluster.call('GET /v1/status', {})).groups;
const marks = async () => (await groups()).find(({ name }) => name === 'gtm')!.backups?.marks;
const folderOf = async (group: string): Promise<string> =>
  join(
    repository,
    (await readdir(repository)).find((name) => name.includes(`-${group}-`))!,
  );

beforeAll(async () => {
  cluster = await TestCluster.open();
  repository = join(cluster.folder, 'backups');
  const manifest = shardedManifest({ version: EMBEDDED_18, firstPort: cluster.firstPort })
    .replace(/ {2}h2:.*\n/, '')
    .replace('host: h2', 'host: h1');
  await cluster.up(manifest);
  uri = await cluster.uri();
  await runAt(uri, 'create table notes (id int)');
  await cluster.must('add', 'backup', repository);
  browser = await TestBrowser.open();
  page = await browser.login(cluster, { timezoneId: 'UTC' });
}, 400_000);
afterEach(() => browser.check());
afterAll(async () => {
  await browser?.close().finally(() => cluster.destroy());
  await cluster?.destroy();
});

test('a moment in the range can be chosen, and its command restores it', async () => {
  await runAt(uri, 'insert into notes values (1), (2)');
  const written = Date.now();
  const until = async (): Promise<number> => Date.parse((await marks())?.until ?? '');
  await expect.poll(until, WAIT).toBeGreaterThan(written + 1000);
  const moment = await until();
  await runAt(uri, 'insert into notes values (3)');
  expect((await groups()).map(({ restorable }) => restorable)).toEqual([true, true, true]);
  await openView(page, 'overview?group=dn1');
  await expect.poll(fact).toMatch(/\nuntil .*\s+from /);
  await openView(page, 'storage');
  await expect.poll(sentence).toMatch(/^The cluster can be restored from /);
  expect(await page.locator('.days .track .can').count()).toBe(1);
  await page.getByRole('textbox', { name: 'Moment' }).fill(writeMoment(moment, 0));
  const command = (): Promise<string> => page.locator('.restore .command code').first().innerText();
  await expect.poll(command).toContain(`--at '${writeMoment(moment, 0)}'`);
  expect(await accessibilityFaults(page)).toEqual([]);
  expect(await restoredBy(cluster, await command())).toEqual([1, 2]);
}, 400_000);

test('the address of the coordinator is shown, although the manifest has no role', async () => {
  const { host } = new URL(uri);
  await openView(page, 'overview');
  await page.locator('.endpoint').getByText(host).waitFor();
  await page.getByRole('link', { name: 'How to connect' }).click();
  await expect.poll(() => page.locator('.connect-addresses code').allInnerTexts()).toEqual([host]);
});

test('all give the same end when no further mark can be stored', async () => {
  const folder = join(await folderOf('gtm'), 'marks');
  // Rights would not stop root.
  const [program, lock, unlock] =
    process.getuid!() === 0
      ? (['chattr', '+i', '-i'] as const)
      : (['chmod', 'a-w', 'u+w'] as const);
  await mustRun(program, [lock, folder]);
  onTestFinished(async () => void (await mustRun(program, [unlock, folder])));
  const problem = async (): Promise<unknown> => {
    await runAt(uri, 'insert into notes values (4)');
    return (await marks())?.problem;
  };
  await expect.poll(problem, WAIT).toEqual(expect.any(String));
  expect((await groups()).map(({ restorable }) => restorable)).toEqual([false, false, false]);

  const until = (await marks())!.until!;
  const lineOf = async (...command: string[]): Promise<string | undefined> =>
    /Restorable: from .* to .*; no further moment/.exec(
      (await cluster.cli(...command)).stdout,
    )?.[0];
  const line = await lineOf('status');
  expect(line).toBeDefined();
  expect(await lineOf('backup', 'ls')).toBe(line);
  const { histories } = await cluster.must<{ histories: { range: object | null }[] }>(
    'backup',
    'ls',
  );
  expect(histories.flatMap(({ range }) => range ?? [])).toMatchObject([{ until }]);

  const clock = until.slice(11, 19);
  await openView(page, 'storage');
  await expect.poll(sentence).toMatch(new RegExp(`^No further moment[^]* to .*${clock}`));
  await openView(page, 'overview');
  await expect.poll(fact).toMatch(new RegExp(`only until .*${clock}`));
}, 400_000);

test('the view of storage shows the archive of a datanode that fails', async () => {
  const wal = join(await folderOf('dn1'), 'wal');
  await rename(wal, `${wal}.away`);
  await writeFile(wal, '');
  const datanode = await cluster.uri('--group', 'dn1', '--member', 'd1');
  await runAt(datanode, "select pg_logical_emit_message(true, 'a', 'b')", 'select pg_switch_wal()');
  const failure = async (): Promise<string | undefined> =>
    (await groups()).find(({ name }) => name === 'dn1')!.archive?.error?.message;
  await expect.poll(failure, WAIT).toBeDefined();
  await openView(page, 'storage');
  const section = page.locator('section', {
    has: page.getByRole('heading', { name: 'Archive of dn1' }),
  });
  await expect.poll(() => section.innerText()).toContain(wal);
}, 400_000);
