/** The console's frame and overview in a real browser: keys, accessibility, a phone, and each state. */
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { HEALTHY, says, shopManifest, STATES } from './screenshots/states.ts';
import {
  accessibilityFaults,
  DESK,
  openView,
  PHONE,
  setLook,
  sidewaysOverflow,
  TestBrowser,
  viewsOf,
} from './support/browser.ts';
import { TestCluster } from './support/cluster.ts';

// axe-core needs many seconds for a view on a busy machine.
vi.setConfig({ testTimeout: 600_000 });

let cluster: TestCluster;
let browser: TestBrowser;
let page: Page;

const focused = (): Promise<string> => page.evaluate('document.activeElement.id');
const shown = (): Promise<string | null> => page.locator('main').getAttribute('data-view');

beforeAll(async () => {
  cluster = await TestCluster.open();
  await cluster.up(shopManifest(cluster));
  await cluster.must('backup');
  browser = await TestBrowser.open();
  page = await browser.login(cluster, { args: ['--host', 'h1'] });
});

afterEach(() => browser.check());

afterAll(async () => {
  try {
    await browser?.close();
  } finally {
    await cluster?.destroy();
  }
});

it('shows who does what', async () => {
  await says(page, HEALTHY);
  const { name } = await cluster.primary();
  await expect.poll(() => page.locator('.card.writer b').first().textContent()).toBe(name);
  await expect.poll(() => page.locator('.card .lag').count()).toBe(2);
  await expect
    .poll(() => page.locator('.votes li:not(.out)').allTextContents())
    .toEqual(['n1', 'n2', 'n3']);
  await page.getByText('2 of 3 votes make a commit').waitFor();
  await expect.poll(() => page.title()).toBe('Overview · shop · pgorbit');
});

it('has connections left for a seventh tab, and updates a tab that is shown again', async () => {
  // A headless browser hides no tab by itself.
  const setHidden = (tab: Page, hidden: boolean) =>
    tab.evaluate(`Object.defineProperty(document, 'hidden', { value: ${hidden}, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'))`);
  const tabs: Page[] = [];
  for (let i = 0; i < 6; i += 1) {
    tabs.push(await page.context().newPage());
    await tabs[i]!.goto(page.url());
    await says(tabs[i]!, HEALTHY);
    await setHidden(tabs[i]!, true);
  }
  const [first] = tabs as [Page];
  await expect.poll(() => first.locator('h1').textContent()).not.toMatch(HEALTHY);
  await setHidden(first, false);
  await says(first, HEALTHY);
  for (const tab of tabs) await tab.close();
});

it('works by keyboard', async () => {
  await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await expect.poll(focused).toBe('main');

  await page.keyboard.press('2');
  await expect.poll(shown).toBe('events');

  await page.keyboard.press('/');
  await page.getByRole('combobox', { name: 'Go to or do' }).waitFor();
  expect(await accessibilityFaults(page)).toEqual([]);
  await page.keyboard.type('n3 h3');
  await page.keyboard.press('Enter');
  await expect.poll(() => page.url()).toContain('#member/n3');
  await expect.poll(focused).toBe('main');

  await page.keyboard.press('/');
  await page.getByRole('combobox', { name: 'Go to or do' }).waitFor();
  await page.keyboard.press('Escape');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  await page.keyboard.press('/');
  await page.getByRole('combobox', { name: 'Go to or do' }).waitFor();
  await page.keyboard.type('pause');
  await page.keyboard.press('Enter');
  await page.getByRole('dialog').getByText('pgorbit pause').waitFor();
  await page.keyboard.press('Escape');
  await page.getByRole('dialog').waitFor({ state: 'detached' });

  await page.keyboard.press('1');
  await expect.poll(shown).toBe('overview');
});

it('takes a key that comes before the event of a closed dialog', async () => {
  const field = page.getByRole('combobox', { name: 'Go to or do' });
  await page.keyboard.press('/');
  await field.fill('former');
  await page.evaluate(`new Promise((resolve) => {
    const dialog = document.querySelector('dialog');
    dialog.addEventListener('close', () => resolve());
    dialog.close();
    dialog.querySelector('input').dispatchEvent(new KeyboardEvent('keydown', { key: '/', bubbles: true }));
  })`);
  expect(await field.count()).toBe(1);
  expect(await field.inputValue()).toBe('');
  await page.keyboard.press('Escape');
  await page.locator('dialog').waitFor({ state: 'detached' });
});

it.each([
  { language: 'en', theme: 'light', size: DESK },
  { language: 'zh', theme: 'dark', size: DESK },
  { language: 'en', theme: 'dark', size: PHONE },
  { language: 'zh', theme: 'light', size: PHONE },
] as const)(
  'every view is accessible and fits: $language, $theme, $size.width px',
  async (look) => {
    await setLook(page, look);
    const views = await viewsOf(page);
    expect(views).toEqual([
      'overview',
      'events',
      'storage',
      'branches',
      'connect',
      'actions',
      'settings',
      'activity',
      'member/n3',
    ]);
    for (const view of views) {
      await openView(page, view);
      await expect.poll(() => accessibilityFaults(page), { message: view }).toEqual([]);
      await expect.poll(() => sidewaysOverflow(page), { message: view }).toBe(0);
    }
  },
);

it('follows the browser until a choice is made, and ends with the logout', async () => {
  const other = await browser.login(cluster, { locale: 'zh-CN', colorScheme: 'dark' });
  const look = (): Promise<string> =>
    other.evaluate('`${document.documentElement.lang} ${document.documentElement.dataset.theme}`');
  expect(await look()).toBe('zh-CN dark');
  await other.getByRole('button', { name: 'EN', exact: true }).click();
  await other.getByRole('button', { name: 'Light' }).click();
  await other.reload();
  await expect.poll(look).toBe('en light');

  await other.getByRole('button', { name: 'Log out' }).click();
  await other.getByRole('heading', { name: 'You are not logged in' }).waitFor();
  expect(await other.locator('body').textContent()).not.toContain('n1');
  expect(await accessibilityFaults(other)).toEqual([]);
  await other.context().close();
});

it.each(Object.entries(STATES))('says so: %s', async (_name, play) => {
  await setLook(page, { language: 'en', theme: 'light', size: PHONE });
  await openView(page, 'overview');
  await cluster.waitHealthy();
  await says(page, HEALTHY);
  await play({
    cluster,
    page,
    async look(name, head) {
      await says(page, head);
      if (name !== 'loading') await expect.poll(() => page.title()).toMatch(/^[⚠✖?] /);
      if (name.startsWith('no-')) {
        await page.getByText(/^as of \d+ (s|min) ago$/).waitFor();
        expect(await page.getByRole('img', { name: 'healthy' }).count()).toBe(0);
        await expect
          .poll(() => page.locator('#announcer').textContent())
          .toMatch(/^No (agent|contact)/);
      }
      expect(await accessibilityFaults(page)).toEqual([]);
      await expect.poll(() => sidewaysOverflow(page)).toBe(0);
    },
  });
});
