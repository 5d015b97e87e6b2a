/** The console in a real browser, from the login to a new branch. The tests build on each other. */
import type { Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import type { Preview } from '../src/console/api/actions.ts';
import { FORGERY_HEADER } from '../src/console/api/session.ts';
import { sendSignal } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import {
  accessibilityFaults,
  DESK,
  openView,
  PHONE,
  sidewaysOverflow,
  TestBrowser,
} from './support/browser.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { carryOut, start } from './support/console-actions.ts';
import { sharedManifest } from './support/manifest.ts';
import { WITH_LONG } from './support/versions.ts';
import { Announcement } from '../src/common/announce.ts';

const MARKUP = '<img src=x onerror=document.title=1><b id=planted>';

let cluster: TestCluster;
let browser: TestBrowser;
let page: Page;
/** It has cookies of its own. */
let second: Page;

const says = (head: RegExp): Promise<void> => page.locator('h1', { hasText: head }).waitFor();
const openRow = (of: Page): Locator => of.locator('.acts .act[open]');

/** axe-core takes seconds, so `test:tours` runs it only on the overview and a dialog. */
async function expectAccessible(of: Page, always = false): Promise<void> {
  if (always || WITH_LONG) await expect.poll(() => accessibilityFaults(of)).toEqual([]);
}

beforeAll(async () => {
  cluster = await TestCluster.open();
  const { volume, firstPort } = cluster;
  const router = `router: { rw: ${firstPort + 30}, ro: ${firstPort + 31}, split: ${firstPort + 32} }`;
  const manifest = sharedManifest({ volume, firstPort, settings: { shared_buffers: '16MB' } });
  [browser] = await Promise.all([
    TestBrowser.open(),
    cluster.up(manifest.replace('commit: async', `commit: async\n    ${router}`)),
  ]);
});

afterEach(() => browser.check());

afterAll(async () => {
  try {
    await browser?.close();
  } finally {
    await cluster?.destroy();
  }
});

test('a link logs in once', async () => {
  const { url } = await cluster.must<{ url: string }>('console', '--name', '李 Ann');
  page = await browser.visit(url);
  await says(/^Healthy: n\d takes the writes/);
  await expectAccessible(page, true);

  second = await browser.visit(url);
  await second.getByRole('heading', { name: 'This link was used already' }).waitFor();
  expect((await second.request.get(new URL('/api/status', url).href)).status()).toBe(401);
});

test('a failover can be watched, and actions wait for it', async () => {
  const { primary, members } = (await cluster.waitHealthy()).groups[0]!;
  // No replica can be promoted while its recovery stands still, so the failover lasts until it was seen.
  const query = "select pid from pg_stat_activity where backend_type = 'startup'";
  const replicas = members.filter(({ name }) => name !== primary);
  const recoveries = await Promise.all(
    replicas.map(async ({ name }) => Number(await askMember(cluster, query, name))),
  );
  for (const pid of recoveries) sendSignal(pid, 'SIGSTOP');
  try {
    await cluster.kill(primary!);
    await says(new RegExp(`takes over from ${primary}|^${primary} is lost`));
    await openView(page, 'actions/add');
    await says(/^Actions wait/);
    await openRow(page)
      .getByText(/^Wait until n\d has taken over/)
      .waitFor();
    expect(await openRow(page).locator('.main').count()).toBe(0);
  } finally {
    for (const pid of recoveries) sendSignal(pid, 'SIGCONT');
  }
  await openView(page, 'overview');
  await says(new RegExp(`^Healthy: (?!${primary})n\\d takes the writes`));
  await openView(page, 'events');
  await page
    .getByText(new RegExp(`^Failover, ${primary} to n\\d`))
    .first()
    .waitFor();
  await expectAccessible(page);
});

test('a switchover needs a second click, and closes the connections that it names', async () => {
  const { primary, members } = (await cluster.waitHealthy()).groups[0]!;
  const { name: to } = members.findLast(({ name }) => name !== primary)!;
  const client = await connectTo(targetsOf(await cluster.uri('--member', primary!))[0]!, {
    connectMs: 30_000,
  });
  try {
    await openView(page, 'actions/switchover');
    const row = openRow(page);
    await row.getByRole('button', { name: to, exact: true }).click();
    await row.getByText(`pgorbit switchover --to ${to} --cluster test`).waitFor();
    const first = row.getByRole('button', { name: `Switch over to ${to}…` });
    const arm = async (): Promise<string[]> => {
      if (await first.isVisible()) await first.dblclick({ timeout: 5_000 }).catch(() => undefined);
      return row.getByRole('button', { name: /^Yes/ }).allInnerTexts();
    };
    await expect.poll(arm).toEqual([expect.stringMatching(/^Yes, close \d+ connection/)]);
    await expectAccessible(page);
    expect((await cluster.events()).filter(({ kind }) => kind === 'console-action')).toEqual([]);

    expect(await carryOut(row)).toContain('Done in');
    expect((await cluster.primary()).name).toBe(to);
    await expect(client.query('select')).rejects.toThrow(/terminat|not queryable|ECONNRESET|EPIPE/);
  } finally {
    drop(client);
  }
});

test('a replica is added, also if the page is left meanwhile', async () => {
  await cluster.waitHealthy();
  await askMember(cluster, 'create table kept as select 42 as answer');
  await openView(page, 'actions/add');
  await start(openRow(page));
  await page.reload();
  const started = page.getByRole('region', { name: 'Started in this console' });
  const run = started.locator('details', { hasText: 'Add replica n4' });
  await run.getByText(/^(done|failed) ·/).waitFor({ timeout: 150_000 });
  expect(await run.textContent()).toContain('done ·');
  await expect.poll(() => askMember(cluster, 'table kept', 'n4')).toBe('42');
});

test('the settings are shown without secrets, with who has changed what', async () => {
  await cluster.must('set', `app.motto=${MARKUP}`, 'app.secret=hunter2');
  await openView(page, 'settings');
  await page.getByRole('row', { name: `app.motto ${MARKUP}` }).waitFor();
  await page.getByRole('row', { name: 'app.secret (not shown)' }).waitFor();
  const changes = page.getByRole('region', { name: 'Latest changes' });
  await changes.getByText(/app\.secret of group main: .* \(by \S+@/).waitFor();
  await changes.getByText(/added member n4 .* \(by an operator \(李 Ann, login /).waitFor();
  expect(await page.content()).not.toContain('hunter2');
  await expectAccessible(page);
  await page.setViewportSize(PHONE);
  await expect.poll(() => sidewaysOverflow(page)).toBe(0);
  for (const tab of await page.locator('.tabs a').all()) {
    const { x, width } = (await tab.boundingBox())!;
    expect(Math.floor(x + width)).toBeLessThanOrEqual(PHONE.width);
  }
  await page.setViewportSize(DESK);
});

test('the overview lists an operation while it runs, and cancels it at the second click', async () => {
  let canceledBy: string | null = null;
  // The test takes the place of the command, so the operation lasts until it has been seen.
  const backup = new Announcement(
    async (request) => {
      const answer = await cluster.call('POST /v1/operation/announce', request);
      canceledBy ??= answer.canceledBy;
      return answer;
    },
    { kind: 'backup', group: 'main', by: 'bob@db2', step: 'copy', cancellable: true },
  );
  const row = page
    .getByRole('region', { name: 'In progress' })
    .getByRole('row', { name: /^backup main bob@db2/ });
  try {
    await openView(page, 'overview');
    backup.show({ detail: MARKUP });
    await row.getByText(`copy: ${MARKUP}`).waitFor();
    await row.getByRole('button', { name: 'Cancel it', exact: true }).click();
    expect(canceledBy).toBeNull();
    await row.getByRole('button', { name: 'Click again' }).click();
    await expect.poll(() => String(canceledBy)).toMatch(/^an operator \(李 Ann, login /);
  } finally {
    await backup.end({ code: 'operation-failed', message: 'it was canceled' });
  }
  await row.waitFor({ state: 'detached' });
});

test('a branch is created, and its URI works', async () => {
  await openView(page, 'branches');
  await says(/^There is no branch yet/);
  await page.getByRole('button', { name: 'Create a branch' }).click();
  const dialog = page.getByRole('dialog', { name: 'Create a branch' });
  await dialog.getByRole('textbox', { name: 'Name' }).fill('Not a name');
  await dialog.getByText('a name is a lower-case letter').waitFor();
  await dialog.getByRole('textbox', { name: 'Name' }).fill('review');
  await dialog.getByText('pgorbit branch create review --cluster test').waitFor();
  await expectAccessible(page, true);
  expect(await carryOut(dialog)).toContain('Done in');
  await page.keyboard.press('Escape');

  await says(/^One branch runs/);
  await page.getByRole('button', { name: 'Show the URI with its password' }).click();
  const [target] = targetsOf(await page.getByText(/^postgresql:/).innerText());
  await expectAccessible(page);
  const client = await connectTo(target!, { connectMs: 30_000 });
  try {
    expect((await client.query('delete from kept returning answer')).rows).toEqual([
      { answer: 42 },
    ]);
    await expect(client.query("select pg_stat_file('PG_VERSION')")).rejects.toThrow(
      'permission denied',
    );
  } finally {
    drop(client);
  }
  expect(await askMember(cluster, 'table kept')).toBe('42');
});

test("an application's URI works once its password is shown", async () => {
  await cluster.must('add', 'database', 'shop');
  await openView(page, 'connect');
  await page.getByText('postgresql://shop:PASSWORD@').waitFor();
  await page.getByRole('button', { name: 'Show the password' }).click();
  await page.getByRole('button', { name: 'Hide the password' }).waitFor();
  const [target] = targetsOf(await page.getByText(/^postgresql:/).innerText());
  expect(target).toMatchObject({ user: 'shop', database: 'shop' });
  drop(await connectTo(target!, { connectMs: 30_000 }));
});

test('a viewer sees previews and commands, and can change nothing', async () => {
  const viewer = second;
  await viewer.goto((await cluster.must<{ url: string }>('console', '--role', 'viewer')).url);
  await viewer.locator('main[data-view]').waitFor();
  await openView(viewer, 'actions/pause');
  await openRow(viewer).getByText('pgorbit pause --cluster test').waitFor();
  await openRow(viewer).getByText('You are a viewer').waitFor();
  expect(await openRow(viewer).getByRole('button').allInnerTexts()).toEqual(['Copy']);
  await openView(viewer, 'branches');
  await viewer.getByRole('heading', { name: 'review' }).waitFor();
  expect(await viewer.getByText('password').count()).toBe(0);
  expect(await viewer.getByRole('button', { name: /^(Create|Reset|Remove)/ }).count()).toBe(0);

  const post = <T>(path: string, body: object): Promise<[number, T]> =>
    viewer.evaluate(`(async () => {
      const { forgeryToken } = await (await fetch('/api/session')).json();
      const headers = { 'content-type': 'application/json', '${FORGERY_HEADER}': forgeryToken };
      const answer = await fetch('/api/${path}', { method: 'POST', headers, body: '${JSON.stringify(body)}' });
      return [answer.status, await answer.json()];
    })()`);
  const pause = (): Promise<[number, Preview]> => post('actions/preview', { kind: 'pause' });
  let preview: Preview | undefined;
  await expect.poll(async () => (preview = (await pause())[1]).state).toBe('ready');
  const refused = [403, { message: 'a viewer may not do this' }];
  expect(await post('actions/run', (preview as Preview & { state: 'ready' }).order)).toMatchObject(
    refused,
  );
  expect(await post('branches/uri', { name: 'review' })).toMatchObject(refused);
  expect(await post('connect/password', { user: 'shop' })).toMatchObject(refused);
  expect((await cluster.status()).paused).toBeUndefined();
  await viewer.context().close();
});

test("markup in a database's name and in a log stays text", async () => {
  const { name } = await cluster.primary();
  await askMember(cluster, `alter database template1 rename to "${MARKUP}"`);
  // The agent reports this setting as a problem, with the name of the database.
  await askMember(cluster, `alter database "${MARKUP}" set default_transaction_read_only = on`);
  await askMember(
    cluster,
    `do $$ begin raise log '</div><script>document.title=1</script>${MARKUP}'; end $$`,
  );
  const planted = (): Promise<number> => page.locator('img, #planted, main script').count();

  await openView(page, `member/${name}`);
  await page.getByRole('log').getByText(`</script>${MARKUP}`).first().waitFor();
  await page.getByRole('region', { name: 'Problems' }).getByText(`in database ${MARKUP}`).waitFor();
  expect(await planted()).toBe(0);
  await expectAccessible(page);
  await openView(page, 'events');
  await page.getByText(`in database ${MARKUP}`).first().waitFor({ state: 'attached' });
  expect(await planted()).toBe(0);
});
