import { expect, test } from 'vitest';
import type { DeclaredReport } from '../../model/declared.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { LastDrift } from './last-drift.ts';

const reportOf = (...drift: string[]): DeclaredReport => ({
  group: 'main',
  statements: [],
  drift,
  warnings: [],
});

function setUp(tenants = 1) {
  const names = Array.from({ length: tenants }, (_, i) => ({ name: `t${i}` }));
  const group = { name: 'main', roles: names, databases: names } as GroupSpec;
  const world = { now: 0, term: 1, comparisons: 0 };
  const last = new LastDrift(
    () => world.now,
    () => world.term,
  );
  const refresh = (compare: (signal: AbortSignal) => Promise<DeclaredReport>): Promise<void> =>
    last.refresh(group, (signal) => {
      world.comparisons += 1;
      return compare(signal);
    });
  return { world, group, last, refresh };
}

/** A comparison that ends when the test says so. */
function held(): { report: Promise<DeclaredReport>; end: (report: DeclaredReport) => void } {
  let end!: (report: DeclaredReport) => void;
  return { report: new Promise((resolve) => (end = resolve)), end };
}

test.each([
  [1, 120],
  [100, 12],
  [1000, 2],
])('%i tenants are compared %i times in an hour', async (tenants, times) => {
  const { world, refresh } = setUp(tenants);
  for (; world.now < 3_600_000; world.now += 5_000) await refresh(async () => reportOf());
  expect(world.comparisons).toBe(times);
});

test('a result has its age, and ends with the term', async () => {
  const { world, group, last, refresh } = setUp();
  await refresh(async () => reportOf('missing'));
  world.now += 7_000;
  expect(last.of(group)).toMatchObject({ report: { drift: ['missing'] }, ageMs: 7_000 });
  world.term += 1;
  expect(last.of(group)).toBeNull();
});

test('a failure is reported, and tried again after ten times its duration', async () => {
  const { world, group, last, refresh } = setUp();
  await refresh(async () => {
    world.now += 100;
    throw new Error('away');
  });
  world.now += 999;
  await refresh(async () => reportOf());
  expect(last.of(group)!.report.warnings).toEqual([expect.stringContaining('not checked: away')]);
  world.now += 1;
  await refresh(async () => reportOf());
  expect(last.of(group)!.report).toEqual(reportOf());
});

test('no comparison that began before the end of a repair brings the drift back', async () => {
  const { world, group, last, refresh } = setUp();
  const stale = held();
  const signals: AbortSignal[] = [];
  const running: Promise<unknown>[] = [
    refresh((signal) => {
      signals.push(signal);
      return stale.report;
    }),
  ];
  await last.during(group, 'all', async () => {
    await refresh(() => stale.report);
    running.push(last.note(group, () => stale.report));
    return { report: reportOf() };
  });
  stale.end(reportOf('missing'));
  await Promise.all(running);
  expect(last.of(group)!.report.drift).toEqual([]);
  expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
  expect(world.comparisons).toBe(1);
});

test.each([
  ['a small change keeps a result without findings', false, [], true],
  ['and forgets one with findings', false, ['missing'], false],
  ['an `up` without a last comparison forgets any', true, [], false],
])('%s', async (_, isWhole, found, isKept) => {
  const { group, last, refresh } = setUp();
  await refresh(async () => reportOf(...found));
  await last.during(group, isWhole ? 'all' : { roles: [], databases: [] }, async () => ({
    report: null,
  }));
  expect(last.of(group) !== null).toBe(isKept);
});

test('a result covers a new declaration only when that has been applied', async () => {
  const added = (group: GroupSpec, name: string) =>
    ({ ...group, databases: [...group.databases!, { name }] }) as GroupSpec;
  const outcomes = {
    applied: async () => ({ report: null }),
    waiting: async () => ({ report: null, waiting: ['a primary'] }),
    failed: () => Promise.reject(new Error('no room')),
  };
  const known: Record<string, boolean> = {};
  for (const [name, work] of Object.entries(outcomes))
    for (const hasSkipped of [false, true]) {
      const { group, last, refresh } = setUp();
      await refresh(async () => reportOf());
      const next = added(hasSkipped ? added(group, 'skipped') : group, 'x');
      expect(last.of(next)).toBeNull();
      const part = { roles: [], databases: next.databases!.slice(-1) };
      await last.during(next, part, work).catch(() => null);
      if (last.of(next) !== null) known[name] = hasSkipped;
    }
  expect(known).toEqual({ applied: false });
});
