import { chmod, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { down, Scene } from '../../decide/group/testing/build.ts';
import type { MemberReport } from '../../model/report.ts';
import { callbacksDir } from '../../system/home.ts';
import { identify } from '../../system/proc.ts';
import { Callbacks } from './callbacks.ts';

const WAIT = { timeout: 20_000 };
let home: string;
let folder: string;
let scene: Scene;
let told: string[];

beforeEach(async () => {
  home = await mkdtemp(join(tmpdir(), 'pgorbit-callbacks-'));
  folder = callbacksDir(home, 'shop');
  await mkdir(folder, { recursive: true, mode: 0o755 });
  scene = new Scene();
  told = [];
});
afterEach(() => rm(home, { recursive: true }));

const install = (name: string, more = ''): Promise<void> =>
  writeFile(join(folder, name), `#!/bin/sh\necho "$* $PGORBIT_MEMBER" >>${home}/calls\n${more}`, {
    mode: 0o755,
  });
const lines = async (file = 'calls'): Promise<string[]> =>
  (await readFile(join(home, file), 'utf8').catch(() => '')).split('\n').filter(Boolean);

function watch(limits = { usual: 20_000, overtaken: 20_000 }) {
  const callbacks = new Callbacks(
    {
      home,
      config: { cluster: 'shop', host: 'h1' },
      view: { groups: new Map([['main', { revision: 1, record: scene.record! }]]) },
      members: { reports: () => [scene.reports['n2']!] },
      tell: ({ message }) => void told.push(message),
    },
    limits,
  );
  const see = (patch: Partial<MemberReport> = {}): void => {
    scene.report('n2', patch);
    callbacks.look();
  };
  see();
  return { callbacks, see };
}

it("calls with Patroni's arguments, in the order of the member's life", async () => {
  for (const name of ['on_start', 'on_stop', 'on_role_change']) await install(name);
  const { callbacks, see } = watch();
  see({ ready: false, inRecovery: null });
  see({ ready: true, inRecovery: false });
  scene.record!.primary = 'n2';
  see();
  see({ state: 'suspended', ready: false });
  see({ state: 'running', ready: true });
  see(down(false));
  scene.record!.primary = 'n1';
  see({ pid: 7, ready: true, inRecovery: true });
  await callbacks.stop(true);
  expect(await lines()).toEqual(
    [
      'on_start replica',
      'on_role_change primary',
      'on_stop primary',
      'on_start primary',
      'on_stop primary',
      'on_role_change replica',
      'on_stop replica',
    ].map((call) => `${call} shop n2`),
  );
});

it('tells on_role_change the first role if there is no on_start, and reports a failure', async () => {
  await install('on_role_change', 'echo no such device >&2; sleep 0.2; exit 3');
  await watch().callbacks.stop(false);
  expect(await lines()).toEqual(['on_role_change replica shop n2']);
  expect(told).toEqual([expect.stringContaining('has ended with 3: no such device')]);
});

it('kills a program and its children at the time limit', async () => {
  await install('on_start', `sleep 600 & echo $! >${home}/child; wait`);
  watch({ usual: 1_500, overtaken: 20_000 });
  await expect.poll(() => told, WAIT).toEqual([expect.stringContaining('more than 1.5 s')]);
  const [child] = await lines('child');
  await expect.poll(() => identify(Number(child)), WAIT).toBeNull();
});

it('does not let a program that hangs hold up the next one', async () => {
  await install('on_start', 'sleep 600');
  await install('on_role_change');
  const { see } = watch({ usual: 600_000, overtaken: 1_000 });
  scene.record!.primary = 'n2';
  see({ inRecovery: false });
  await expect.poll(() => lines(), WAIT).toContain('on_role_change primary shop n2');
});

it.each<[string, () => Promise<unknown>]>([
  ['itself', () => chmod(join(folder, 'on_start'), 0o775)],
  ['its folder', () => chmod(folder, 0o777)],
  ['a folder above', () => chmod(home, 0o770)],
  [
    'what it links to',
    async () => {
      await install('other');
      await chmod(join(folder, 'other'), 0o757);
      await rm(join(folder, 'on_start'));
      await symlink('other', join(folder, 'on_start'));
    },
  ],
])('runs no program if others can change %s', async (_, expose) => {
  await install('on_start');
  await expose();
  await watch().callbacks.stop(false);
  expect(await lines()).toEqual([]);
  expect(told).toEqual([expect.stringContaining('another account can change')]);
});
