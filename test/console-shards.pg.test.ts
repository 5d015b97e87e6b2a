/** The view of shards, in Chromium, with either engine. */
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { Shards } from '../src/console/api/shards.ts';
import { quoteIdent } from '../src/engine/quote.ts';
import { describeEngines } from '../src/sharding/testing/engines.ts';
import { sendSignal } from '../src/system/proc.ts';
import {
  accessibilityFaults,
  openView,
  PHONE,
  sidewaysOverflow,
  TestBrowser,
} from './support/browser.ts';
import { TestCluster } from './support/cluster.ts';
import { shardedManifest } from './support/manifest.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { restoredBy, runShown } from './support/shown-restore.ts';
import { connect, runAt } from './support/transfers.ts';

const DATABASE = `<b>it's "shop"`;
const TABLE = quoteIdent(`<img src=x> it's`);

describeEngines([EMBEDDED_18], (engine, version) => {
  let cluster: TestCluster;
  let browser: TestBrowser;
  let page: Page;
  let uri: string;

  const sentence = (): Promise<string> => page.locator('h1').innerText();
  const command = (): Promise<string> => page.locator('.sentence .command code').innerText();
  const card = (name: string): Promise<string> =>
    page.locator('.node', { has: page.getByRole('heading', { name }) }).innerText();
  const answer = (query: Record<string, string> = {}): Promise<Shards> =>
    page.evaluate(
      `fetch(${JSON.stringify(`/api/shards?${new URLSearchParams(query)}`)}).then((one) => one.json())`,
    );

  beforeAll(async () => {
    cluster = await TestCluster.open();
    // With a single agent, no lease expires on a busy machine.
    const manifest = shardedManifest({ version, firstPort: cluster.firstPort })
      .replace(/ {2}h2:.*\n/, '')
      .replace('host: h2', 'host: h1')
      .replace('sharding: {', `sharding: { engine: ${engine},`);
    await cluster.up(manifest);
    await runAt(await cluster.uri(), `create database ${quoteIdent(DATABASE)}`);
    uri = await cluster.uri('--db', DATABASE);
    browser = await TestBrowser.open();
    page = await browser.login(cluster, { args: ['--role', 'viewer'] });
    await openView(page, 'shards');
  });
  afterEach(() => browser.check());
  afterAll(async () => {
    await browser?.close().finally(() => cluster.destroy());
    await cluster?.destroy();
  });

  test('shows the command for the first table, and then its spread', async () => {
    await expect.poll(sentence).toBe(`Database ${DATABASE} has no distributed tables`);
    const first = await page.locator('.empty .command code').innerText();
    expect(await runShown(cluster, first)).toMatchObject({ code: 0 });
    await runAt(
      uri,
      'insert into orders select generate_series(1, 3000)',
      'create table codes (code int primary key) distribute by replication',
      'insert into codes values (1), (2)',
    );
    await expect
      .poll(async () => (await answer()).tables)
      .toMatchObject([
        { name: 'public.orders', method: 'hash', column: 'id', rows: 3000, skew: null },
        { name: 'public.codes', method: 'replication', rows: 2 },
      ]);
    await expect
      .poll(async () => (await answer()).coordinators)
      .toMatchObject([
        {
          name: 'co1',
          error: null,
          clients: expect.any(Number),
          statementsPerSecond: expect.any(Number),
        },
      ]);
    await expect.poll(sentence).toBe('The rows are spread evenly over 2 datanodes');
    expect(await accessibilityFaults(page)).toEqual([]);
  });

  test('names a skew, with a command that runs, and keeps names as text', async () => {
    await runAt(
      uri,
      `create table ${TABLE} (customer int, id int) distribute by hash (customer)`,
      `insert into ${TABLE} select 7, generate_series(1, 2000)`,
    );
    await expect
      .poll(sentence)
      .toMatch(/^dn\d has 100\s% of the rows of public."<img src=x> it's"$/);
    expect(await page.locator('.shards img').count()).toBe(0);
    expect(await accessibilityFaults(page)).toEqual([]);
    const { code, stderr } = await runShown(
      cluster,
      (await command()).replace('OTHER_COLUMN', 'id'),
    );
    expect(code, stderr).toBe(0);
    await runAt(uri, `drop table ${TABLE}`);
    await page.getByRole('combobox', { name: 'Database' }).selectOption('postgres');
    await expect.poll(sentence).toBe('Database postgres has no distributed tables');
    await page.getByRole('combobox', { name: 'Database' }).selectOption(DATABASE);
    expect(await answer({ database: 'none' })).toMatchObject({ code: 'usage' });
  });

  if (engine === 'postgres')
    test('shows a move while it holds its locks, and the rebalance that is due after it', async () => {
      const mover = await connect(uri);
      onTestFinished(() => mover.end());
      await mover.query('begin');
      await mover.query('alter table orders to node (dn1)');
      await expect.poll(sentence).toBe('The rows of public.orders are moving');
      await mover.query('commit');
      await expect.poll(sentence).toBe('One table does not use all datanodes');
      expect(await runShown(cluster, await command())).toMatchObject({ code: 0 });
      await expect.poll(async () => (await answer()).counts.narrow).toBe(0);
    });

  test('lists a prepared transaction that nobody finishes', async () => {
    const datanode = await cluster.uri('--group', 'dn1', '--member', 'd1');
    await runAt(datanode, 'begin', "prepare transaction '<by hand>'");
    await expect.poll(sentence).toBe('A prepared transaction is in doubt');
    await page.getByRole('cell', { name: '<by hand>' }).waitFor();
    await page.setViewportSize(PHONE);
    await expect.poll(() => sidewaysOverflow(page)).toBe(0);
    await runAt(datanode, "rollback prepared '<by hand>'");
  });

  test('a datanode that hangs has dashes, and the other its figures', async () => {
    const { groups } = await cluster.status();
    const pid = groups.find(({ name }) => name === 'dn2')!.members[0]!.pid!;
    sendSignal(pid, 'SIGSTOP');
    onTestFinished(() => void sendSignal(pid, 'SIGCONT'));
    await expect
      .poll(async () => (await answer()).datanodes)
      .toMatchObject([
        { name: 'dn1', error: null, rows: expect.any(Number) },
        { name: 'dn2', error: expect.any(String), rows: null, bytes: null, load: null },
      ]);
    await expect.poll(() => card('dn2')).toMatch(/size\s+–/);
    await expect.poll(sentence).toMatch(/^dn2 /);
  });

  test('the view of backups restores all parts to the moment of their backup', async () => {
    await cluster.waitHealthy();
    await runAt(
      await cluster.uri(),
      'create table notes (id int)',
      'insert into notes values (1), (2), (3)',
    );
    await cluster.must('add', 'backup', join(cluster.folder, 'backups'));
    await runAt(await cluster.uri(), 'insert into notes values (4)');
    await openView(page, 'storage');
    await expect.poll(sentence).toMatch(/^The cluster can be restored from/);
    await page.getByTitle('Choose the moment').click();
    await page.getByText('from the backup that ended at').waitFor();
    expect(await page.locator('.mistakes').count()).toBe(0);
    expect(await accessibilityFaults(page)).toEqual([]);
    const shown = await page.locator('.restore .command code').innerText();
    expect(await restoredBy(cluster, shown)).toEqual([1, 2, 3]);
  }, 400_000);
});
