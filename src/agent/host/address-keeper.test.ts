import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { bookFile, inOrder, ipsOf, readBook } from '../../system/addresses.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import { AddressKeeper, type AddressKeeperOptions } from './address-keeper.ts';

async function scene() {
  const folder = await mkdtemp(join(tmpdir(), 'pgorbit-addresses-'));
  const world = {
    /** Null while the name server is silent. */
    answer: ['192.0.2.2'] as string[] | null,
    addresses: ['db2'],
    isCurrent: false,
    lookups: 0,
    events: [] as string[],
  };
  const lives: Lifecycle[] = [];
  onTestFinished(async () => {
    await Promise.all(lives.map((life) => life.stop()));
    await rm(folder, { recursive: true });
  });
  const start = async (more: Partial<AddressKeeperOptions> = {}) => {
    await lives.at(-1)?.stop();
    const life = new Lifecycle((error) => world.events.push(String(error)));
    lives.push(life);
    const keeper = new AddressKeeper({
      folder,
      own: '127.0.0.1',
      addresses: () => world.addresses,
      isCurrent: () => world.isCurrent,
      servers: () => [],
      onChange: async () => undefined,
      tell: ({ kind }) => world.events.push(kind),
      lookUp: async (_name, signal) => {
        world.lookups += 1;
        return world.answer ?? sleep(Infinity, signal).then(() => []);
      },
      ...more,
    });
    await keeper.start(life);
    return keeper;
  };
  const keeper = await start();
  await expect.poll(() => readBook(folder)).toEqual({ db2: ['192.0.2.2'] });
  return { folder, world, keeper, start };
}

test('keeps the last address across a restart, with one lookup for a silent name server', async () => {
  const { world, start } = await scene();
  Object.assign(world, { answer: null, lookups: 0 });
  const keeper = await start();
  for (let i = 0; i < 10; i += 1) keeper.refresh();
  expect(await ipsOf('db2')).toEqual(['192.0.2.2']);
  expect(world.lookups).toBe(1);
});

test('follows a change of address, but not the loss of a record', async () => {
  const { folder, world, keeper } = await scene();
  world.answer = [];
  keeper.refresh();
  await sleep(0);
  expect(await ipsOf('db2')).toEqual(['192.0.2.2']);
  world.answer = ['192.0.2.9'];
  keeper.refresh();
  await expect.poll(() => readBook(folder)).toEqual({ db2: ['192.0.2.9'] });
  expect(world.events).toEqual(['address-changed']);
});

test("forgets a name only when the cluster's newest state lacks it", async () => {
  const { folder, world, keeper } = await scene();
  world.addresses = [];
  keeper.look();
  expect(await ipsOf('db2')).toEqual(['192.0.2.2']);
  world.isCurrent = true;
  keeper.refresh();
  await expect.poll(() => readBook(folder)).toEqual({});
});

test('does not conclude from a timeout that a member listens on the new address', async () => {
  const { start } = await scene();
  const answers = ['no answer', 'connect ECONNREFUSED', 'no answer', null];
  const reported: unknown[] = [];
  let misplaced = (): unknown => [];
  const keeper = await start({
    own: 'db2',
    lookUp: async () => ['127.0.0.1'],
    servers: () => [{ member: 'n2', pid: 7, port: 5433 }],
    knock: (_host, _port, _timeoutMs, done) => {
      reported.push(misplaced());
      done(answers.shift() ?? null);
      return () => undefined;
    },
  });
  misplaced = () => keeper.report().names?.misplaced;
  await expect.poll(() => reported).toEqual([[], [], ['n2'], ['n2']]);
  await expect.poll(misplaced).toEqual([]);
});

test.each([
  '',
  'null',
  '{"format":1,"names":{"db2":["all"],"db3":7}}',
  '{"format":2,"names":{"db2":["192.0.2.2"]}}',
])('ignores the book %j', async (text) => {
  const { folder } = await scene();
  await writeFile(bookFile(folder), text);
  expect(readBook(folder)).toEqual({});
});

test('prefers IPv4 to IPv6, and both to loopback', () => {
  expect(inOrder(['127.0.1.1', '2001:db8::1', '192.0.2.2', '192.0.2.1', '192.0.2.2'])).toEqual([
    '192.0.2.1',
    '192.0.2.2',
    '2001:db8::1',
    '127.0.1.1',
  ]);
});
