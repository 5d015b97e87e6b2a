import { expect, test } from 'vitest';
import { Outage } from './outage.ts';

function group() {
  const own = {
    write: true,
    read: true,
    upgradeWaitMs: 0,
    isLinkCut: false,
    namesPrimary: true,
    isGivenUp: false,
    answers: async (need: 'write' | 'read'): Promise<boolean> => own[need],
    giveUpPrimary: (refusal: Error | null): void => void (own.isGivenUp = refusal !== null),
  };
  return own;
}

function scene() {
  const world = Object.assign(group(), { now: 0, uninformedAt: Infinity });
  const datanode = group();
  const outage = new Outage({
    groups: () => [world, datanode],
    uninformedMs: () => Math.max(0, world.now - world.uninformedAt),
    now: () => world.now,
  });
  const failures = (method: 'admit' | 'check') => async () => {
    const states = await Promise.all(
      (['write', 'split', 'read'] as const).map((endpoint) =>
        outage[method](endpoint).then(
          () => [],
          (error) => [`${endpoint} ${error.state}`],
        ),
      ),
    );
    return states.flat();
  };
  const lookAt = (now: number) => ((world.now = now), outage.look());
  return { world, datanode, outage, lookAt, refused: failures('admit'), failed: failures('check') };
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
  world.uninformedAt = world.now;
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
  world.uninformedAt = world.now;
  world.now = 60_000;
  await outage.look();
  expect(await refused()).toEqual([]);
  world.uninformedAt = Infinity;
  world.write = false;
  await outage.look();
  world.now += 10_000;
  world.uninformedAt = world.now;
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

test('the check fails long before clients are refused, also for split', async () => {
  const { world, lookAt, refused, failed } = scene();
  await lookAt(0);
  world.write = false;
  await lookAt(0);
  await lookAt(14_000);
  expect(await failed()).toEqual([]);
  await lookAt(15_000);
  expect([await failed(), await refused()]).toEqual([['write 57P03', 'split 57P03'], []]);
  world.namesPrimary = false;
  expect(await failed()).toEqual(['write 57P03']);
});

test('gives the primary up when it refuses clients, unless the agents are choosing one', async () => {
  const { world, lookAt } = scene();
  Object.assign(world, { write: false, namesPrimary: false });
  await lookAt(0);
  await lookAt(60_000);
  expect(world.isGivenUp).toBe(false);
  world.namesPrimary = true;
  await lookAt(61_000);
  expect(world.isGivenUp).toBe(true);
  world.write = true;
  await lookAt(62_000);
  expect(world.isGivenUp).toBe(false);
});

test('a broken link to the primary counts like a missing agent', async () => {
  const { world, lookAt, failed } = scene();
  await lookAt(0);
  Object.assign(world, { write: false, isLinkCut: true });
  await lookAt(0);
  await lookAt(4_000);
  expect([world.isGivenUp, await failed()]).toEqual([false, []]);
  await lookAt(5_000);
  expect([world.isGivenUp, await failed()]).toEqual([true, ['write 57P03', 'split 57P03']]);
});

test('a coordinator fails its check for a datanode only while it is cut off', async () => {
  const { world, datanode, lookAt, refused, failed } = scene();
  datanode.write = false;
  await lookAt(0);
  await lookAt(60_000);
  expect([datanode.isGivenUp, await failed()]).toEqual([false, []]);
  world.uninformedAt = 60_000;
  await lookAt(61_000);
  await lookAt(66_000);
  expect([datanode.isGivenUp, (await failed()).length, await refused()]).toEqual([true, 3, []]);
  world.uninformedAt = Infinity;
  await lookAt(67_000);
  expect([datanode.isGivenUp, await failed()]).toEqual([false, []]);
});

test('the check passes again when a primary answers, not when the agent is back', async () => {
  const { world, lookAt, failed } = scene();
  Object.assign(world, { write: false, uninformedAt: 0 });
  await lookAt(0);
  await lookAt(5_000);
  world.uninformedAt = Infinity;
  await lookAt(6_000);
  expect(await failed()).toEqual(['write 57P03', 'split 57P03']);
  world.write = true;
  await lookAt(7_000);
  expect(await failed()).toEqual([]);
});

test('the check does not wait for a silent server', async () => {
  const { world, lookAt, failed } = scene();
  Object.assign(world, { write: false, isLinkCut: true });
  await lookAt(0);
  Object.assign(world, { now: 5_000, answers: () => new Promise(() => undefined) });
  expect(await failed()).toEqual(['write 57P03', 'split 57P03']);
});

test.each(['world', 'datanode'] as const)('an obstacle fails only write checks: %s', async (of) => {
  const { refused, failed, [of]: servers } = scene();
  Object.assign(servers, { obstacle: 'wraparound' });
  expect([await failed(), await refused()]).toEqual([['write 57P03', 'split 57P03'], []]);
});

test('the check of a new router passes only after a server has answered', async () => {
  const { world, failed, refused } = scene();
  Object.assign(world, { write: false, read: false });
  expect(await failed()).toEqual(['write 57P03', 'split 57P03', 'read 57P03']);
  expect(await refused()).toEqual([]);
  world.read = true;
  expect(await failed()).toEqual(['write 57P03', 'split 57P03']);
  world.write = true;
  expect(await failed()).toEqual([]);
});
