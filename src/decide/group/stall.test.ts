import { describe, expect, it } from 'vitest';
import type { Stall } from '../../model/stall.ts';
import type { ProblemCode } from '../../system/event-kinds.ts';
import { Context } from './context.ts';
import { hostAboutToFail } from './stall.ts';
import { Scene } from './testing/build.ts';

/** A quorum group on local storage, with each member on a host of its own. */
function quorum(): Scene {
  const scene = new Scene().witness('n2', 'n3');
  Object.assign(scene.spec, { storage: 'local', volume: null, commit: 'quorum' });
  scene.record!.voters = ['n1', 'n2', 'n3'];
  for (const n of [2, 3]) scene.member(`n${n}`).host = `h${n}`;
  scene.decide();
  return scene;
}

const hang = (scene: Scene, cause: Stall['cause'], forMs = 15_000) =>
  scene.report('n1', { stall: { cause, forMs } }).decide();

function promised(scene: Scene, cause: Stall['cause']): Scene {
  hang(scene, cause);
  for (const name of ['n2', 'n3'])
    scene.report(name, { goalTerm: 2, promised: { term: 2, timeline: 1, lsn: '0/100' } });
  return scene;
}

function cutOff(scene: Scene, othersConnect = true): Scene {
  const reaches = { n1: false, n2: othersConnect, n3: othersConnect };
  for (const name of ['n2', 'n3'])
    scene.report(name, {
      streamingFrom: null,
      heardMs: null,
      reaches,
      error: { code: 'host-unreachable', message: '' },
    });
  return scene;
}

const problem = (code: ProblemCode, stops?: 'writes' | 'logins') => ({
  problems: [
    { code, level: 'warning' as const, message: '', hint: '', since: '', ...(stops && { stops }) },
  ],
});
const NO_LOGINS = problem('clients-refused', 'logins');
const READ_ONLY = problem('disk-read-only', 'writes');

describe('a primary that answers its agent', () => {
  const lasting = (scene: Scene, ms: number) => (scene.decide(), scene.decide(ms));

  it.each([NO_LOGINS, READ_ONLY])('is replaced after stall_timeout: $problems.0.code', (found) => {
    const scene = quorum().report('n1', found);
    expect(lasting(scene, 14_900).primary).toBe('n1');
    expect(scene.decide(100)).toMatchObject({ term: 2, primary: null, stallFailovers: 1 });
    expect(scene.events).toEqual(['primary-hung']);
  });

  it.each([NO_LOGINS, READ_ONLY])(
    'is kept if the replicas have it too: $problems.0.code',
    (found) => {
      const scene = quorum().report('n1', found).report('n2', found).report('n3', found);
      expect(lasting(scene, 60_000).primary).toBe('n1');
      expect(scene.events).toEqual(['failover-withheld']);
    },
  );

  it.each([undefined, 'writes'] as const)('is kept if it is only full or slow: %s', (stops) => {
    const scene = quorum().report('n1', problem('clients-refused', stops));
    expect(lasting(scene, 60_000).primary).toBe('n1');
  });

  it('is kept until the replicas have tried the login, however short stall_timeout is', () => {
    const scene = quorum().report('n1', NO_LOGINS);
    scene.spec.stallTimeoutMs = 5_000;
    expect(lasting(scene, 10_000).primary).toBe('n1');
  });
});

