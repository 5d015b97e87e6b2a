/** `pgorbit top`, and the console's view of activity (docs/guide/activity.md). */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { quoteIdent } from '../src/engine/quote.ts';
import type { TopDocument, TopSession } from '../src/model/top.ts';
import {
  accessibilityFaults,
  DESK,
  openView,
  PHONE,
  setLook,
  sidewaysOverflow,
  TestBrowser,
} from './support/browser.ts';
import { TestCluster } from './support/cluster.ts';
import { addressOf, blockedIn, outcomeOf, sessionAt } from './support/locks.ts';
import { shardedManifest, sharedManifest } from './support/manifest.ts';
import { runAt } from './support/transfers.ts';

const DATABASE = `it's "商店"`;
const LOCK = 'lock orders /* <img src=x> \u001b[2J \u009b secret */';
const READ = 'select count(*) from orders';

let cluster: TestCluster;
let uri: string;

const top = (...args: string[]): Promise<TopDocument> => cluster.must('top', ...args);
const statusText = async (): Promise<string> => (await cluster.cli('status')).stdout;
const queries = async (): Promise<string[]> =>
  [...new Set((await top('--db', DATABASE)).statements.map(({ query }) => query!))].sort();

describe('a group with a router', () => {
  let direct: string;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    const { firstPort, volume } = cluster;
    const settings = { shared_preload_libraries: 'auto_explain', max_prepared_transactions: 2 };
    const options = { firstPort, volume, settings, version: 18, replicas: 1, hosts: 1 };
    const manifest = sharedManifest({ ...options, routerPort: firstPort + 30 });
    await cluster.up(`${manifest.replace('router: {', '$& connections: 8,')}monitoring: true\n`);
    await runAt(await cluster.uri(), `create database ${quoteIdent(DATABASE)}`);
    uri = await cluster.uri('--db', DATABASE);
    direct = await cluster.uri('--db', DATABASE, '--member', 'n1');
    await runAt(direct, 'create table orders as select 1 as id');
  });
  afterAll(() => cluster?.destroy());

  test('shows nothing of pgorbit itself, and refuses bad input', async () => {
    await expect
      .poll(() => top('--db', DATABASE))
      .toMatchObject({
        statementsOff: ['main/n1', 'main/n2'],
        databases: [{ name: DATABASE, bytes: expect.any(Number), xidAge: expect.any(Number) }],
      });
    await expect.poll(() => top()).toMatchObject({ sessions: [], locks: [], problems: [] });
    for (const args of ['--db x', '--member x', '--sort x', 'end 4711', 'end 0123456789', 'ned'])
      expect([args, (await cluster.cli('top', ...args.split(' '))).code]).toEqual([args, 2]);
  });

  test('the overview tells of a lock, one click shows its holder, and another ends it', async () => {
    const browser = await TestBrowser.open();
    onTestFinished(() => browser.close());
    const page = await browser.login(cluster);
    const holder = await sessionAt(uri, 'begin', LOCK);
    const waiters = await Promise.all(Array.from({ length: 5 }, () => sessionAt(uri)));
    const outcomes = waiters.map((one) => outcomeOf(one, READ));
    const began = performance.now();
    await page.getByRole('heading', { name: '5 sessions wait for a lock' }).waitFor();
    console.info(
      `The overview told of it after ${((performance.now() - began) / 1000).toFixed(1)} s.`,
    );

    await expect
      .poll(statusText)
      .toMatch(
        /healthy, but sessions wait[^]*5 sessions .* on n1, behind process \d+ \(postgres, idle in/,
      );
    const { agents, groups } = await cluster.status();
    await expect.poll(() => cluster.cli('status', '--check')).toMatchObject({ code: 0 });
    await expect
      .poll(() => fetch(`${groups[0]!.members[0]!.healthUrl}/primary`))
      .toHaveProperty('status', 200);
    await expect
      .poll(async () => (await fetch(agents[0]!.metricsUrl!)).text())
      .toMatch(
        /lock_waiting_sessions\{.*"n1"\} 5\n[^]*lock_wait_seconds\{.*"n1"\} [1-9][^]*xid_age\{.*"n1"\} \d/,
      );
    await expect
      .poll(async () => (await cluster.call('GET /v1/live', {})).live.measures['main']!['n1'])
      .toMatchObject({ reads: 0, sessions: 6 });
    expect((await cluster.cli('top')).stdout).toContain('\\u{1b}[2J \\u{9b} secret');
    expect((await cluster.cli('top', '--json')).stdout).toContain('\\u001b[2J \\u009b secret');

    const viewer = await browser.login(cluster, { args: ['--role', 'viewer'] });
    await openView(viewer, 'activity');
    await setLook(viewer, { language: 'zh', theme: 'dark', size: PHONE });
    await viewer.getByText('阻塞了 5 个会话').waitFor();
    expect(await sidewaysOverflow(viewer)).toBe(0);
    const seen = await viewer.evaluate(
      "fetch('/api/activity?search=secret').then((one) => one.json())",
    );
    expect(seen).toMatchObject({ sessions: [], totals: { locks: 6 } });
    expect(JSON.stringify(seen)).not.toContain('secret');
    await viewer.context().close();

    await page.getByRole('link', { name: 'Show the holder' }).click();
    const row = page.getByRole('row').filter({ hasText: 'blocks 5 sessions' });
    await row.getByText(addressOf(holder)).waitFor();
    await row.getByText('<img src=x>').waitFor();
    await page.setViewportSize(PHONE);
    const box = await row.getByRole('button', { name: 'End session' }).boundingBox();
    expect(box!.x + box!.width).toBeLessThan(PHONE.width);
    await page.setViewportSize(DESK);
    const end = row.getByRole('button', { name: 'End session', disabled: false });
    await end.waitFor();
    expect(await accessibilityFaults(page)).toEqual([]);
    await end.click();
    expect(await Promise.all(outcomes)).toEqual(waiters.map(() => 'done'));
    await openView(page, 'overview');
    await page.getByRole('heading', { name: /^Healthy/ }).waitFor();
    const events = await cluster.events();
    expect(events.filter(({ kind }) => kind === 'session-ended')).toMatchObject([
      { by: expect.stringContaining('operator') },
    ]);
    expect(JSON.stringify(events)).not.toContain('secret');
  });

  test('ends the client that was shown, although another has its process by now', async () => {
    const first = await sessionAt(uri, 'begin', READ);
    const shown = async (): Promise<TopSession> =>
      (await top()).sessions.find(({ client }) => client === addressOf(first))!;
    const { id, pid } = await shown();
    await first.query('commit');
    const others = await Promise.all(Array.from({ length: 8 }, () => sessionAt(uri)));
    for (const one of others) await one.query(`begin; ${READ}`);
    expect((await top()).sessions.find((one) => one.pid === pid)!.id).not.toBe(id);
    expect(await shown()).toMatchObject({ id, pid: null, state: 'idle', query: null });
    await cluster.must('top', 'end', id);
    expect(await outcomeOf(first, READ)).not.toBe('done');
    for (const one of others) expect(await outcomeOf(one, 'commit')).toBe('done');
  });

  test('shows a prepared transaction and its replay as holders, and ends neither', async () => {
    const replica = await sessionAt(await cluster.uri('--db', DATABASE, '--member', 'n2'));
    await runAt(direct, 'begin', 'lock orders', "prepare transaction 'it''s'");
    onTestFinished(async () => void (await runAt(direct, "rollback prepared 'it''s'")));
    await expect
      .poll(() => replica.query("select from pg_locks where mode = 'AccessExclusiveLock'"))
      .toHaveProperty('rowCount', 1);
    for (const [client, kind, words] of [
      [await sessionAt(direct), 'prepared', "on n1, behind the prepared transaction it's"],
      [replica, 'server', '(startup'],
    ] as const) {
      const outcome = outcomeOf(client, READ);
      const [holder, waiter] = await blockedIn(cluster, 1);
      expect([holder, waiter]).toMatchObject([{ kind }, { lock: { relation: 'public.orders' } }]);
      await expect.poll(statusText).toContain(words);
      expect(await cluster.cli('top', 'end', holder!.id)).toMatchObject({ code: 3 });
      await cluster.must('top', 'cancel', waiter!.id);
      expect(await outcome).toContain('canceling statement');
    }
  });

  test("`top enable` keeps other libraries, and only clients' statements are shown", async () => {
    expect(await cluster.must('top', 'enable')).toMatchObject({ pending: [] });
    expect(await cluster.must('top', 'enable')).toEqual({ changes: [], pending: [] });
    const show = 'show shared_preload_libraries';
    expect(await runAt(uri, show)).toEqual([['auto_explain, pg_stat_statements']]);
    const split = await cluster.uri('--db', DATABASE, '--endpoint', 'split');
    for (let i = 0; i < 3; i += 1) await runAt(split, "set work_mem = '5MB'", READ, READ);
    await runAt(await cluster.uri('--db', DATABASE, '--member', 'n2'), READ);
    await expect
      .poll(() => top('--member', 'n2', '--sort', 'calls'))
      .toHaveProperty('statements.0.query', READ);
    expect(await queries()).toEqual([READ, expect.stringMatching(/^set work_mem/), show]);
    expect((await top('--db', 'postgres')).statements).toEqual([]);
  });
});

