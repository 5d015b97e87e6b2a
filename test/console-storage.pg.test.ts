/** The view of storage and backups, in Chromium: from no archive to a restore of a chosen moment. */
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { readMoment, writeMoment } from '../src/console/api/storage.ts';
import {
  accessibilityFaults,
  openView,
  PHONE,
  sidewaysOverflow,
  TestBrowser,
} from './support/browser.ts';
import { TestCluster } from './support/cluster.ts';
import { carryOut } from './support/console-actions.ts';
import { sharedManifest } from './support/manifest.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { commitNote, restoredBy, runShown } from './support/shown-restore.ts';
import { runAt } from './support/transfers.ts';

let cluster: TestCluster;
let browser: TestBrowser;
let page: Page;
let manifest: string;
let repository: string;
let uri: string;

const sentence = (): Promise<string> => page.locator('h1').innerText();
const command = (): Promise<string> => page.locator('.storage .command code').first().innerText();
const field = (): ReturnType<Page['locator']> => page.getByRole('textbox', { name: 'Moment' });
const chosen = async (): Promise<number> => readMoment(await field().inputValue())!;

beforeAll(async () => {
  cluster = await TestCluster.open();
  repository = join(cluster.folder, "<i>it's");
  const { volume, firstPort } = cluster;
  const settings = { shared_buffers: '16MB', track_commit_timestamp: 'on' };
  manifest = sharedManifest({ volume, firstPort, version: EMBEDDED_18, replicas: 1, settings });
  await cluster.up(manifest);
  uri = await cluster.uri('--member', 'n1');
  browser = await TestBrowser.open();
  page = await browser.login(cluster, { timezoneId: 'Asia/Kolkata', hasTouch: true });
  await openView(page, 'storage');
});
afterEach(() => browser.check());
afterAll(async () => {
  await browser?.close().finally(() => cluster.destroy());
  await cluster?.destroy();
});

test('without an archive, shows the volume and manifest lines that work', async () => {
  expect(await sentence()).toContain('Nothing is archived');
  await page.getByRole('cell', { name: 'n2’s own' }).waitFor();
  expect(await accessibilityFaults(page)).toEqual([]);
  const lines = (await command())
    .split('\n')
    .slice(2)
    .join('\n')
    .replace('/srv/backups', repository);
  const file = join(cluster.folder, 'planned.yaml');
  await writeFile(file, manifest.replace('    members:', `${lines}\n    members:`));
  expect(JSON.stringify(await cluster.must('up', file, '--dry-run'))).toContain('02:30');
});

test('without a backup, shows the command that takes it, as the archiving host reads the repository', async () => {
  await cluster.up(
    manifest.replace(
      '    members:',
      `    archive: { to: "${repository}", hosts: [h2] }\n    members:`,
    ),
  );
  await expect.poll(sentence).toBe('There is no backup yet');
  await page.getByText('as h2 reads them').waitFor();
  await page.getByText(repository, { exact: true }).waitFor();
  expect(await page.locator('.mistakes').count()).toBe(0);
  await commitNote(uri, 1);
  expect(await runShown(cluster, await command())).toMatchObject({ code: 0 });
  await expect.poll(sentence).toMatch(/^Every moment since .* UTC\+5:30 can be restored$/);
});

test('the command for a typed moment restores exactly the rows of that moment', async () => {
  const second = await commitNote(uri, 2);
  await commitNote(uri, 3);
  await field().fill(writeMoment(second, -180));
  await expect.poll(command).toContain(`--at '${writeMoment(second, 330)}'`);
  expect(await restoredBy(cluster, await command())).toEqual([1, 2]);
  await page.getByText('not known until a test restore has passed').waitFor();
  await cluster.must('backup', 'verify', '--restore');
  await page.getByText('judging by the test restore').waitFor();
  expect(await accessibilityFaults(page)).toEqual([]);
}, 400_000);

test('keys, the pointer and a finger move the moment, and what is refused leads back', async () => {
  const bar = page.getByRole('slider', { name: 'Moment within 40 minutes' });
  const before = await chosen();
  await bar.press('ArrowRight');
  await bar.press('Shift+ArrowLeft');
  await expect.poll(chosen).toBe(before - 59_000);
  await bar.click({ position: { x: 200, y: 20 } });
  await page.getByText('This is before the end of the oldest backup.').waitFor();
  expect(await page.locator('.restore .command').count()).toBe(0);
  const clicked = await chosen();
  await bar.tap({ position: { x: 20, y: 20 } });
  await expect.poll(chosen).toBeLessThan(clicked);
  await page.locator('.nearest button').click();
  await expect.poll(command).toMatch(/^pgorbit restore --as test-/);
  await field().fill('2026-02-31 10:00');
  await page.getByText('This is not a time.').waitFor();
  await bar.press('End');
  await expect.poll(chosen).toBeGreaterThan(before);
});

