/** Elections that need a voter whose repair is not complete. */
import { describe, expect, it } from 'vitest';
import type { MemberReport } from '../../model/report.ts';
import { electionWait } from './election-wait.ts';
import { startNewIncarnation } from './proof.ts';
import { demoted } from './standby-site.ts';
import { Scene, down } from './testing/build.ts';
import { ABSENT_MS } from './witnesses.ts';

const VOTERS = ['n1', 'n2', 'n3'];
const FORKS = [{ timeline: 2, begin: '0/200' }];

function promise(scene: Scene, name: string, timeline: number, lsn: string): Scene {
  const { term } = scene.record!;
  const forks = scene.member(name).role === 'logger' ? {} : { forks: FORKS.slice(0, timeline - 1) };
  return scene.report(name, { goalTerm: term, promised: { term, timeline, lsn, ...forks } });
}

/** n2 has replaced the lost n1. */
function firstFailure(third: 'replica' | 'logger' = 'replica'): Scene {
  const scene = new Scene(VOTERS).add('n3', third);
  Object.assign(scene.spec, { storage: 'local', volume: null, commit: 'quorum' });
  scene.record!.voters = VOTERS;
  scene.witness('n2', 'n3').quiet('n1');
  for (const name of ['n2', 'n3']) scene.report(name, { streamingFrom: null });
  scene.decide(ABSENT_MS);
  promise(promise(scene, 'n2', 1, '0/200'), 'n3', 1, '0/180').decide();
  scene.report('n2', { inRecovery: false, term: 2, timeline: 2, history: FORKS });
  expect(scene.decide()).toMatchObject({ term: 2, primary: 'n2' });
  return scene;
}

/** n2 is lost too. n1 has returned, with WAL beyond the fork. */
function secondFailure(n1: Partial<MemberReport> = {}, third: 'replica' | 'logger' = 'replica') {
  const scene = firstFailure(third);
  scene.quiet('n2').decide(3_001);
  scene.report('n1', { ...down(false), timeline: null, goalTerm: 2, ...n1 }).decide(ABSENT_MS);
  expect(scene.wait(5_000)).toMatchObject({ term: 3, promotion: { phase: 'promise' } });
  return scene;
}

/** n1 and n3 promise in each term, until the election has had its time. */
function vote(scene: Scene, n3: [number, string], n1: [number, string] = [1, '0/300']): Scene {
  for (let round = 0; round < 2 && scene.record!.promotion?.phase === 'promise'; round += 1)
    promise(promise(scene, 'n1', ...n1), 'n3', ...n3).wait(ABSENT_MS);
  return scene;
}

function promoted(scene: Scene, name: string): Scene {
  const { term } = scene.record!;
  const history = [{ timeline: 3, begin: '0/300' }];
  scene.report(name, { cleanStop: null });
  scene.report(name, { pid: 9, ready: true, inRecovery: false, term, timeline: 3, history });
  expect(scene.decide().primary).toBe(name);
  return scene;
}

const waitOf = (scene: Scene): string =>
  electionWait(scene.record!, (name) => scene.reports[name] ?? null);

describe('an old primary that is not rewound yet', () => {
  it('votes, loses against a later timeline, and is rewound only after the promotion', () => {
    const scene = vote(secondFailure(), [2, '0/210']);
    expect(scene.record!.promotion).toMatchObject({ candidate: 'n3', catchUp: null });
    scene.report('n3', { step: 'promoting' }).decide();
    expect(scene.member('n1')).toMatchObject({ incarnation: 1, goal: { kind: 'promise' } });
    expect(promoted(scene, 'n3').member('n1')).toMatchObject({
      incarnation: 2,
      joined: false,
      reinitMethod: 'rewind',
      goal: { kind: 'follow', upstream: { member: 'n3' } },
    });
  });

  it('wins if the other voter lacks commits from before the fork', () => {
    const scene = vote(secondFailure(), [1, '0/180']);
    expect(scene.record!.promotion).toMatchObject({ candidate: 'n1', timeline: 3 });
    expect(promoted(scene, 'n1').member('n1')).toMatchObject({ incarnation: 1, joined: true });
    expect(scene.member('n2').unheard).toBe('possible');
  });

  it("is not promoted if it can't continue from the WAL of a logger", () => {
    const scene = vote(secondFailure({}, 'logger'), [2, '0/210']);
    expect(scene.record!.promotion).toMatchObject({ phase: 'promise', attempts: 0 });
    expect(waitOf(scene)).toBe(
      'it waits for a replica that can continue from the WAL of n3; n2 does not answer',
    );
    scene.report('n2', { ...down(false), timeline: null });
    expect(promise(scene, 'n2', 2, '0/210').decide().promotion?.candidate).toBe('n2');
  });

  it('is not recalled while its agent may still begin the rewind', () => {
    const scene = promise(secondFailure(), 'n3', 2, '0/210');
    expect(scene.wait(ABSENT_MS).term).toBe(3);
    expect(scene.member('n1').incarnation).toBe(2);
  });

  it('is not recalled after its data were given up for another reason', () => {
    const scene = secondFailure();
    const context = scene.context();
    startNewIncarnation(context, 'n1');
    scene.record = context.record;
    expect(vote(scene, [2, '0/210']).record!.promotion?.phase).toBe('promise');
    expect(waitOf(scene)).toContain('n1 has outdated data');
  });
});

