/**
 * Takes pictures of the console of a real cluster under load: `npm run screenshots -- [--all FOLDER]
 * [--seconds N]`. It writes the README's pictures to docs/images, or with `--all` every view and
 * state to that folder. `--seconds` is how long the plots are filled before.
 */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Page } from 'playwright-core';
import { sleep } from '../../src/system/lifecycle.ts';
import { DESK, openView, PHONE, setLook, TestBrowser, viewsOf } from '../support/browser.ts';
import { ROOT } from '../support/built.ts';
import { cleanUpAll } from '../support/cleanup.ts';
import { TestCluster } from '../support/cluster.ts';
import { mustRun } from '../support/program.ts';
import { makeTestVolume, whyNoImages } from '../support/volume.ts';
import { startLoad } from './load.ts';
import { HEALTHY, says, shopManifest, STATES } from './states.ts';

const { values } = parseArgs({
  options: { all: { type: 'string' }, seconds: { type: 'string', default: '840' } },
});
const seconds = Number(values.seconds);
if (!(seconds >= 0)) throw new Error('--seconds must be a number');
if ((await mustRun('fc-list', [':lang=zh-cn'])).stdout === '')
  throw new Error('this machine has no Chinese font: install one, such as fonts-noto-cjk');

const LOOKS = [
  { name: 'en-light', language: 'en', theme: 'light', size: DESK },
  { name: 'zh-dark', language: 'zh', theme: 'dark', size: { width: 1920, height: 1080 } },
  { name: 'phone', language: 'en', theme: 'light', size: PHONE },
] as const;

async function shoot(page: Page, path: string, fullPage: boolean): Promise<void> {
  // Plots are fetched, and drawn again for the new size.
  await sleep(1200);
  await page.screenshot({ path, fullPage });
  console.log(path);
}

async function shootAll(cluster: TestCluster, page: Page, folder: string): Promise<void> {
  await mkdir(folder, { recursive: true });
  const inAllLooks = async (name: string): Promise<void> => {
    for (const look of LOOKS) {
      await setLook(page, look);
      await shoot(page, join(folder, `${name}-${look.name}.png`), true);
    }
    await setLook(page, LOOKS[0]);
  };
  for (const view of await viewsOf(page)) {
    await openView(page, view);
    await inAllLooks(view.replace('/', '-'));
  }
  await openView(page, 'overview');
  await page.keyboard.press('/');
  await shoot(page, join(folder, 'finder.png'), false);
  await page.keyboard.press('Escape');
  const look = (name: string, head: RegExp): Promise<void> =>
    says(page, head).then(() => inAllLooks(name));
  for (const play of Object.values(STATES)) {
    await cluster.waitHealthy({ timeoutMs: 120_000 });
    await says(page, HEALTHY);
    await play({ cluster, page, look });
  }
}

async function shootReadme(page: Page): Promise<void> {
  await mkdir(join(ROOT, 'docs', 'images'), { recursive: true });
  await page.getByRole('button', { name: '15 min' }).dispatchEvent('click');
  for (const [language, file] of [
    ['en', 'console.png'],
    ['zh', 'console.zh-CN.png'],
  ] as const) {
    await setLook(page, { language, theme: 'light', size: { width: 1200, height: 800 } });
    await shoot(page, join(ROOT, 'docs', 'images', file), false);
  }
}

try {
  // Members share blocks only on a file system that can clone, and making one needs root.
  const volume =
    (await whyNoImages()) === null ? await makeTestVolume({ fs: 'btrfs', size: 2 ** 32 }) : null;
  const cluster = await TestCluster.open({ volumes: volume ? [volume.path] : [] });
  await cluster.up(shopManifest(cluster, volume?.path));
  const load = await startLoad(cluster);
  try {
    await cluster.must('backup');
    await sleep(seconds * 400);
    await cluster.kill('n1');
    await cluster.waitHealthy();
    await sleep(seconds * 400);
    // On a busy machine, n1 may not be ready at the first attempt.
    if ((await cluster.cli('switchover', '--to', 'n1')).code !== 0) {
      await cluster.waitHealthy();
      await cluster.must('switchover', '--to', 'n1');
    }
    await cluster.waitHealthy();
    await cluster.must('volume', 'reclaim', '--reclone', '--drain', '1s');
    await sleep(seconds * 200);
    const browser = await TestBrowser.open();
    const page = await browser.login(cluster, { args: ['--host', 'h1'] });
    await says(page, HEALTHY);
    await (values.all === undefined ? shootReadme(page) : shootAll(cluster, page, values.all));
    await browser.close();
  } finally {
    await load.stop();
  }
} finally {
  await cleanUpAll();
}
