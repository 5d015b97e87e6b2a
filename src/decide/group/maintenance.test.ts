/** A pause, members that are stopped on request, and `promote: false`. */
import { describe, expect, it } from 'vitest';
import type { MemberReport } from '../../model/report.ts';
import { Scene, down, LACKS_WAL } from './testing/build.ts';
import { ABSENT_MS } from './witnesses.ts';
import { decideGroup } from './decide.ts';

const group = 'main';
const PAUSE = { kind: 'pause', group, at: 'noon' } as const;
const RESUME = { kind: 'resume', group } as const;
const stop = (member: string, force = false) =>
  ({ kind: 'stop', group, member, force, at: 'noon' }) as const;
const start = (member: string) => ({ kind: 'start', group, member }) as const;
const refusal = (code: string, message: RegExp) =>
  expect.objectContaining({ code, message: expect.stringMatching(message) });
const HOUR_MS = 3_600_000;

function quorum(voters = ['n1', 'n2', 'n3']): Scene {
  const scene = new Scene(voters);
  Object.assign(scene.spec, { storage: 'local', volume: null, commit: 'quorum' });
  scene.record!.voters = voters;
  scene.witness(...voters.slice(1)).decide();
  return scene;
}

/** The machine of n1 dies, and the others promise term 2 with these positions. */
function losePrimary(scene: Scene, positions: Record<string, string>): Scene {
  scene.quiet('n1');
  for (const name of Object.keys(scene.reports)) scene.report(name, { streamingFrom: null });
  expect(scene.wait(ABSENT_MS).promotion?.phase).toBe('promise');
  for (const [name, lsn] of Object.entries(positions))
    scene.report(name, { goalTerm: 2, promised: { term: 2, timeline: 1, lsn } });
  return scene;
}

describe('a pause', () => {
  const lost = { streamingFrom: null };
  it.each<[string, (scene: Scene) => unknown]>([
    ['a crashed primary', (scene) => scene.report('n1', down(false))],
    ['a primary that was shut down', (scene) => scene.report('n1', down(true))],
    ['a silent primary', (scene) => scene.quiet('n1').report('n2', lost).report('n3', lost)],
    ['a replica whose WAL is gone', (scene) => scene.report('n2', LACKS_WAL)],
    [
      'a replica that has accepted writes',
      (scene) =>
        scene.report('n1', { history: [] }).report('n2', { ...down(true), inRecovery: false }),
    ],
    ['the preferred primary', (scene) => (scene.spec.preferredPrimary = 'n2')],
    ['a replica that shares too little', (scene) => (scene.shares = { n2: 0.9 })],
  ])('defers the reaction to %s', (_, happen) => {
    const scene = new Scene().maintain(PAUSE);
    const before = scene.record;
    happen(scene);
    expect(scene.wait(HOUR_MS)).toEqual(before);
    const resumed = scene.maintain(RESUME).record;
    expect(resumed).not.toHaveProperty('pausedSince');
    expect(scene.wait(HOUR_MS)).not.toEqual(resumed);
  });

  it('keeps its time when it is repeated', () => {
    const scene = new Scene().maintain(PAUSE).maintain({ ...PAUSE, at: 'later' });
    expect(scene.record?.pausedSince).toBe('noon');
  });

  it('lets a failover end that has begun', () => {
    const scene = new Scene().report('n1', down(false));
    scene.decide();
    scene.maintain(PAUSE).report('n2', { inRecovery: false, term: 2 });
    expect(scene.decide()).toMatchObject({ primary: 'n2', pausedSince: 'noon' });
  });

  it('cancels a switchover that nobody has requested', () => {
    const scene = new Scene();
    scene.spec.preferredPrimary = 'n2';
    expect(scene.wait(HOUR_MS).operation?.kind).toBe('switchover');
    expect(scene.maintain(PAUSE).decide()).toMatchObject({ operation: null, primary: 'n1' });
    expect(scene.member('n1').goal.kind).toBe('primary');
  });

  it('allows a switchover, after which only the old primary is asked to start', () => {
    const scene = new Scene().maintain(PAUSE).report('n3', down(true));
    scene.ask({ kind: 'switchover', group, to: 'n2' });
    scene.report('n1', { reached: 'checkpoint' }).report('n2', { reached: 'checkpoint' }).decide();
    scene.report('n1', { ...down(true), reached: 'stop' }).decide();
    expect(scene.report('n2', { inRecovery: false, term: 2 }).decide().primary).toBe('n2');
    expect(['n1', 'n2', 'n3'].map((name) => scene.member(name).restarts)).toEqual([2, 1, 1]);
  });

  it('lets `start` restart only a member that is down', () => {
    const scene = new Scene().maintain(PAUSE).report('n2', down(true));
    scene.maintain(start('n2')).maintain(start('n3'));
    expect([scene.member('n2').restarts, scene.member('n3').restarts]).toEqual([2, 1]);
  });

  it.each<Partial<MemberReport>>([{ empty: true, incarnation: 0 }, { inRecovery: false }])(
    'refuses to start a member that needs a repair: %o',
    (report) => {
      const scene = new Scene().maintain(PAUSE).report('n2', { ...down(true), ...report });
      expect(() => scene.maintain(start('n2'))).toThrow(refusal('paused', /^n2 /));
      expect(() => scene.ask({ kind: 'restart', group, members: null })).toThrow(
        refusal('paused', /^n2 /),
      );
    },
  );

  it('turns a requested start into no failover if the primary falls silent', () => {
    const scene = quorum()
      .maintain(PAUSE)
      .report('n1', { ...down(true), verified: false });
    expect(scene.maintain(start('n1')).decide().promotion?.restart).toBe(true);
    expect(scene.quiet('n1').wait(ABSENT_MS)).toMatchObject({ primary: 'n1', promotion: null });
  });
});