test('a table that has just been dropped has a mark, and a click brings it back', async () => {
  const table = '"<b>订单 `x`"';
  await page.getByText('None found from').waitFor();
  await openView(page, 'events');
  await runAt(
    uri,
    `create table ${table} as select generate_series(1, 7) as id`,
    `drop table ${table}`,
  );
  await openView(page, 'storage');
  await page
    .locator('.days')
    .getByRole('button', { name: `DROP TABLE public.${table}` })
    .press('Enter');
  await page.locator('.mistakes ul:focus').waitFor();
  const { mistakes } = await cluster.must<{ mistakes: { time: string }[] }>('undo', 'ls');
  const earlier = Date.parse(mistakes[0]!.time) - (await chosen());
  expect(earlier).toBeGreaterThan(0);
  expect(earlier).toBeLessThanOrEqual(1000);
  expect(await accessibilityFaults(page)).toEqual([]);
  await page.getByRole('button', { name: 'Bring back…' }).click();
  const dialog = page.locator('.act-dialog');
  expect(await dialog.locator('.undo-plan ul').innerText()).toContain(table);
  expect(await dialog.locator('.command code').innerText()).toMatch(
    /^pgorbit undo 1-\w+ --cluster /,
  );
  expect(await carryOut(dialog)).toContain(`public.${table} · 7 rows`);
  expect(await runAt(uri, `select sum(id)::int from ${table}`)).toEqual([[28]]);
  await dialog.getByRole('button', { name: 'Done' }).click();
  await openView(page, 'overview');
  await page.getByText('Data brought back').waitFor();
  await openView(page, 'storage');
  await page.getByRole('status').filter({ hasText: '1 found', hasNotText: 'Searching' }).waitFor();
}, 400_000);

test('another search finds deleted rows, which are counted and then merged', async () => {
  await runAt(
    uri,
    'create table stock (id int primary key)',
    'insert into stock select generate_series(1, 1500)',
    'delete from stock where id > 300',
    'create table copies (id int)',
    `create function copying() returns trigger language plpgsql
      as 'begin insert into public.copies values (new.id); return null; end'`,
    'create trigger copying after insert on stock for each row execute function copying()',
    'alter table stock enable always trigger copying',
  );
  await page.getByRole('button', { name: 'Search again' }).click();
  const row = page.locator('.mistakes li', { hasText: /DELETE public.stock · 1\s200 rows/ });
  await row.waitFor();
  await page.keyboard.press('/');
  await page.getByRole('combobox', { name: 'Go to or do' }).fill('undo');
  await page.getByRole('option', { name: 'Undo a mistake' }).click();
  await page
    .locator('.acts')
    .getByRole('status')
    .filter({ hasText: 'found', hasNotText: 'Searching' })
    .waitFor();
  await row.getByRole('button').click();
  const dialog = page.locator('.act-dialog');
  expect(await carryOut(dialog)).toContain('The former rows of public.stock');
  expect(await dialog.innerText()).toContain('Step 1 of 2');
  expect(await dialog.locator('.button.main').allInnerTexts()).toEqual(['Merge the rows…']);
  expect(await accessibilityFaults(page)).toEqual([]);
  const [compare] = await dialog.locator('.undone .command code').allInnerTexts();
  expect(await runAt(uri, compare!)).toHaveLength(1200);
  await dialog.getByRole('button', { name: 'Merge the rows…' }).click();
  await dialog.getByText('public.stock: copying').waitFor();
  expect(await dialog.locator('.button.main, .undo-triggers [aria-pressed=true]').count()).toBe(0);
  await dialog.getByRole('button', { name: 'Fire them' }).click();
  await dialog
    .locator('.undo-plan')
    .getByText(/insert 1\s200 · update 0/)
    .waitFor();
  expect(await accessibilityFaults(page)).toEqual([]);
  expect(await carryOut(dialog)).toContain('DROP TABLE public.stock_before_');
  expect(await runAt(uri, 'select count(*)::int from stock')).toEqual([[1500]]);
  expect(await runAt(uri, 'select count(*)::int from copies')).toEqual([[1200]]);
  await dialog.getByRole('button', { name: 'Done' }).click();
  await openView(page, 'storage');
}, 400_000);

test('a small deletion is found by its table, and the events say that only a copy is ready', async () => {
  await runAt(
    uri,
    'create table few (id int primary key)',
    'insert into few select generate_series(1, 200)',
    'delete from few',
  );
  await page.getByRole('textbox', { name: 'Table' }).fill('few');
  await page.keyboard.press('Enter');
  const row = page.locator('.mistakes li', { hasText: 'DELETE public.few · 200 rows' });
  await row.getByRole('button').click();
  const dialog = page.locator('.act-dialog');
  expect(await carryOut(dialog)).toContain('The former rows of public.few');
  await page.keyboard.press('Escape');
  await openView(page, 'overview');
  await expect
    .poll(() =>
      page
        .getByText(/^(A copy of the former|Data brought back)/)
        .first()
        .innerText(),
    )
    .toMatch(/^A copy of the former rows is ready/);
  await openView(page, 'storage');
}, 400_000);

test('offers a branch of the chosen moment, and fits a phone', async () => {
  await page.getByRole('button', { name: 'Make a branch of this moment…' }).click();
  await expect
    .poll(() => page.locator('dialog .command code').first().innerText())
    .toMatch(/^pgorbit .*branch create .*--at/);
  await page.getByRole('textbox', { name: 'Name' }).fill('My Branch');
  await page.getByText('A name is a lower-case letter, followed by').waitFor();
  await page.keyboard.press('Escape');
  await page.setViewportSize(PHONE);
  await expect.poll(() => sidewaysOverflow(page)).toBe(0);
});

test('says that the repository is gone, instead of what it had', async () => {
  await rename(repository, `${repository}.away`);
  await expect.poll(sentence).toBe('The backups can’t be read');
});