describe('a primary that hangs', () => {
  it('in its crash recovery is replaced only if the others can commit without it', () => {
    const stall = { cause: 'postmaster', recovering: true, forMs: 15_000 } as const;
    expect(quorum().report('n1', { stall }).decide().primary).toBeNull();
    expect(quorum().quiet('n3').report('n1', { stall }).decide(4_000).primary).toBe('n1');
  });

  it.each(['postmaster', 'disk'] as const)('is replaced after stall_timeout: %s', (cause) => {
    const scene = quorum();
    expect(hang(scene, cause, 14_900).primary).toBe('n1');
    expect(hang(scene, cause)).toMatchObject({ term: 2, primary: null, stallFailovers: 1 });
    expect(scene.events).toEqual(['primary-hung']);
  });

  it.each<[string, (scene: Scene) => unknown]>([
    ['failover is manual', (scene) => (scene.spec.failover = 'manual')],
    ['the cluster is paused', (scene) => (scene.record!.pausedSince = 'noon')],
    ['another voter is missing', (scene) => scene.quiet('n3').decide(4_000)],
    [
      'no replica may be promoted',
      ({ spec }) => ['n2', 'n3'].map((name) => (spec.members[name]!.promote = false)),
    ],
    [
      'commits wait for nobody',
      (scene) => {
        scene.spec.commit = 'async';
        scene.record!.voters = [];
      },
    ],
  ])('is kept, and one event says so, if %s', (_, change) => {
    const scene = quorum();
    change(scene);
    expect(hang(scene, 'disk').primary).toBe('n1');
    expect(scene.events).toEqual(['failover-withheld']);
    expect(hostAboutToFail(new Context(scene.input(), scene.record!))).toBeNull();
    hang(scene, 'disk', 60_000);
    expect(scene.events).toEqual([]);
  });

  it('is replaced on shared storage, unless the common disk hangs', () => {
    expect(hang(new Scene(), 'disk').primary).toBe('n1');
    expect(hang(new Scene(), 'postmaster').members['n2']?.goal).toMatchObject({
      kind: 'promote',
      predecessors: [{ member: 'n1' }],
    });
  });

  it('does not hold up the election once it is killed, even if it does not exit', () => {
    const scene = promised(quorum(), 'disk');
    expect(scene.decide().promotion?.phase).toBe('promise');
    expect(scene.report('n1', { killed: true }).decide().promotion?.phase).toBe('promote');
  });

  it.each(['disk', 'postmaster'] as const)('is otherwise given its whole lease: %s', (cause) => {
    const scene = quorum();
    Object.assign(scene.spec, { electionTimeoutMs: 10_000, stallTimeoutMs: 3_000 });
    scene.decide();
    promised(scene, cause).decide();
    expect(scene.decide(9_400).promotion?.phase).toBe('promise');
    expect(scene.decide(100).promotion?.phase).toBe('promote');
  });

  it('makes the leadership leave its host before the failover', () => {
    const scene = quorum();
    hang(scene, 'disk', 12_000);
    expect(hostAboutToFail(new Context(scene.input(), scene.record!))).toBe('h1');
  });

  it('is watched by the replicas while its agent is silent', () => {
    const scene = quorum();
    expect(scene.quiet('n1').decide(60_000).members['n2']?.goal).toMatchObject({ watch: true });
    scene.report('n2', { upstreamStall: { cause: 'disk', forMs: 15_000 } }).decide();
    expect(scene.events).toContain('primary-hung');
  });

  it('gets ever more time after two such failovers, until the group has been calm', () => {
    const scene = quorum();
    scene.record!.stallFailovers = 3;
    expect(hang(scene, 'disk', 59_000).primary).toBe('n1');
    expect(hang(scene, 'disk', 60_000).stallFailovers).toBe(4);
    const calm = quorum();
    calm.record!.stallFailovers = 3;
    expect(calm.wait(299_000).stallFailovers).toBe(3);
    expect(calm.decide(1_000)).not.toHaveProperty('stallFailovers');
  });
});

describe('a primary that its voters cannot reach', () => {
  it('is reported, and then replaced', () => {
    const scene = cutOff(quorum());
    expect(scene.wait(5_000).primary).toBe('n1');
    expect(scene.events).toEqual(['commits-stalled']);
    expect(scene.decide(10_000).primary).toBeNull();
  });

  it('is not reported while they copy its restored data', () => {
    const scene = cutOff(quorum());
    scene.record!.restores = 1;
    for (const name of ['n2', 'n3']) {
      scene.record!.members[name]!.joined = false;
      scene.report(name, { ready: false, reached: null, pid: null });
    }
    expect(scene.wait(60_000).primary).toBe('n1');
    expect(scene.events).toEqual([]);
  });

  it('is kept if they cannot reach each other either', () => {
    expect(cutOff(quorum(), false).wait(60_000).primary).toBe('n1');
  });

  it.each([
    { kind: 'switchover', group: 'main', to: 'n3' },
    { kind: 'promote', group: 'main', member: 'n3', force: true },
  ] as const)('is replaced on request: $kind', (request) => {
    const scene = cutOff(quorum());
    scene.spec.failover = 'manual';
    scene.ask(request);
    expect(scene.decide().promotion).toMatchObject({ phase: 'promise', candidate: 'n3' });
  });
});