describe('a member that is stopped on request', () => {
  it('is left alone until it is started', () => {
    const scene = new Scene().maintain(stop('n2'));
    scene.report('n2', { ...down(true), failures: 9 }).wait(HOUR_MS);
    expect(scene.member('n2')).toMatchObject({ goal: { kind: 'stop' }, incarnation: 1 });
    scene.ask({ kind: 'restart', group, members: null });
    expect(scene.record?.operation).toMatchObject({ left: ['n3', 'n1'] });
    expect(scene.maintain(start('n2')).member('n2').goal.kind).toBe('follow');
  });

  it('is refused for operations, and passed over in a failover', () => {
    const scene = new Scene().maintain(stop('n2'));
    const stopped = refusal('unsafe', /n2 is stopped on request/);
    expect(() => scene.ask({ kind: 'switchover', group, to: 'n2' })).toThrow(stopped);
    expect(() => scene.ask({ kind: 'restart', group, members: ['n2'] })).toThrow(stopped);
    expect(scene.report('n1', down(false)).decide().promotion?.candidate).toBe('n3');
  });

  it('is the primary only by force, and is not replaced then', () => {
    const scene = new Scene();
    expect(() => scene.maintain(stop('n1'))).toThrow(refusal('unsafe', /is the primary/));
    scene.maintain(stop('n1', true)).quiet('n1');
    scene.report('n2', { streamingFrom: null }).report('n3', { streamingFrom: null });
    expect(scene.wait(HOUR_MS)).toMatchObject({ primary: 'n1', term: 1 });
  });

  it.each<[string, (scene: Scene) => unknown]>([
    ['stopped', (scene) => scene.maintain(stop('n2'))],
    ['down', (scene) => scene.report('n2', down(false))],
    ['silent', (scene) => scene.quiet('n2').decide(ABSENT_MS)],
  ])('is the last voter only by force: the other is %s', (_, happen) => {
    const scene = quorum();
    happen(scene);
    expect(() => scene.maintain(stop('n3'))).toThrow(refusal('unsafe', /could not commit/));
    expect(scene.maintain(stop('n3', true)).member('n3').goal.kind).toBe('stop');
  });

  it('promises, and holds the election up only if it has the most WAL', () => {
    const stopped = (lsn: string): Scene =>
      losePrimary(quorum().maintain(stop('n3')).report('n3', down(true)), { n2: '0/200', n3: lsn });
    expect(stopped('0/200').decide().promotion).toMatchObject({
      phase: 'promote',
      candidate: 'n2',
    });
    const scene = stopped('0/300');
    expect(scene.wait(HOUR_MS).promotion).toMatchObject({ phase: 'promise', source: 'n3' });
    expect(scene.member('n3').goal).toEqual({ kind: 'promise' });
    scene.maintain(start('n3'));
    expect(scene.decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n3' });
  });

  it('is not waited for if a majority of witnesses has promised', () => {
    const scene = quorum(['n1', 'n2', 'n3', 'n4', 'n5'])
      .maintain(stop('n5'))
      .report('n5', down(true));
    losePrimary(scene, { n2: '0/200', n3: '0/200', n4: '0/200', n5: '0/300' });
    expect(scene.decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n2' });
  });
});

describe('a member with `promote: false`', () => {
  const barred = (scene: Scene, ...names: string[]): Scene => {
    for (const name of names) scene.spec.members[name]!.promote = false;
    return scene;
  };

  it('is refused for a switchover and a promotion, and not chosen for one', () => {
    const scene = barred(new Scene(), 'n2');
    const refused = refusal('unsafe', /promote: false/);
    expect(() => scene.ask({ kind: 'switchover', group, to: 'n2' })).toThrow(refused);
    expect(() =>
      scene.ask({ kind: 'promote', group, member: 'n2', force: true, acceptLoss: true }),
    ).toThrow(refused);
    scene.ask({ kind: 'switchover', group, to: null });
    expect(scene.record?.operation).toMatchObject({ to: 'n3' });
  });

  it('leaves a crashed primary to be restarted if there is no other replica', () => {
    const scene = barred(new Scene(), 'n2', 'n3').report('n1', down(false));
    expect(decideGroup(scene.input()).events[0]?.message).toContain(
      'take over (n2 has `promote: false`; n3 has',
    );
    expect(scene.decide().primary).toBe('n1');
    expect(scene.events).toEqual(['primary-restart']);
  });

  it('sends its WAL to the candidate, and is started for that', () => {
    const scene = barred(quorum(), 'n3').report('n3', down(false));
    losePrimary(scene, { n2: '0/200', n3: '0/300' }).decide();
    expect(scene.member('n3').goal).toEqual({ kind: 'promise', serves: true });
    expect(scene.report('n3', { pid: 7, ready: true }).decide().promotion).toMatchObject({
      candidate: 'n2',
      catchUp: { upstream: { member: 'n3' }, lsn: '0/300' },
    });
  });
});
