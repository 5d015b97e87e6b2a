import { describe, expect, it } from 'vitest';
import { down, FULL, ROOMY, Scene } from './testing/build.ts';

function local(commit: 'quorum' | 'async' = 'quorum'): Scene {
  const scene = new Scene().witness('n2', 'n3');
  Object.assign(scene.spec, { storage: 'local', volume: null, commit });
  if (commit === 'quorum') scene.record!.voters = ['n1', 'n2', 'n3'];
  for (const name of ['n1', 'n2', 'n3']) scene.report(name, ROOMY);
  scene.decide();
  return scene;
}

/** The election after a panic of n1, whose WAL ends at `end`. The replicas have 0/100. */
function afterPanic(commit: 'quorum' | 'async', end: string): Scene {
  const scene = local(commit).report('n1', { ...FULL, ...down(false) });
  scene.wait(3_000);
  scene.report('n1', { reached: 'stop' }).decide();
  for (const [name, lsn] of Object.entries({ n2: '0/100', n3: '0/100', n1: end }))
    scene.report(name, { goalTerm: 2, promised: { term: 2, timeline: 1, lsn } }).decide();
  return scene;
}

const UNCHANGED = { primary: 'n1', term: 1, operation: null };

describe('a full primary', () => {
  it('hands over to the member with room, after a moment', () => {
    const scene = local('async').report('n1', FULL).report('n2', FULL);
    expect(scene.wait(2_900)).toMatchObject(UNCHANGED);
    expect(scene.decide(100).operation).toMatchObject({ to: 'n3', step: 'stop' });
  });

  it('gets a moment after room is made elsewhere, also from a new leading agent', () => {
    const scene = local('async');
    for (const name of ['n1', 'n2', 'n3']) scene.report(name, FULL);
    scene.wait(2_900);
    expect(scene.report('n2', ROOMY).wait(2_900)).toMatchObject(UNCHANGED);
    expect(scene.decide(100).operation).toMatchObject({ to: 'n2' });
  });

  it.each<[string, (scene: Scene) => unknown]>([
    ['failover is manual', (scene) => (scene.spec.failover = 'manual')],
    ['the cluster is paused', (scene) => (scene.record!.pausedSince = 'noon')],
    ['all are full', (scene) => scene.report('n2', FULL).report('n3', FULL)],
    ['its successor would lack a quorum', (scene) => scene.report('n2', FULL)],
  ])('stays if %s', (_, change) => {
    const scene = local().report('n1', FULL);
    change(scene);
    expect(scene.wait(120_000)).toMatchObject(UNCHANGED);
  });

  it.each([
    ['local storage', (): Scene => local('async')],
    ['a volume', (): Scene => new Scene()],
  ])('that has crashed on %s starts in place when all have room again', (_, make) => {
    const scene = make().report('n1', down(false));
    for (const name of ['n1', 'n2', 'n3']) scene.report(name, FULL);
    expect(scene.wait(20_000)).toMatchObject(UNCHANGED);
    expect(scene.member('n1').restarts).toBe(1);
    expect(scene.report('n2', ROOMY).wait(1_000)).toMatchObject(UNCHANGED);
    scene.lead();
    expect(scene.report('n1', ROOMY).decide()).toMatchObject(UNCHANGED);
    expect(scene.member('n1').restarts).toBe(2);
    scene.report('n1', { restarts: 2, failures: 1 });
    expect(scene.decide(30_000).promotion?.candidate, 'it has another fault').toBe('n2');
  });

  it.each([
    ['quorum', '0/200'],
    ['async', '0/100'],
  ] as const)('that has panicked is replaced with commit: %s and WAL up to %s', (commit, end) => {
    expect(afterPanic(commit, end).record?.promotion).toMatchObject({
      phase: 'promote',
      candidate: 'n2',
      catchUp: null,
    });
  });

  it('keeps asynchronous commits that only it has, until a person gives them up', () => {
    const scene = afterPanic('async', '0/200');
    for (const name of ['n1', 'n2', 'n3']) scene.report(name, { goalTerm: 3 });
    expect(scene.wait(120_000)).toMatchObject({ ...UNCHANGED, term: 3, results: [{ ok: false }] });
    scene.ask({ kind: 'promote', group: 'main', member: 'n2', force: true, acceptLoss: false });
    expect(scene.decide().promotion?.candidate).toBe('n2');
  });

  it.each([{}, down(false)])('hands over on request, without a checkpoint', (state) => {
    const scene = local().report('n1', { ...FULL, ...state });
    scene.ask({ kind: 'switchover', group: 'main', to: 'n3' });
    expect(scene.decide().operation).toMatchObject({ id: 'op', to: 'n3', step: 'stop' });
  });
});

it('a full replica becomes the primary neither by preference nor by a switchover', () => {
  const scene = local().report('n2', FULL);
  scene.spec.preferredPrimary = 'n2';
  expect(scene.wait(60_000)).toMatchObject(UNCHANGED);
  expect(() => scene.ask({ kind: 'switchover', group: 'main', to: 'n2' })).toThrow('disk is full');
  expect(scene.report('n2', ROOMY).wait(60_000).operation).toMatchObject({ to: 'n2' });
});
