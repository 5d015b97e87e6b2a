import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { openAccount } from '../../system/account.ts';
import { RESERVE_FILE } from '../../system/reserve.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';
import {
  faultOf,
  raiseCounter,
  readPlace,
  removeWalFolder,
  writeCounter,
  writePlace,
} from './marks.ts';
import { forgetFormer, moveWal, removeFormer, settleMove } from './move.ts';

const account = openAccount(null);
afterAll(() => account.close());

function member() {
  const top = temporaryFolder(onTestFinished);
  const [dir, root] = [join(top, 'n1'), join(top, 'disk')];
  mkdirSync(join(dir, 'data/pg_wal'), { recursive: true });
  writeFileSync(join(dir, 'data/pg_wal/segment'), 'whole');
  const expectWhole = () => {
    expect(readdirSync(join(dir, 'data'))).toEqual(['pg_wal']);
    expect(readFileSync(join(dir, 'data/pg_wal/segment'), 'utf8')).toBe('whole');
  };
  return { dir, root, expectWhole };
}

const STEPS = [
  'mkdir $0',
  'ln -s $0 pg_wal.next',
  'printf wh >$0/segment',
  'printf whole >$0/segment',
  'mv pg_wal pg_wal.former',
  'mv pg_wal.next pg_wal',
  'rm -r pg_wal.former',
];

test.each(
  STEPS.flatMap((step, at) => [false, true].map((wasOutside) => ({ step, at, wasOutside }))),
)(
  'a move that ends after $step leaves one whole WAL (from another disk: $wasOutside)',
  async ({ at, wasOutside }) => {
    const { dir, root, expectWhole } = member();
    if (wasOutside) await moveWal(dir, account, { root, name: 'first' });
    const folder = (await readPlace(dir))?.folder ?? null;
    const next = { path: join(root, 'next'), mount: '/' };
    await writePlace(dir, { format: 1, folder, next, counter: 0 });
    mkdirSync(next.path, { recursive: true });
    await writeCounter(next, 0);
    execFileSync('sh', ['-ec', STEPS.slice(0, at + 1).join(';'), `${next.path}/pg_wal`], {
      cwd: join(dir, 'data'),
    });
    await settleMove(dir, account);
    expectWhole();
    const kept = at >= STEPS.indexOf('mv pg_wal.next pg_wal') ? next : folder;
    expect(await readPlace(dir)).toEqual(kept && { format: 1, folder: kept, counter: 0 });
    expect(readdirSync(root).map((name) => join(root, name))).toEqual(kept ? [kept.path] : []);
  },
);

test('a move that fails changes nothing', async () => {
  const { dir, root, expectWhole } = member();
  writeFileSync(root, 'no folder');
  await expect(moveWal(dir, account, { root, name: 'n1' })).rejects.toThrow(/ENOTDIR|EEXIST/);
  expectWhole();
  expect(await readPlace(dir)).toBeNull();
});

test('a folder whose disk is away stays in the record, until it is deleted', async () => {
  const { dir, root, expectWhole } = member();
  await moveWal(dir, account, { root, name: 'n1' });
  const place = (await readPlace(dir))!;
  const left = place.folder!;
  const away = { ...left, mount: root };
  await writePlace(dir, { ...place, folder: away });
  await moveWal(dir, account, null);
  expect(await removeFormer([away])).toEqual([]);
  expect(await readPlace(dir)).toMatchObject({ folder: null, former: [away] });
  expect(readdirSync(root)).toHaveLength(1);
  await forgetFormer(dir, await removeFormer([left]));
  expect(readdirSync(root)).toEqual([]);
  expect(await readPlace(dir)).toBeNull();
  expectWhole();
});

test('only a crash between the two counters is no fault, and a fault stays', async () => {
  const { dir, root } = member();
  await moveWal(dir, account, { root, name: 'n1' });
  await raiseCounter(dir);
  await raiseCounter(dir);
  const folder = (await readPlace(dir))!.folder!;
  expect(await Promise.all([0, 1, 2, 3].map((counter) => faultOf(folder, counter)))).toEqual([
    'newer',
    null,
    null,
    'older',
  ]);
  await writeCounter(folder, 1);
  await raiseCounter(dir);
  expect(await faultOf(folder, (await readPlace(dir))!.counter)).toBe('older');
});

test('a WAL folder is deleted even if the agent fills its reserve meanwhile', async () => {
  const { dir, root } = member();
  await moveWal(dir, account, { root, name: 'n1' });
  const folder = (await readPlace(dir))!.folder!;
  const filling = (async () => {
    while ((await faultOf(folder, 0)) === null)
      await writeFile(join(folder.path, RESERVE_FILE), '').catch(() => undefined);
  })();
  await Promise.all([filling, moveWal(dir, account, null)]);
  expect(readdirSync(root)).toEqual([]);
});

test.each([
  [[RESERVE_FILE], []],
  [
    [RESERVE_FILE, 'other'],
    ['n1', 'n1/other', `n1/${RESERVE_FILE}`],
  ],
])('of a folder without its mark that has %j, %j remains', async (names, left) => {
  const root = temporaryFolder(onTestFinished);
  const path = join(root, 'n1');
  mkdirSync(path);
  for (const name of names) writeFileSync(join(path, name), '');
  await removeWalFolder({ path, mount: '/' });
  expect(readdirSync(root, { recursive: true }).sort()).toEqual(left);
});
