import { describe, expect, it } from 'vitest';
import type { OverlayReport } from '../../model/ceph.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { onlyByForce } from './election-wait.ts';
import { down, Scene } from './testing/build.ts';

const promise = (lsn: string) => ({ goalTerm: 2, promised: { term: 2, timeline: 1, lsn } });
const FORCE = {
  kind: 'promote',
  group: 'main',
  member: 'n2',
  force: true,
  acceptLoss: false,
} as const;

const DEFAULT = { isCommitChosen: false };
const WRITTEN = { isCommitChosen: true };
const DATANODE = { isCommitChosen: true, isDatanode: true } as const;

function local(spec: Partial<GroupSpec>, names = ['n1', 'n2']): Scene {
  const scene = new Scene(names);
  Object.assign(scene.spec, { storage: 'local', volume: null, ...spec });
  return scene;
}

function lostMachine(spec: Partial<GroupSpec>, names?: string[]): Scene {
  const scene = local(spec, names).quiet('n1');
  for (const name of Object.keys(scene.reports)) scene.report(name, { streamingFrom: null });
  scene.decide(60_000);
  return scene;
}

function promoteN2(scene: Scene): Scene {
  scene.report('n2', promise('0/100')).wait(1_000);
  const history = [{ timeline: 2, begin: '0/100' }];
  scene.report('n2', { inRecovery: false, term: 2, timeline: 2, history }).decide();
  return scene;
}

describe.each([DEFAULT, WRITTEN, DATANODE])('after a crash with %o', (spec) => {
  const crashed = (): Scene => {
    const scene = local(spec).report('n1', { ...down(false), lsn: null });
    scene.decide();
    return scene.report('n1', { goalTerm: 2 }).report('n2', promise('0/100'));
  };

  it('a primary with WAL that no replica has starts again, however often it fails', () => {
    const scene = crashed();
    expect(scene.wait(30_000).promotion?.phase).toBe('promise');
    expect(scene.report('n1', promise('0/900')).decide()).toMatchObject({ primary: 'n1', term: 2 });
    scene.report('n1', { restarts: 2, failures: 3, state: 'failed' });
    expect(scene.wait(60_000)).toMatchObject({ primary: 'n1', term: 2 });
    expect(scene.member('n1').restarts).toBe(3);
  });

  it('a forced promotion ignores a writer that has more WAL, but may not run', () => {
    const scene = crashed();
    const predecessors = ['n1', 'n2'].map((member) => ({ member, host: 'h1' }));
    Object.assign(scene.record!.promotion!, { predecessors, attempts: 1 });
    scene.report('n1', promise('0/900')).report('n2', down(true)).ask(FORCE);
    expect(scene.wait(5_000).promotion).toMatchObject({ phase: 'promote', candidate: 'n2' });
  });

  it('a replica that has all WAL is promoted, and nothing is kept or left open', () => {
    const { record } = promoteN2(crashed().report('n1', promise('0/100')));
    expect(record).toMatchObject({ primary: 'n2' });
    expect([record!.lastLoss, record!.isLossOpen, record!.members['n1']!.kept]).toEqual([
      undefined,
      undefined,
      undefined,
    ]);
  });
});

describe.each([DEFAULT, DATANODE, {}])('with %o', (spec) => {
  it('a lost machine causes no failover, which is said once', () => {
    const scene = lostMachine(spec);
    expect(scene.record).toMatchObject({ primary: 'n1', term: 1 });
    expect(scene.events).toEqual(['failover-withheld']);
    scene.decide(60_000);
    expect(scene.events).toEqual([]);
    expect(
      onlyByForce(scene.spec, scene.record!, ['n1'], (name) => scene.reports[name] ?? null),
    ).toEqual([expect.stringContaining('`pgorbit promote n2 --force`')]);
  });

  it('lost data cause no failover', () => {
    const scene = local(spec).report('n1', { ...down(false), empty: true, incarnation: 0 });
    expect(scene.wait(60_000)).toMatchObject({ primary: 'n1', term: 1 });
  });

  it('an election waits for a primary that falls silent, until a promotion is forced', () => {
    const scene = local(spec).report('n1', down(false));
    scene.decide();
    scene.quiet('n1').report('n2', promise('0/100'));
    expect(scene.wait(600_000).promotion?.phase).toBe('promise');
    expect(() => scene.ask({ ...FORCE, force: false })).toThrow('busy');
    scene.ask(FORCE);
    expect(promoteN2(scene).record).toMatchObject({
      primary: 'n2',
      results: [{ id: 'op', ok: true }],
      members: { n1: { kept: { incarnation: 1, unlessRewound: true }, reinitMethod: 'rewind' } },
    });
  });
});

