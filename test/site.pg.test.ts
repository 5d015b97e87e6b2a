/** The manual's site in a real browser. It needs no PostgreSQL, but at first the npm registry. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { freePort } from '../src/wal/testing/postgres.ts';
import { sidewaysOverflow, TestBrowser } from './support/browser.ts';
import { ROOT } from './support/built.ts';
import { mustRun, startProgram, type Running } from './support/program.ts';

const SITE = join(ROOT, 'site');
const DIST = join(SITE, 'dist');

let server: Running | undefined;
let browser: TestBrowser | undefined;
let page: Page;
let origin: string;

/** Waits until the page's script has taken over. */
async function open(path: string): Promise<void> {
  await page.goto(`${origin}/${path}`);
  await page.waitForFunction('document.querySelector("#app").__vue_app__');
}

beforeAll(async () => {
  // Vitest's NODE_ENV would make a build for development.
  await mustRun('npm', ['run', 'docs'], { cwd: ROOT, env: { ...process.env, NODE_ENV: '' } });
  const port = String(await freePort());
  origin = `http://127.0.0.1:${port}`;
  // npm would not pass on the signal that ends the server.
  const { scripts } = JSON.parse(readFileSync(join(SITE, 'package.json'), 'utf8'));
  const command = `exec node_modules/.bin/${scripts.serve} --port ${port}`;
  server = startProgram('sh', ['-c', command], { cwd: SITE });
  await vi.waitFor(() => fetch(origin), { timeout: 120_000, interval: 200 });
  browser = await TestBrowser.open();
  page = await browser.visit(origin);
});

// This fails if a page has asked another host.
afterEach(() => browser?.check());

afterAll(async () => {
  await server?.stop();
  await browser?.close();
});

test("the generator's settings have no type errors", async () => {
  await mustRun('npx', ['tsc', '-p', 'site'], { cwd: ROOT });
});

test('each link, picture and anchor of the built pages exists, and nothing is loaded from elsewhere', () => {
  const paths = readdirSync(DIST, { recursive: true, encoding: 'utf8' });
  const html = new Map(
    paths.map((path) => [
      `/${path}`,
      path.endsWith('.html') ? readFileSync(join(DIST, path), 'utf8') : '',
    ]),
  );
  const faults = [...html].flatMap(([path, text]) =>
    [...text.matchAll(/<(\w+) [^>]*?\b(?:href|src)="([^"]+)"/g)].flatMap(([, tag, link]) => {
      const url = new URL(link!, origin + path);
      const target = html.get(url.pathname.replace(/\/$/, '/index.html'));
      const anchor = url.hash && ` id="${decodeURIComponent(url.hash.slice(1))}"`;
      const isSound =
        url.origin === origin ? target?.includes(anchor) : tag === 'a' || url.protocol === 'data:';
      return isSound ? [] : [`${path}: ${link}`];
    }),
  );
  expect(html.size).toBeGreaterThan(200);
  expect(faults).toEqual([]);
});

test.each([
  ['', 'quorum commit', /^\/docs\/.*(three-node|quorum)/],
  ['', 'switchov', /^\/docs\/.*switchover/],
  ['', 'ceph', /^\/docs\/guide\/ceph/],
  ['', '--at', /^\/docs\/.*(restore|sharded)/],
  ['', 'PITR', /^\/docs\/guide\/restore/],
  ['zh/', 'ceph', /^\/zh\/docs\/guide\/ceph/],
  ['zh/', '多数派提交', /^\/zh\/docs\/.*(three-node|quorum-commit)/],
  // The browser's dictionary does not have this word.
  ['zh/', '备库', /^\/zh\/docs\/guide\/standby/],
  // Only an English page has it in a heading.
  ['zh/', 'pgorbit completion', /^\/zh\/docs\/cli.html#pgorbit-completion/],
])('the search of /%s finds %s', async (home, words, expected) => {
  await open(home);
  await page.locator('#local-search button').click();
  await page.locator('#localsearch-input').fill(words);
  const first = page.locator('a.result').first();
  await expect.poll(() => first.getAttribute('href')).toMatch(expected);
  await first.click();
  await page.waitForURL(({ pathname, hash }) => expected.test(pathname + hash));
  await page.evaluate('sessionStorage.clear()');
});

test('an example can be downloaded from the home page', async () => {
  await open('zh/');
  await page.getByRole('link', { name: 'examples/three-node.yaml' }).first().click();
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('link', { name: '下载此文件' }).click(),
  ]);
  expect(download.suggestedFilename()).toBe('three-node.yaml');
  expect(readFileSync(await download.path())).toEqual(
    readFileSync(join(ROOT, 'examples/three-node.yaml')),
  );
});

test('the language switch keeps the section', async () => {
  await open('docs/guide/production.html#6-replace-a-machine');
  for (const [language, heading] of [
    ['中文', /^6\. .*机器/],
    ['English', /^6\. Replace a machine/],
  ] as const) {
    await page.locator('.VPNavBarTranslations button').hover();
    await page.locator('.VPNavBarTranslations').getByRole('link', { name: language }).click();
    const shown = page.getByRole('heading', { name: heading });
    await expect.poll(async () => Math.abs((await shown.boundingBox())!.y)).toBeLessThan(200);
    await shown.getByRole('link').click();
  }
});

test('the server listens only on 127.0.0.1', async () => {
  await expect(fetch(origin.replace('127.0.0.1', '127.0.0.2'))).rejects.toMatchObject({
    cause: { code: 'ECONNREFUSED' },
  });
});

test('what looks like a template stays text', async () => {
  await open('CONTRIBUTING.html');
  expect(await page.locator('main').innerText()).toMatch(/\{\{ name \}\}.*<name>/);
});

test('the widest pages fit a phone', async () => {
  await page.setViewportSize({ width: 375, height: 667 });
  const wide = ['', 'docs/manifest.html', 'docs/metrics.html', 'docs/guide/production.html'];
  for (const path of [...wide, ...wide.map((one) => `zh/${one}`)]) {
    await open(path);
    expect(await sidewaysOverflow(page), path).toBe(0);
  }
});