describe('an old primary whose data are to be kept as `wal-lost`', () => {
  function found(timeline = 1): Scene {
    const scene = firstFailure();
    scene.member('n1').unheard = 'possible';
    scene.report('n1', { ...down(false), timeline: null });
    promise(scene, 'n1', timeline, '0/300').decide();
    expect(scene.member('n1')).toMatchObject({ incarnation: 3, kept: { incarnation: 2 } });
    scene.quiet('n2').decide(ABSENT_MS);
    expect(scene.wait(5_000)).toMatchObject({ term: 3, promotion: { phase: 'promise' } });
    return scene;
  }

  it('votes, and is then set aside, although an old primary would be rewound', () => {
    const scene = vote(found(), [2, '0/210']);
    scene.record!.promotion!.predecessors.push({ member: 'n1', host: scene.member('n1').host });
    expect(promoted(scene, 'n3').member('n1')).toMatchObject({
      incarnation: 2,
      reinitMethod: 'copy',
      kept: { incarnation: 1 },
    });
  });

  it('has nothing to keep if it wins', () => {
    const scene = promoted(vote(found(), [1, '0/180']), 'n1');
    expect(scene.member('n1')).toMatchObject({ incarnation: 1, kept: { incarnation: 0 } });
  });

  it('is set aside if its site is demoted during the election', () => {
    const context = vote(found(), [2, '0/210']).context();
    Object.assign(context.input, { site: { role: 'standby', handedOver: true } });
    expect(demoted(context)).toBe(true);
    expect(context.member('n1')).toMatchObject({ incarnation: 2, reinitMethod: 'copy' });
  });

  it("is found only by the primary's history, if the record has an abandoned timeline", () => {
    const scene = promoted(vote(found(), [1, '0/180']), 'n1');
    const { history } = scene.reports['n1']!;
    scene.report('n1', { history: null }).report('n2', { ...down(false), timeline: null });
    promise(scene, 'n2', 2, '0/280').decide();
    expect(scene.member('n2')).toMatchObject({ unheard: 'possible', goal: { kind: 'promise' } });
    scene.report('n1', { history }).decide();
    expect(scene.member('n2')).toMatchObject({ kept: { loss: 'possible' }, reinitMethod: 'copy' });
    expect(scene.member('n2').former).toMatchObject({ forked: true });
  });

  it('does not vote with WAL of a timeline that the group does not know', () => {
    const scene = vote(found(7), [2, '0/210'], [7, '0/300']);
    expect(scene.record!.promotion?.phase).toBe('promise');
    expect(scene.member('n1').incarnation).toBe(3);
  });
});

describe('a member whose repair has begun', () => {
  it('never counts without complete data', () => {
    const scene = vote(secondFailure({ incarnation: 0, empty: true }), [2, '0/210'], [0, '0/0']);
    expect(scene.record!.promotion?.phase).toBe('promise');
    expect(waitOf(scene)).toBe(
      '2 of the voters n1, n2, n3 must promise (so far: n3); n1 has no complete data, since its repair needs a primary, and n2 does not answer; without a majority nobody may be promoted',
    );
  });

  it.each([
    [true, 'n2'],
    [false, undefined],
  ])('replaces an asynchronous primary only if that holds a lease: %s', (hasJoined, candidate) => {
    const scene = new Scene(['n1', 'n2']);
    Object.assign(scene.spec, { storage: 'local', volume: null, isCommitChosen: true });
    const former = hasJoined ? { former: { incarnation: 1, replacedBy: 2 } } : {};
    Object.assign(scene.member('n2'), { incarnation: 2, joined: false, ...former });
    scene.quiet('n1').report('n2', { incarnation: 2, streamingFrom: null }).decide(ABSENT_MS);
    scene.wait(5_000);
    const { promotion } = promise(scene, 'n2', 1, '0/100').decide();
    expect(promotion?.phase === 'promote' ? promotion.candidate : undefined).toBe(candidate);
  });

  it('is started, and counts once its new data are consistent', () => {
    const scene = vote(secondFailure({ incarnation: 2 }), [2, '0/210'], [2, '0/220']);
    expect(scene.member('n1').goal).toEqual({ kind: 'promise', serves: true });
    expect(waitOf(scene)).toContain('the new data of n1 are not consistent yet');
    scene.report('n1', { pid: 9, ready: true, inRecovery: true });
    expect(scene.decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n1' });
  });
});