it('a written `commit: async` fails over, and keeps the members that were left behind', () => {
  const scene = lostMachine(WRITTEN, ['n1', 'n2', 'n3']).quiet('n3');
  expect(promoteN2(scene).member('n1').kept).toMatchObject({ incarnation: 1 });
  scene.report('n3', { goalTerm: 2, received: '0/500', streamingFrom: null }).decide();
  expect(scene.member('n3')).toMatchObject({ incarnation: 2, kept: { incarnation: 1 } });
  scene.ask({ kind: 'reinit', group: 'main', member: 'n3', acceptLoss: true });
  expect(scene.member('n3')).toMatchObject({ givenUp: 2, kept: { incarnation: 0 } });
});

it.each([
  ['0/500', { incarnation: 2, kept: { incarnation: 1, loss: 'likely' } }],
  ['0/100', { incarnation: 1 }],
])('a logger that returns with WAL up to %s is compared before it follows', (lsn, after) => {
  const scene = local(WRITTEN, ['n1', 'n2', 'n3']);
  scene.spec.members['n3']!.role = scene.member('n3').role = 'logger';
  scene.quiet('n1').quiet('n3').report('n2', { streamingFrom: null }).decide(60_000);
  expect(promoteN2(scene).member('n3').goal).toEqual({ kind: 'promise' });
  scene.report('n3', promise(lsn)).decide();
  expect(scene.member('n3')).toMatchObject({ ...after, goal: { kind: 'follow' } });
});

it('on Ceph, the overlay of a replica that has accepted writes is kept', () => {
  const scene = new Scene();
  scene.spec.isOnCeph = true;
  const stray = { timeline: 2, streamingFrom: null, overlay: { snapshot: 's' } as OverlayReport };
  scene.report('n1', { history: [] }).report('n2', { ...stray, inRecovery: false });
  // After a crash, it has been started as a standby again.
  scene.report('n3', stray).decide();
  for (const name of ['n2', 'n3'])
    expect(scene.member(name)).toMatchObject({ incarnation: 2, kept: { incarnation: 1 } });
});

it('a forced promotion of a datanode stays open until a person accepts the loss', () => {
  const scene = lostMachine(DATANODE);
  scene.ask(FORCE);
  scene.decide();
  expect(promoteN2(scene).wait(600_000).isLossOpen).toBe(true);
  expect(scene.maintain({ kind: 'accept-loss', group: 'main' }).record!.isLossOpen).toBeUndefined();
});

describe('the default quorum', () => {
  it('begins only when a majority keeps up', () => {
    const scene = local({ ...DEFAULT, commit: 'quorum' }, ['n1', 'n2', 'n3', 'n4', 'n5']);
    scene.flush = '0/100';
    for (const name of ['n3', 'n4', 'n5']) scene.report(name, { streamingFrom: null });
    expect(scene.wait(1_000).voterChange).toBeNull();
    scene.report('n3', { streamingFrom: '127.0.0.1:5432' });
    expect(scene.decide().voterChange?.to).toEqual(['n1']);
  });

  it('ends with the voter that is down, so that commits never wait for it', () => {
    const scene = local(DEFAULT, ['n1', 'n2', 'n3']).quiet('n3');
    scene.record!.voters = ['n1', 'n2', 'n3'];
    expect(scene.decide(10_000).voterChange?.to).toEqual(['n1', 'n2']);
  });
});
