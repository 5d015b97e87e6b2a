/**
 * Explores all orders in which two sites can exchange messages, decide, stop, crash and get
 * requests, within limits, and checks that safety is never violated.
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { copyOf, events, founded, keyOf, other, type Name, type World } from './testing/world.ts';
import { EVERYTHING } from '../../system/testing/long-tests.ts';

/** How many states one exploration visits. */
const MOST = EVERYTHING ? 300_000 : 6_000;

const accepts = (world: World, name: Name): boolean =>
  world[name].server === 'writing' || world[name].server === 'checkpointed';

/** Returns the safety rule that the step from `before` to `world` violates, or null. */
function violation(world: World, before: World): string | null {
  const both = accepts(world, 'a') && accepts(world, 'b');
  if (
    world.a.document.role === 'primary' &&
    world.b.document.role === 'primary' &&
    world.a.document.epoch === world.b.document.epoch
  )
    return 'two primary sites in one epoch';
  for (const name of ['a', 'b'] as const) {
    if (world[name].document.epoch < before[name].document.epoch)
      return `${name} returned to an earlier epoch`;
    // A site that starts to accept writes has every acknowledged write, unless a user forced its
    // promotion.
    const begins = accepts(world, name) && !accepts(before, name);
    if (
      !world.forced &&
      begins &&
      !world.acknowledged.every((write) => world[name].wal.includes(write))
    )
      return `${name} accepts writes without ${world.acknowledged.filter((write) => !world[name].wal.includes(write)).join()}`;
    if (!world.forced && before[name].wal.some((write, i) => world[name].wal[i] !== write))
      return `${name} lost a write that it had`;
  }
  if (!world.forced && both) return 'both sites accept writes';
  if (!world.forced && world.a.document.role === 'primary' && world.b.document.role === 'primary')
    return 'both sites are the primary one';
  return null;
}

/**
 * Lets both sites exchange messages and decide until nothing changes, without new requests or
 * failures.
 */
function settle(world: World): World {
  const next = copyOf(world);
  for (let before = ''; before !== keyOf(next);) {
    before = keyOf(next);
    for (const name of ['a', 'b'] as const) {
      for (const what of ['asks', 'hears', 'decides', 'is ', 'receives', 'receives', 'receives']) {
        const found = events(next).find(
          (one) =>
            one.name.startsWith(`${name} ${what}`) &&
            !one.name.includes('asked') &&
            !one.name.includes('forced'),
        );
        found?.apply(next);
      }
    }
  }
  return next;
}

function step(
  world: World,
  event: { name: string; apply: (world: World) => void },
  path: () => string[],
): World {
  const after = copyOf(world);
  event.apply(after);
  const found = violation(after, world);
  if (found !== null) throw new Error(`${found}, after: ${path().join(', ')}\n${keyOf(after)}`);
  return after;
}

interface Reached {
  world: World;
  event: string;
  from: Reached | null;
}

const pathOf = (reached: Reached | null): string[] =>
  reached === null || reached.from === null ? [] : [...pathOf(reached.from), reached.event];

/** Explores breadth-first and visits each state once. */
function explore(start: World): { seen: number; outcomes: Set<string> } {
  const seen = new Set([keyOf(start)]);
  const outcomes = new Set<string>();
  let frontier: Reached[] = [{ world: start, event: '', from: null }];
  while (frontier.length > 0 && seen.size < MOST) {
    const next: Reached[] = [];
    for (const reached of frontier) {
      for (const event of events(reached.world)) {
        const after = step(reached.world, event, () => [...pathOf(reached), event.name]);
        const key = keyOf(after);
        if (seen.has(key)) continue;
        seen.add(key);
        outcomes.add(`${after.a.document.role}/${after.b.document.role}`);
        next.push({ world: after, event: event.name, from: reached });
      }
    }
    frontier = next;
  }
  for (const reached of frontier.filter((_, i) => i % Math.ceil(frontier.length / 40) === 0))
    expectSettled(reached.world, pathOf(reached));
  return { seen: seen.size, outcomes };
}

function expectSettled(world: World, path: readonly string[]): void {
  const end = settle(world);
  const primary = (['a', 'b'] as const).filter((name) => accepts(end, name));
  if (primary.length !== 1)
    throw new Error(
      `${primary.length} sites accept writes in the end, after: ${path.join(', ')}\n${keyOf(end)}`,
    );
  const name = primary[0]!;
  expect(end[other(name)].wal, path.join(', ')).toEqual(end[name].wal);
  expect(end[other(name)].document.epoch, path.join(', ')).toBe(end[name].document.epoch);
}

test('switchovers, cancellations, crashes and failed shutdowns lose no acknowledged write and never let both sites accept writes', () => {
  const { seen, outcomes } = explore(
    founded({ writes: 1, requests: 2, crashes: 1, crashesOnStop: 1, forcedPromotions: 0 }),
  );
  expect(seen).toBeGreaterThan(5_000);
  expect([...outcomes].sort()).toEqual(['primary/standby', 'standby/primary', 'standby/standby']);
});

test('safety holds when one site has taken over and the other does not know it yet', () => {
  let world = founded({
    writes: 1,
    requests: 2,
    crashes: 1,
    crashesOnStop: 1,
    forcedPromotions: 0,
  });
  for (const name of [
    'a asks',
    'a hears',
    'a is asked for b',
    'a is checkpointed',
    'a decides',
    'a is down',
    'a decides',
    'a is following',
    'b asks',
    'b hears',
    'b decides',
  ]) {
    const event = events(world).find((one) => one.name === name);
    if (event === undefined) throw new Error(`the event "${name}" is not possible`);
    world = step(world, event, () => [name]);
  }
  expect([world.a.document.role, world.b.document.role]).toEqual(['standby', 'primary']);
  expect(explore(world).seen).toBeGreaterThan(5_000);
});

test('forced promotions never lead to two primary sites in one epoch', () => {
  expect(
    explore(founded({ writes: 1, requests: 1, crashes: 0, crashesOnStop: 0, forcedPromotions: 2 }))
      .outcomes,
  ).toContain('primary/primary');
});

test.each([[0], [2]])(
  'random walks with %i forced promotions end with one primary site and an identical standby site',
  async (forcedPromotions) => {
    const choice = fc.record({ which: fc.nat(), rare: fc.nat(9).map((n) => n === 0) });
    let changes = 0;
    await fc.assert(
      fc.property(fc.array(choice, { minLength: 50, maxLength: 250, size: 'max' }), (choices) => {
        let world = founded({
          writes: 6,
          requests: 6,
          crashes: 4,
          crashesOnStop: 2,
          forcedPromotions,
        });
        const path: string[] = [];
        for (const { which, rare } of choices) {
          const all = events(world);
          const some = all.filter((one) => (one.rare === true) === rare);
          const event = (some.length > 0 ? some : all)[which % (some.length || all.length)]!;
          path.push(event.name);
          world = step(world, event, () => path);
        }
        changes = Math.max(changes, world.a.document.epoch);
        expectSettled(world, path);
      }),
      { numRuns: EVERYTHING ? 20_000 : 500, endOnFailure: true },
    );
    // Make sure that the walks were long enough to change the epoch more than once.
    expect(changes).toBeGreaterThan(2);
  },
  300_000,
);