describe('a sharded cluster', () => {
  beforeAll(async () => {
    cluster = await TestCluster.open();
    const manifest = shardedManifest({ version: 18, firstPort: cluster.firstPort });
    await cluster.up(manifest.replace(/ {2}h2:.*\n/, '').replace('host: h2', 'host: h1'));
    await runAt(await cluster.uri(), `create database ${quoteIdent(DATABASE)}`);
    uri = await cluster.uri('--db', DATABASE);
    await runAt(
      uri,
      'create table orders (id int primary key, n int) distribute by modulo (id)',
      'insert into orders values (0, 0), (1, 0)',
    );
  });
  afterAll(() => cluster?.destroy());

  const update = (id: number): string => `update orders set n = 1 where id = ${id}`;

  test('follows a chain of waits across datanodes to the client', async () => {
    const first = await sessionAt(uri, 'begin', update(0));
    const second = await sessionAt(uri, 'begin', update(1));
    const third = await sessionAt(uri);
    const outcomes = [outcomeOf(second, update(0)), outcomeOf(third, update(1))];
    const tree = await blockedIn(cluster, 2);
    expect(tree).toMatchObject(
      [first, second, third].map((one) => ({ client: addressOf(one), via: 'co1' })),
    );
    expect(tree[1]!.group).not.toBe(tree[2]!.group);
    await expect.poll(() => top()).toMatchObject({ counts: { sessions: 3, waiting: 2 } });
    await cluster.must('top', 'cancel', tree[2]!.id);
    await cluster.must('top', 'end', tree[0]!.id);
    expect(await Promise.all(outcomes)).toEqual(['done', expect.stringContaining('canceling')]);
  });

  test('`top enable` covers all nodes, also one that is added later', async () => {
    await cluster.must('top', 'enable');
    await runAt(uri, update(0), 'update orders set n = 2', READ);
    await expect.poll(() => top()).toMatchObject({ statementsOff: [], problems: [] });
    expect((await queries()).filter((one) => !/orders|count|^begin|^commit$/i.test(one))).toEqual(
      [],
    );
    await cluster.must('add', 'datanode', '--port', String(cluster.firstPort + 23));
    await expect.poll(() => top()).toMatchObject({ statementsOff: [], problems: [] });
  });
});
