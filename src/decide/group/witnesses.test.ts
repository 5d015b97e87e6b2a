/** Elections in a quorum group, any one of whose disks may have gone back in time. */
import { describe, expect, it } from 'vitest';
import type { MemberReport } from '../../model/report.ts';
import { Scene, down } from './testing/build.ts';
import { ABSENT_MS, BUSY_MS } from './witnesses.ts';

const VOTERS = ['n1', 'n2', 'n3'];

function group(): Scene {
  const scene = new Scene(VOTERS);
  Object.assign(scene.spec, { storage: 'local', volume: null, commit: 'quorum' });
  scene.record!.voters = VOTERS;
  scene.decide();
  return scene;
}

/** All machines have started again, and no server runs yet. */
function coldStart(n1: Partial<MemberReport> = {}): Scene {
  const scene = group();
  for (const name of VOTERS) scene.report(name, { ...down(false), verified: false });
  scene.report('n1', n1).decide();
  return scene;
}

function promise(scene: Scene, positions: Record<string, string>): Scene {
  for (const [name, lsn] of Object.entries(positions))
    scene.report(name, { goalTerm: 2, verified: true, promised: { term: 2, timeline: 1, lsn } });
  return scene;
}

describe('a primary that has to start again', () => {
  it.each<[string, Partial<MemberReport>]>([
    ['after a crash', {}],
    ['after a clean stop', { cleanStop: true }],
    ['with a record of an earlier start', { restarts: 0 }],
  ])('is resumed only when no member has more WAL: %s', (_, report) => {
    const scene = coldStart(report);
    expect(scene.record).toMatchObject({ term: 2, primary: null, promotion: { restart: true } });
    expect(promise(scene, { n1: '0/200', n2: '0/200' }).wait(BUSY_MS - 1).primary).toBeNull();
    expect(promise(scene, { n3: '0/100' }).decide()).toMatchObject({ term: 2, primary: 'n1' });
    expect(scene.member('n1')).toMatchObject({ restarts: 2, goal: { verify: true } });
    expect(scene.events).toEqual(['primary-resumed']);
  });

  it.each(['automatic', 'manual'] as const)(
    'yields to a member with more WAL: failover %s',
    (failover) => {
      const scene = coldStart();
      scene.spec.failover = failover;
      promise(scene, { n1: '0/100', n2: '0/100', n3: '0/200' });
      expect(scene.decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n3' });
      expect(scene.events).toEqual(['primary-behind', 'elected']);
    },
  );

  it('begins a new timeline if a voter is absent, which must then show its WAL', () => {
    const scene = promise(coldStart().quiet('n3'), { n1: '0/200', n2: '0/200' });
    expect(scene.wait(ABSENT_MS - 1).promotion?.phase).toBe('promise');
    expect(scene.decide(1).promotion).toMatchObject({ candidate: 'n1', timeline: 2 });
    expect(scene.member('n3').unheard).toBe('likely');
  });

  it('waits no longer for a voter that is becoming another cluster than for an absent one', () => {
    const error = { code: 'not-ours', message: 'n3 has begun to become the cluster b' } as const;
    const scene = promise(coldStart().report('n3', { error }), { n1: '0/200', n2: '0/200' });
    expect(scene.wait(ABSENT_MS - 1).promotion?.phase).toBe('promise');
    expect(scene.decide(1).promotion).toMatchObject({ phase: 'promote', candidate: 'n1' });
  });

  it('does not start on the word of its own disk, unless the others are being removed', () => {
    const scene = promise(coldStart().quiet('n2').quiet('n3'), { n1: '0/200' });
    expect(scene.wait(2 * BUSY_MS).promotion?.phase).toBe('promise');
    delete scene.spec.members['n3'];
    expect(scene.decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n1' });
  });

  it('needs no election if its own agent has shut it down', () => {
    const scene = group().report('n1', { ...down(true), verified: true });
    expect(scene.decide()).toMatchObject({ term: 1, members: { n1: { restarts: 2 } } });
  });

  it('is not replaced with `failover: manual` if its agent falls silent', () => {
    const scene = promise(coldStart().quiet('n1'), { n2: '0/200', n3: '0/200' });
    scene.spec.failover = 'manual';
    expect(scene.wait(ABSENT_MS)).toMatchObject({ term: 3, primary: 'n1', promotion: null });
  });

  it('is replaced if its data are those of an earlier incarnation', () => {
    const scene = group();
    scene.member('n1').incarnation = 2;
    expect(scene.report('n1', down(true)).decide().promotion?.candidate).toBe('n2');
  });
});

describe('a failover', () => {
  const crash = (scene: Scene): Scene => {
    scene.report('n1', down(false)).decide();
    return promise(scene.report('n1', { goalTerm: 2 }), { n2: '0/100', n3: '0/100' });
  };

  it('does not wait for the old primary if the other voters are witnesses', () => {
    expect(crash(group()).decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n2' });
  });

  it.each([
    ['0/100', 'n2'],
    ['0/200', 'n1'],
  ])('asks the old primary if a voter has restarted: at %s, %s wins', (lsn, candidate) => {
    const scene = crash(group().report('n3', { process: 'new' }));
    expect(scene.decide().promotion?.phase).toBe('promise');
    expect(promise(scene, { n1: lsn }).decide().promotion).toMatchObject({
      phase: 'promote',
      candidate,
    });
  });
});

describe("a member's data", () => {
  it("are copied, not rewound, if it can't stream on the primary's own timeline", () => {
    const scene = group()
      .report('n1', { history: [] })
      .report('n2', { streamingFrom: null, received: '0/200' });
    scene.wait(11_000);
    expect(scene.member('n2')).toMatchObject({ incarnation: 2, reinitMethod: 'copy' });
  });

  it('are not recloned while the primary is unavailable', () => {
    const scene = group();
    scene.spec.failover = 'manual';
    scene.ask({ kind: 'reclone', group: 'main', members: ['n2'], drainMs: 1_000 });
    scene.decide();
    scene.quiet('n1').report('n2', down(true)).decide(5_000);
    expect(scene.events).toEqual(['reclone-failed']);
    expect(scene.member('n2').incarnation).toBe(1);
  });
});

describe('an election in which n2 has more WAL, but n3 has replayed more', () => {
  const elected = (n3: Partial<MemberReport>) => {
    const scene = group().witness('n2', 'n3').report('n1', down(false));
    scene
      .report('n2', { received: '0/900' })
      .report('n3', { lsn: '0/800', received: '0/800', ...n3 });
    scene.decide();
    scene.report('n1', { goalTerm: 2 });
    return promise(scene, { n2: '0/900', n3: '0/800' }).decide().promotion;
  };

  it('chooses n3, which first gets the rest', () => {
    expect(elected({})).toMatchObject({
      candidate: 'n3',
      catchUp: { lsn: '0/900', upstream: { member: 'n2' } },
    });
  });

  it('chooses n2 if the disk of n3 is full', () => {
    const disk = { freeBytes: 0, totalBytes: 1e9, full: true };
    expect(elected({ disk })).toMatchObject({ phase: 'promote', candidate: 'n2', catchUp: null });
  });
});
