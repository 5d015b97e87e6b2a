import { expect, test } from 'vitest';
import { Outage } from './outage.ts';

function scene() {
  const world = { now: 0, write: true, read: true, upgradeWaitMs: 0 };
  const answers = async (need: 'write' | 'read') => world[need];
  const outage = new Outage(Object.assign(world, { answers }), () => world.now);
  const refused = async () => {
    const states = await Promise.all(
      (['write', 'split', 'read'] as const).map((endpoint) =>
        outage.admit(endpoint).then(
          () => [],
          (error) => [`${endpoint} ${error.state}`],
        ),
      ),
    );
    return states.flat();
  };
  return { world, outage, refused };
}

test('holds new clients through a failover, and refuses them when it takes too long', async () => {
  const { world, outage, refused } = scene();
  world.write = false;
  await outage.look();
  world.now = 29_000;
  expect(await refused()).toEqual([]);
  world.now = 30_000;
  expect(await refused()).toEqual(['write 57P03']);
  world.write = true;
  expect(await refused()).toEqual([]);
});

test('a router that is cut off refuses soon, except readers of a replica that answers', async () => {
  const { world, outage, refused } = scene();
  world.write = false;
  outage.hear(false);
  await outage.look();
  world.now = 4_000;
  expect(await refused()).toEqual([]);
  world.now = 5_000;
  expect(await refused()).toEqual(['write 57P03', 'split 57P03']);
  world.read = false;
  await outage.look();
  world.now = 10_000;
  expect(await refused()).toEqual(['write 57P03', 'split 57P03', 'read 57P03']);
});

test('neither a missing agent nor an election among the agents refuses anybody', async () => {
  const { world, outage, refused } = scene();
  outage.hear(false);
  world.now = 60_000;
  await outage.look();
  expect(await refused()).toEqual([]);
  outage.hear(true);
  world.write = false;
  await outage.look();
  world.now += 10_000;
  outage.hear(false);
  world.now += 2_000;
  expect(await refused()).toEqual([]);
});

test('holds new clients through a major upgrade for as long as it holds statements', async () => {
  const { world, outage, refused } = scene();
  Object.assign(world, { write: false, read: false, upgradeWaitMs: 120_000 });
  await outage.look();
  // The new primary is starting.
  Object.assign(world, { now: 119_000, upgradeWaitMs: 0 });
  await outage.look();
  expect(await refused()).toEqual([]);
  world.now = 120_000;
  expect(await refused()).toHaveLength(3);
  world.write = true;
  await outage.look();
  world.write = false;
  await outage.look();
  world.now += 30_000;
  expect(await refused()).toHaveLength(3);
});
