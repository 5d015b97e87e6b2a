/** The day of measurements, the plots and the member's page (docs/guide/console.md). */
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import type { History } from '../src/console/api/history.ts';
import type { LogPart } from '../src/console/api/member.ts';
import { askMember, targetsIn } from './support/ask.ts';
import { accessibilityFaults, openView, TestBrowser } from './support/browser.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { quorumManifest } from './support/manifest.ts';
import { Writer } from './support/writer.ts';

const SOON = { timeout: 120_000, interval: 1_000 };

let cluster: TestCluster;
let manifest: string;
let browser: TestBrowser;
let page: Page;
const began = Date.now();

beforeAll(async () => {
  cluster = await TestCluster.open();
  const { firstPort } = cluster;
  const router = `    router: { rw: ${firstPort + 30}, ro: ${firstPort + 31}, split: ${firstPort + 32} }`;
  manifest = quorumManifest({ firstPort }).replace('    members:', `${router}\n$&`);
  await cluster.up(manifest);
  browser = await TestBrowser.open();
  page = await browser.login(cluster);
});
afterEach(() => browser.check());
afterAll(async () => {
  try {
    await browser?.close();
  } finally {
    await cluster?.destroy();
  }
});

const ask = <T>(from: Page, path: string): Promise<{ status: number; body: T }> =>
  from.evaluate(
    `fetch(${JSON.stringify(path)}).then(async (one) => ({ status: one.status, body: await one.json() }))`,
  );

async function historyFrom(from: number): Promise<History> {
  const { status, body } = await ask<History>(page, `/api/history?group=main&from=${from}`);
  expect(status).toBe(200);
  return body;
}

/** Steps in which there were commits in every second are `load`, and others with a 0 `stop`. */
const shapeOf = ({ group: { writes } }: History): string =>
  (writes?.low ?? []).map((low) => (low === null ? 'gap' : low > 0 ? 'load' : 'stop')).join(' ');

test('an idle cluster shows no load', async () => {
  const last = async (): Promise<unknown[]> => {
    const { members, until, from, stepMs } = await historyFrom(began);
    const step = (until! - from) / stepMs - 1;
    const { n1, n2 } = members;
    return [n1?.writes, n1?.reads, n2?.reads, members['n3']?.lagMs].map(
      (curve) => curve?.high[step],
    );
  };
  await expect.poll(last, SOON).toEqual([0, 0, 0, 0]);
});

test("a member's page shows its positions, its plots and its log", async () => {
  await openView(page, 'member/n2');
  await page.getByRole('heading', { name: /^n2 follows n1/ }).waitFor();
  await page.getByText('n2 received').waitFor();
  await page.locator('figure[data-measure="lagMs"] canvas').waitFor();
  await askMember(cluster, "do $$ begin raise log E'<img src=x> \\x1b[2J'; end $$", 'n2');
  await page.getByRole('log').getByText('LOG:  <img src=x> \\u{1b}[2J').waitFor();
  expect(await page.locator('main img').count()).toBe(0);
  expect(await accessibilityFaults(page)).toEqual([]);

  const slider = page.getByRole('slider');
  await slider.press('ArrowLeft');
  await expect.poll(() => slider.getAttribute('aria-valuetext')).toContain('Connections');

  await openView(page, 'member/n3');
  await page.getByText('It keeps WAL, and no data.').waitFor();
  await page.getByRole('log').waitFor();
});

test('a viewer sees the measurements but no log, and wrong requests are refused', async () => {
  const viewer = await browser.login(cluster, { args: ['--role', 'viewer'] });
  const statusOf = async (from: Page, path: string): Promise<number> =>
    (await ask<LogPart>(from, `/api/${path}`)).status;
  expect(await statusOf(viewer, 'history?group=main')).toBe(200);
  expect(await statusOf(viewer, 'log?group=main&member=n1')).toBe(403);
  await viewer.context().close();
  for (const query of ['stepMs=0', 'stepMs=15000', 'from=0', 'from=x', 'from=20000&to=10000'])
    expect([query, await statusOf(page, `history?group=main&${query}`)]).toEqual([query, 400]);
  for (const member of ['n9', '..', 'constructor'])
    expect((await ask(page, `/api/log?group=main&member=${member}`)).body).toMatchObject({
      code: 'no-such-member',
    });
});

test('the overview counts the clients of each endpoint', async () => {
  await openView(page, 'overview');
  const [target] = targetsOf(await cluster.uri('--endpoint', 'ro'));
  const client = await connectTo(target!, { connectMs: 30_000, queryMs: 30_000 });
  try {
    await page.locator('.endpoint', { hasText: 'Read' }).getByText('1 client, to n2').waitFor();
  } finally {
    drop(client);
  }
});

test('load shows, and a failover is a dip with a mark', async () => {
  const targets = await targetsIn(cluster);
  const writer = await Writer.start({ targets: () => targets, pauseMs: 20 });
  try {
    const from = Date.now();
    const shape = async (): Promise<string> => shapeOf(await historyFrom(from));
    await expect.poll(shape, SOON).toContain('load');
    await cluster.kill('n1');
    await expect.poll(shape, SOON).toMatch(/load.* stop.* load/);
  } finally {
    await writer.stop();
  }
  await page.locator('.plots-mark.failover').first().waitFor({ state: 'attached' });
  await cluster.waitHealthy();
});

test("the day survives a restart of all agents, and the death of the leader's host", async () => {
  const { until } = await historyFrom(began);
  const path = `/api/history?group=main&from=${began}&to=${until! - 10_000}`;
  const { group, members } = (await ask<History>(page, path)).body;
  expect(group.writes?.high.some((high) => high! > 0)).toBe(true);
  await page.context().close();

  for (const host of ['h1', 'h2', 'h3']) await cluster.killAgent(host);
  const { agents } = await cluster.up(manifest);
  const leader = agents.find(({ state }) => state === 'leader')!.host;
  await cluster.killWithAgent(leader.replace('h', 'n'));

  page = await browser.login(cluster);
  expect((await ask<History>(page, path)).body).toMatchObject({ group, members });
  const died = Date.now();
  await expect.poll(async () => (await historyFrom(died)).until, SOON).not.toBeNull();
});
