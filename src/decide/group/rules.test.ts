import { describe, expect, it } from 'vitest';
import {
  down,
  memberRecord,
  memberSpec,
  reportOn,
  Scene,
  FULL,
  LACKS_WAL,
  ROOMY,
} from './testing/build.ts';
import type { GroupRecord, OperateRequest, PromisedPosition } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { leaseMs, leaseOverMs } from './context.ts';
import { electAmong, promisedMembers } from './election.ts';
import { RULES } from './rules.ts';
import { slotOf } from './testing/slots.ts';

const promotion = {
  candidate: 'n2',
  predecessors: [{ member: 'n1', host: 'h1' }],
  planned: false,
  attempts: 0,
  operation: null,
};
const FORCE = { kind: 'promote', group: 'main', member: 'n3', force: true } as const;
/** A scene in which the leading agent has no report on the primary. */
const withoutPrimary = (): Scene => {
  const scene = new Scene();
  delete scene.reports['n1'];
  return scene;
};
const failover = (): Scene => {
  const scene = new Scene().report('n1', down(false));
  scene.decide();
  return scene;
};

/** A quorum group on local storage: n1 is the primary, n2 a replica, n3 a logger. */
class Quorum extends Scene {
  constructor(patch: Partial<GroupRecord> = { voters: ['n1', 'n2', 'n3'] }) {
    super();
    Object.assign(this.spec, { storage: 'local', volume: null, commit: 'quorum' });
    Object.assign(this.record!, patch);
    this.add('n3', 'logger').witness('n2', 'n3');
    this.followed('ANY 1 ("n2@1", "n3@1")');
  }

  /**
   * The primary is at 0/200 with these synchronous_standby_names, and its followers have flushed up
   * to `flush`.
   */
  followed(names: string, flush = '0/200'): this {
    this.report('n1', { synchronousNames: names, lsn: '0/200', change: this.record!.voterChanges });
    this.flush = flush;
    return this;
  }

  lose(): this {
    this.decide();
    this.report('n1', down(false));
    for (const name of ['n2', 'n3']) this.report(name, { streamingFrom: null });
    this.decide();
    this.report('n1', { goalTerm: 2 });
    return this;
  }

  promise(name: string, lsn: string): this {
    return this.report(name, { promised: { term: 2, timeline: 1, lsn } });
  }

  goals(): Record<string, string> {
    return Object.fromEntries(
      Object.values(this.record!.members).map(({ name, goal }) => [name, goal.kind]),
    );
  }
}

/** One test for each rule, keyed by the rule's name. A test below checks that none is missing. */
const TESTS: Record<string, () => void> = {
  'caught-up'() {
    const scene = new Quorum().report('n2', { process: 'new', received: '0/100' });
    scene.decide();
    expect(scene.member('n2').caughtUp, 'it lacks WAL that it may have acknowledged').toBe('100');
    scene.report('n1', { lsn: '0/900' }).report('n2', { received: '0/200' }).decide(100);
    expect(scene.member('n2').caughtUp).toBe('new');
  },

  unheard() {
    const scene = new Quorum({
      voters: ['n1', 'n2', 'n3'],
      timelines: [{ timeline: 2, begin: '0/100' }],
    });
    for (const name of ['n2', 'n3']) scene.member(name).unheard = 'likely';
    scene.report('n1', { history: scene.record!.timelines });
    scene.decide();
    expect(scene.goals()).toEqual({ n1: 'primary', n2: 'promise', n3: 'promise' });
    scene.report('n2', { promised: { term: 1, timeline: 1, lsn: '0/100' } });
    scene.report('n3', { promised: { term: 1, timeline: 1, lsn: '0/180' } }).decide();
    expect(scene.events).toEqual(['wal-lost']);
    expect(scene.goals()).toEqual({ n1: 'primary', n2: 'follow', n3: 'follow' });
    expect(scene.member('n2')).toMatchObject({ incarnation: 1 });
    expect(scene.member('n3')).toMatchObject({
      incarnation: 2,
      reinitMethod: 'copy',
      kept: { incarnation: 1, loss: 'likely' },
    });
  },

  'went-back'() {
    const scene = new Quorum().followed('', '0/280');
    scene.wait(100);
    scene.report('n1', { lsn: '0/300' }).decide();
    expect(scene.events, 'a follower may be ahead within one observation').toEqual([]);
    scene.report('n1', { lsn: '0/150' }).decide();
    expect(scene.events).toEqual(['wal-lost', 'wal-lost']);
    expect(scene.member('n2')).toMatchObject({ incarnation: 2, kept: { incarnation: 1 } });
    scene.flush = null;
    scene.report('n1', { lsn: '0/160' }).decide();
    expect(scene.events).toEqual([]);
  },

  created() {
    const scene = new Scene(['n1', 'n2']);
    scene.record = null;
    scene.reports = {};
    expect(scene.decide().members['n1']?.goal).toEqual({ kind: 'create' });
    scene.report('n1', reportOn('n1', { reached: null }));
    expect(scene.decide().primary).toBeNull();
    scene.report('n1', { reached: 'create' });
    expect(scene.decide()).toMatchObject({ primary: 'n1', term: 1, systemIdentifier: '7' });
  },
  admit() {
    const scene = new Scene(['n1']);
    scene.spec.members['n2'] = memberSpec('n2');
    scene.report('n1', { ready: false });
    expect(scene.decide().members['n2']).toBeUndefined();
    scene.report('n1', { ready: true });
    scene.report('n2', { state: 'removed' });
    expect(
      scene.decide().members['n2'],
      'a member of the same name was removed a moment ago',
    ).toBeUndefined();
    delete scene.reports['n2'];
    expect(scene.decide().members).toMatchObject({
      n1: { goal: { slots: ['pgorbit_n2'] } },
      n2: { joined: false, goal: { kind: 'follow', upstream: { member: 'n1' } } },
    });
  },
  amend() {
    const scene = new Scene();
    scene.spec.members['n1'] = memberSpec('n1', { port: 7000 });
    expect(scene.decide().members).toMatchObject({
      n1: { port: 7000, restarts: 2 },
      n2: { restarts: 1, goal: { upstream: { port: 7000 } } },
    });
  },
  forget() {
    const scene = new Scene();
    delete scene.spec.members['n3'];
    expect(scene.decide().members['n3']?.goal).toEqual({ kind: 'remove' });
    scene.report('n3', { ...down(true), state: 'removed', removal: 1 });
    expect(Object.keys(scene.decide().members)).toEqual(['n1', 'n2']);
  },
  recall() {
    const scene = new Quorum().lose();
    const former = { incarnation: 1, replacedBy: 2 };
    Object.assign(scene.member('n3'), { incarnation: 2, joined: false, former });
    scene.promise('n2', '0/200').report('n3', { ...down(true), goalTerm: 2 });
    expect(scene.wait(1_999).term).toBe(2);
    expect(scene.decide(1)).toMatchObject({
      term: 3,
      promotion: { phase: 'promise', recalled: ['n3'] },
      members: { n3: { incarnation: 1, joined: true } },
    });
  },
  promoted() {
    const scene = failover();
    scene.report('n2', { inRecovery: false, term: 1, goalTerm: 2 });
    expect(scene.decide().primary, 'its data are not marked with the new term yet').toBeNull();
    const history = [
      { timeline: 2, begin: '0/80' },
      { timeline: 3, begin: '0/90' },
    ];
    scene.report('n2', { term: 2, timeline: 3, history });
    expect(scene.decide()).toMatchObject({
      primary: 'n2',
      promotion: null,
      term: 2,
      timelines: history,
      members: {
        n1: { incarnation: 2, joined: false, goal: { kind: 'follow', upstream: { member: 'n2' } } },
        n3: { incarnation: 1 },
      },
    });
  },
  'promotion-failed'() {
    const byHand = failover();
    const { candidate } = byHand.record!.promotion!;
    const error = { code: 'unsafe', message: 'it has accepted writes' } as const;
    byHand.report(candidate, { ...down(true), inRecovery: false, goalTerm: 2, error });
    expect(byHand.decide(), 'the WAL of a promotion by hand is not replayed').toMatchObject({
      term: 3,
      promotion: { predecessors: [{ member: 'n1' }] },
    });

    const scene = failover();
    expect(scene.decide(14_000).promotion?.candidate).toBe('n2');
    expect(
      scene.decide(2_000),
      'the next candidate fences the failed one and replays its WAL',
    ).toMatchObject({
      term: 3,
      promotion: { candidate: 'n3', predecessors: [{ member: 'n1' }, { member: 'n2' }] },
    });
    scene.report('n2', down(true)).report('n3', { failures: 2, goalTerm: 3 });
    expect(scene.decide().term, 'after the second failure there is a pause').toBe(3);
    expect(scene.decide(500), 'the old primary is tried last').toMatchObject({
      term: 4,
      primary: null,
      promotion: {
        candidate: 'n1',
        predecessors: [{ member: 'n2' }, { member: 'n3' }],
        planned: false,
      },
    });
    expect(scene.member('n1').goal.kind).toBe('promote');
    expect(scene.member('n2').goal).toEqual({ kind: 'stop' });
    const damaged = failover();
    const unreadable = { code: 'wal-invalid', message: 'segments are missing' } as const;
    damaged.report('n2', { failures: 2, goalTerm: 2, error: unreadable });
    expect(damaged.decide().promotion).toMatchObject({ candidate: 'n3', primary: 'n1' });
    damaged.report('n2', down(true)).report('n3', { failures: 2, goalTerm: 3, error: unreadable });
    expect(
      damaged.wait(500).promotion,
      'restarting the old primary would hide the missing WAL',
    ).toMatchObject({ candidate: 'n2', predecessors: [{ member: 'n1' }, { member: 'n3' }] });
  },
  'primary-down'() {
    const scene = new Scene();
    scene.report('n1', { ...down(false), cleanStop: null });
    expect(scene.decide().primary, 'it is not known yet how it went down').toBe('n1');
    scene.report('n1', down(true));
    expect(scene.decide(), 'a clean shutdown does not cause a failover').toMatchObject({
      primary: 'n1',
      members: { n1: { restarts: 2 } },
    });
    scene.report('n1', { ...down(false), restarts: 2 }).report('n3', { received: '0/200' });
    expect(scene.decide(), 'the replica with the most WAL takes over').toMatchObject({
      term: 2,
      primary: null,
      promotion: { candidate: 'n3', planned: false },
    });
    const returning = new Scene(['n1', 'n2']).report('n1', down(false));
    returning.record!.members['n2'] = memberRecord('n2', { goal: { kind: 'remove' } });
    expect(
      returning.decide(),
      'n2 was being removed until now, so its data may be incomplete',
    ).toMatchObject({ primary: 'n1', promotion: null });
    const manual = new Scene().report('n1', down(false));
    manual.spec.failover = 'manual';
    expect(manual.decide()).toMatchObject({
      term: 1,
      primary: 'n1',
      members: { n1: { restarts: 2 } },
    });
    const gone = new Scene().report('n1', { ...down(false), cleanStop: null, incarnation: 0 });
    expect(gone.wait(2_000).primary, 'its agent has not looked for data yet').toBe('n1');
    gone.report('n1', { empty: true, restarts: 0 });
    expect(gone.wait(2_000), 'without data it cannot be restarted').toMatchObject({
      term: 2,
      promotion: { candidate: 'n2', primary: 'n1' },
    });
    const lonely = new Scene(['n1']).report('n1', {
      ...down(false),
      cleanStop: null,
      incarnation: 0,
      empty: true,
      restarts: 0,
    });
    expect(lonely.wait(60_000).members['n1']?.restarts, 'a restart would not help').toBe(1);
    const alone = new Scene(['n1']).report('n1', { ...down(false), failures: 3 });
    expect(
      alone.decide().members['n1']?.restarts,
      'a primary that fails to start waits longer before each restart',
    ).toBe(1);
    expect(alone.decide(6_000).members['n1']?.restarts).toBe(2);
  },
  'start-requested'() {
    const scene = new Quorum().maintain({ kind: 'pause', group: 'main', at: 'noon' });
    scene.report('n1', { ...down(true), verified: false });
    expect(scene.wait(60_000), 'nobody has asked').toMatchObject({ primary: 'n1', term: 1 });
    scene.maintain({ kind: 'start', group: 'main', member: 'n1' });
    expect(scene.decide().promotion).toMatchObject({ phase: 'promise', restart: true });
  },

  'note-full-primary'() {
    const scene = new Scene();
    expect(scene.report('n1', FULL).decide().fullPrimary).toEqual({ member: 'n1' });
    expect(scene.report('n1', ROOMY).decide().fullPrimary).toBeUndefined();
  },
  'primary-full'() {
    const scene = new Quorum().report('n1', FULL);
    expect(scene.wait(3_000).operation).toMatchObject({ kind: 'switchover', to: 'n2' });
  },
  'give-up-writers'() {
    const scene = new Quorum({ voters: ['n1'] }).report('n1', down(false));
    scene.decide();
    scene.ask({ kind: 'promote', group: 'main', member: 'n2', force: true, acceptLoss: false });
    expect(scene.decide()).toMatchObject({ voters: [], promotion: { operation: 'op' } });
  },

  'keep-full-primary'() {
    const scene = new Quorum({ voters: [] }).report('n1', {
      ...FULL,
      ...down(false),
      reached: 'stop',
    });
    scene.spec.commit = 'async';
    expect(scene.wait(3_000).promotion?.phase).toBe('promise');
    expect(scene.decide(15_000), 'the end of its WAL is unknown').toMatchObject({
      primary: 'n1',
      term: 3,
    });
  },

  'primary-hung'() {
    const scene = new Scene().report('n1', { stall: { cause: 'postmaster', forMs: 15_000 } });
    expect(scene.decide()).toMatchObject({ term: 2, promotion: { candidate: 'n2' } });
  },
  'primary-silent'() {
    const scene = new Scene().quiet('n1');
    expect(scene.wait(10_000).primary, 'its replicas still stream from it').toBe('n1');
    scene.report('n2', { streamingFrom: null }).report('n3', { streamingFrom: null });
    expect(scene.decide()).toMatchObject({
      term: 2,
      primary: null,
      promotion: { predecessors: [{ member: 'n1' }], planned: false },
    });
    const quick = new Scene()
      .report('n2', { streamingFrom: null })
      .report('n3', { streamingFrom: null });
    quick.quiet('n1');
    expect(quick.decide().primary).toBe('n1');
    expect(quick.decide(1_000).primary, 'the silence is still short').toBe('n1');
  },
  elect() {
    const scene = new Quorum().lose();
    expect(scene.record).toMatchObject({
      term: 2,
      promotion: { phase: 'promise', timeline: 2, predecessors: [{ member: 'n1' }] },
    });
    expect(scene.goals()).toEqual({ n1: 'promise', n2: 'promise', n3: 'promise' });
    expect(scene.member('n2').goal, 'it will probably be elected').toMatchObject({
      synchronousNames: 'ANY 1 ("n1@2", "n3@2")',
    });
    expect(scene.member('n1').goal, 'it may have accepted writes').toEqual({ kind: 'promise' });
    scene.promise('n2', '0/200');
    expect(scene.decide().promotion?.phase, 'one of three voters is not enough').toBe('promise');
    scene.promise('n3', '0/300');
    expect(
      scene.decide().promotion,
      'the replica first streams what only the logger has',
    ).toMatchObject({
      phase: 'promote',
      candidate: 'n2',
      catchUp: { upstream: { member: 'n3' }, timeline: 1, lsn: '0/300' },
    });
    expect(scene.member('n2').goal).toMatchObject({
      kind: 'promote',
      timeline: 2,
      synchronousNames: 'ANY 1 ("n1@2", "n3@2")',
    });
    expect(scene.member('n3').goal.kind, 'until the candidate has all WAL').toBe('promise');
    scene.report('n2', { goalTerm: 2, step: 'promoting' });
    scene.decide();
    expect(scene.member('n3').goal).toMatchObject({
      kind: 'follow',
      upstream: { member: 'n2' },
      name: 'n3@2',
    });
    expect(scene.member('n1').goal, 'it follows once there is a primary').toEqual({
      kind: 'promise',
    });
  },
  diverged() {
    const scene = new Quorum();
    scene.record!.timelines = [{ timeline: 2, begin: '0/150' }];
    scene.record!.term = 1;
    scene.report('n2', { timeline: 1, received: '0/160', streamingFrom: null });
    expect(scene.decide().members['n2']).toMatchObject({
      incarnation: 2,
      joined: false,
      reinitMethod: 'rewind',
    });
    const whole = new Quorum();
    whole.record!.timelines = [{ timeline: 2, begin: '0/150' }];
    whole.report('n2', { timeline: 1, received: '0/150', streamingFrom: null });
    expect(whole.decide().members['n2']?.incarnation).toBe(1);
    whole.record!.timelines.push({ timeline: 3, begin: '0/14F' });
    expect(whole.decide().members['n2']?.incarnation, 'timeline 3 forked from timeline 1').toBe(2);
    const promotedByHand = new Quorum().report('n1', { history: [] });
    promotedByHand.report('n2', { timeline: 2, inRecovery: false, streamingFrom: null });
    expect(promotedByHand.decide().members['n2']).toMatchObject({
      incarnation: 2,
      reinitMethod: 'rewind',
    });
    const withoutSignal = new Quorum().report('n1', { history: [] });
    withoutSignal.report('n2', { inRecovery: false, streamingFrom: null });
    expect(withoutSignal.decide().members['n2'], 'there is no fork to rewind to').toMatchObject({
      incarnation: 2,
      reinitMethod: 'copy',
    });
  },
  timeout() {
    const scene = new Quorum();
    const lengths = () => [leaseMs, leaseOverMs].map((of) => of(scene.spec, scene.record));
    scene.spec.electionTimeoutMs = 20_000;
    expect(lengths(), 'no longer lease is granted before it is recorded').toEqual([4_000, 19_000]);
    expect(scene.decide().electionTimeoutMs).toBe(20_000);
    scene.spec.electionTimeoutMs = 2_000;
    scene.wait(18_900);
    expect(lengths(), 'a long lease may still last').toEqual([1_600, 19_000]);
    scene.decide(100);
    expect(lengths()).toEqual([1_600, 1_900]);
  },
  timelines() {
    const scene = new Scene().report('n1', {
      timeline: 2,
      history: [{ timeline: 2, begin: '0/150' }],
    });
    scene.record!.timelines = [{ timeline: 2, begin: '0/50' }];
    expect(scene.decide().timelines, 'the primary knows where its timeline began').toEqual([
      { timeline: 2, begin: '0/150' },
    ]);
  },
  slots() {
    const scene = new Scene();
    expect(scene.report('n1', { userSlots: [] }).decide().slots).toBeUndefined();
    scene.report('n1', { userSlots: [slotOf('feed'), slotOf('gone', { lost: true })] });
    expect(scene.decide().slots).toEqual({
      term: 1,
      names: ['feed'],
      lost: [],
      inherited: ['feed'],
    });
  },
  voters() {
    const scene = new Quorum({ voters: [] });
    expect(scene.decide(), 'the first voter is the primary').toMatchObject({
      voters: [],
      voterChange: { to: ['n1'] },
    });
    scene.followed('');
    expect(scene.decide()).toMatchObject({ voters: ['n1'], voterChange: null });
    expect(scene.decide(1), 'further voters are added one at a time').toMatchObject({
      voters: ['n1'],
      voterChange: { to: ['n1', 'n2'], lsn: null },
    });
    expect(scene.member('n1').goal).toMatchObject({ synchronousNames: 'ANY 1 ("n2@1")' });
    scene.followed('ANY 1 ("n2@1")', '0/180');
    expect(
      scene.decide().voterChange,
      'the LSN is from after the change of synchronous_standby_names',
    ).toEqual({
      number: 2,
      to: ['n1', 'n2'],
      lsn: '0/200',
    });
    scene.followed('ANY 1 ("n2@1")', '0/200');
    expect(scene.decide()).toMatchObject({ voters: ['n1', 'n2'], voterChange: null });
    scene.followed('');
    expect(scene.decide(1)).toMatchObject({
      voters: ['n1', 'n2'],
      voterChange: { to: ['n1', 'n2', 'n3'] },
    });
    expect(scene.decide(70_000), 'the addition is taken back').toMatchObject({
      voters: ['n1', 'n2', 'n3'],
      voterChange: { to: ['n1', 'n2'], lsn: null },
    });
  },
  prefer() {
    const scene = new Quorum();
    scene.spec.preferredPrimary = 'n2';
    expect(scene.wait(29_000).operation).toBeNull();
    expect(scene.decide(2_000).operation).toMatchObject({
      kind: 'switchover',
      from: 'n1',
      to: 'n2',
    });
  },
  'host-stopping'() {
    const scene = new Quorum();
    scene.spec.members['n2']!.host = scene.member('n2').host = 'h2';
    scene.stopping = ['h1'];
    expect(scene.wait(500).operation).toMatchObject({ kind: 'switchover', from: 'n1', to: 'n2' });
  },
  joined() {
    const scene = new Scene();
    scene.record!.members['n2'] = memberRecord('n2', {
      joined: false,
      reinitAttempts: 2,
      goal: scene.member('n2').goal,
    });
    scene.report('n2', { streamingFrom: null });
    expect(scene.decide().members['n2']?.joined).toBe(false);
    scene.cascades['n2'] = 'n3';
    scene.report('n2', { streamingFrom: 'x:1' });
    expect(scene.decide().members['n2']?.joined, 'its upstream does not confirm it').toBe(false);
    scene.cascades = {};
    expect(scene.decide().members['n2']).toMatchObject({ joined: true, reinitAttempts: 0 });
  },
  reinitialize() {
    const scene = new Scene().report('n2', LACKS_WAL);
    expect(scene.wait(9_000).members['n2']?.incarnation).toBe(1);
    expect(scene.decide(2_000).members['n2']).toMatchObject({
      incarnation: 2,
      reinitAttempts: 1,
      joined: false,
    });
    scene.report('n3', { ...down(true), ...LACKS_WAL, failures: 3 });
    expect(scene.decide().members['n3']?.incarnation).toBe(2);
    const dying = new Scene().report('n3', { ready: false, streamingFrom: null, failures: 3 });
    expect(dying.wait(60_000).members['n3']?.incarnation, 'this start may succeed').toBe(1);
    const starting = new Scene().report('n2', {
      ready: false,
      streamingFrom: null,
      error: { code: 'wal-invalid', message: 'n1 has already removed a segment' },
    });
    expect(starting.wait(11_000).members['n2']).toMatchObject({
      incarnation: 2,
      reinitMethod: 'copy',
    });
    const apart = new Scene().report('n2', {
      streamingFrom: null,
      error: { code: 'host-unreachable', message: 'x' },
    });
    expect(
      apart.wait(60_000).members['n2']?.incarnation,
      'the network is the problem, not the data',
    ).toBe(1);
    apart.report('n2', LACKS_WAL);
    expect(
      apart.wait(9_000).members['n2']?.incarnation,
      'the time without a connection does not count',
    ).toBe(1);
    expect(apart.decide(2_000).members['n2']?.incarnation).toBe(2);
    const ending = new Scene().report('n2', LACKS_WAL).report('n1', { state: 'stopping' });
    expect(ending.wait(60_000).members['n2']?.incarnation, 'the primary shuts down').toBe(1);
    const full = new Scene().report('n2', { streamingFrom: null });
    const problem = { level: 'warning' as const, message: 'x', hint: 'y', since: '' };
    full.report('n1', { problems: [{ ...problem, code: 'replicas-refused' }] });
    expect(full.wait(60_000).members['n2']?.incarnation, 'new data would not help').toBe(1);
  },
  switchover() {
    const scene = new Scene();
    scene.ask({ kind: 'switchover', group: 'main', to: 'n3' });
    expect(scene.decide().members).toMatchObject({
      n1: { goal: { kind: 'checkpoint' } },
      n3: { goal: { kind: 'checkpoint' } },
      n2: { goal: { kind: 'follow' } },
    });
    scene.report('n1', { reached: 'checkpoint' }).report('n3', { reached: 'checkpoint' });
    expect(scene.decide().members['n1']?.goal).toEqual({ kind: 'stop' });
    scene.report('n1', { ...down(true), reached: 'stop' });
    expect(scene.decide()).toMatchObject({
      term: 2,
      promotion: { candidate: 'n3', planned: true, predecessors: [{ member: 'n1' }] },
    });
    scene.report('n3', { inRecovery: false, term: 2 });
    expect(scene.decide()).toMatchObject({
      primary: 'n3',
      operation: null,
      results: [{ id: 'op', ok: true }],
      members: { n1: { incarnation: 1 } },
    });
    const lost = new Scene();
    lost.ask({ kind: 'switchover', group: 'main', to: 'n3' });
    Object.assign(lost.record!.operation!, { step: 'stop' });
    lost.decide();
    lost.report('n1', { ...down(true), reached: 'stop' }).report('n3', down(true));
    expect(lost.decide(), 'a replica that is down is not promoted').toMatchObject({
      term: 1,
      primary: 'n1',
      promotion: null,
      results: [{ ok: false }],
      members: { n1: { restarts: 2 } },
    });
  },
  promote() {
    const scene = withoutPrimary();
    scene.ask(FORCE);
    expect(scene.decide()).toMatchObject({
      term: 2,
      promotion: { candidate: 'n3', predecessors: [{ member: 'n1' }], planned: false },
    });
    const gone = withoutPrimary();
    gone.ask(FORCE);
    gone.report('n3', down(true));
    expect(gone.decide()).toMatchObject({
      term: 1,
      promotion: null,
      operation: null,
      results: [{ ok: false }],
    });
  },
  'promote-accept-loss'() {
    const ask = { ...FORCE, acceptLoss: true };
    const dead = withoutPrimary();
    dead.ask(ask);
    expect(
      dead.decide(),
      'the other replicas may have WAL that the old primary cannot provide',
    ).toMatchObject({
      term: 2,
      primary: null,
      promotion: {
        candidate: 'n3',
        predecessors: [{ member: 'n1' }, { member: 'n2' }],
        primary: 'n1',
        acceptLoss: true,
        planned: false,
      },
    });
    expect(dead.member('n3').goal).toMatchObject({ kind: 'promote', acceptLoss: true });
    dead.report('n3', { inRecovery: false, term: 2, goalTerm: 2 });
    expect(dead.decide(), 'all other members are reinitialized').toMatchObject({
      primary: 'n3',
      operation: null,
      results: [{ ok: true }],
      members: { n1: { incarnation: 2 }, n2: { incarnation: 2 } },
    });

    const stuck = failover();
    stuck.ask(ask);
    expect(stuck.decide(), 'it replaces a promotion that cannot succeed').toMatchObject({
      term: 3,
      promotion: {
        candidate: 'n3',
        predecessors: [{ member: 'n1' }, { member: 'n2' }],
        acceptLoss: true,
        operation: 'op',
      },
    });
    expect(stuck.decide().term, 'it does so only once').toBe(3);
    stuck.report('n3', { ...down(false), failures: 2, goalTerm: 3, state: 'failed' });
    expect(
      stuck.decide().promotion,
      'the accepted loss applies to one candidate only',
    ).toMatchObject({
      candidate: 'n2',
      acceptLoss: false,
    });

    const twice = withoutPrimary();
    delete twice.reports['n2'];
    twice.ask(ask);
    twice.decide();
    twice.report('n3', { ...down(false), failures: 2, goalTerm: 2, state: 'failed' });
    expect(
      twice.decide().promotion?.predecessors.map((one) => [one.member, one.onlyFollowed]),
      'the next candidate does not need the data of a replica that never accepted writes',
    ).toEqual([
      ['n2', true],
      ['n3', undefined],
    ]);
  },
  restart() {
    const scene = new Scene(['n1', 'n2']);
    scene.ask({ kind: 'restart', group: 'main', members: null });
    expect(scene.decide().members, 'replicas restart first').toMatchObject({
      n1: { restarts: 1 },
      n2: { restarts: 2 },
    });
    scene.report('n2', { restarts: 2 });
    expect(scene.decide().members['n1']?.restarts).toBe(2);
    scene.report('n1', { ...down(true), restarts: 1 });
    expect(scene.decide(), 'a requested restart does not cause a failover').toMatchObject({
      term: 1,
      operation: { kind: 'restart', current: 'n1' },
    });
    expect(scene.decide(61_000)).toMatchObject({ operation: null, results: [{ ok: false }] });
    const handsOver = new Scene(['n1', 'n2']);
    handsOver.ask({ kind: 'restart', group: 'main', members: null, switchover: true });
    handsOver.report('n2', { restarts: 2 });
    expect(handsOver.decide(), 'the restarted replica takes over').toMatchObject({
      operation: { kind: 'switchover', from: 'n1', to: 'n2' },
      members: { n1: { restarts: 1 } },
    });
    const alone = new Scene(['n1']);
    alone.ask({ kind: 'restart', group: 'main', members: null, switchover: true });
    expect(alone.decide().members['n1'], 'nobody can take over').toMatchObject({ restarts: 2 });
    for (const [code, restarts] of [
      ['settings-unreadable', 1],
      ['former-settings', 2],
      ['wal-not-moved', 2],
    ] as const) {
      const broken = new Scene(['n1', 'n2']);
      const problem = { code, level: 'warning', message: 'x', hint: '', since: '' } as const;
      broken.ask({ kind: 'restart', group: 'main', members: null });
      broken.report('n2', { problems: [problem], restarts: 2 });
      expect(broken.decide(), code).toMatchObject({
        operation: null,
        results: [{ ok: false }],
        members: { n1: { restarts: 1 }, n2: { restarts } },
      });
    }
  },
  reinit() {
    const scene = new Scene();
    scene.ask({ kind: 'reinit', group: 'main', member: 'n2' });
    expect(scene.decide().members['n2']).toMatchObject({ incarnation: 2, joined: false });
    expect(scene.report('n2', { incarnation: 2 }).decide().results).toMatchObject([{ ok: true }]);
  },
  damaged() {
    const scene = new Scene().report('n2', { check: { member: 'n1', page: 'p', time: 't' } });
    expect(scene.decide().members['n1']?.damaged).toEqual({ page: 'p', since: 't' });
  },
  reclone() {
    const scene = new Scene();
    scene.ask({ kind: 'reclone', group: 'main', members: ['n2'], drainMs: 5_000 });
    expect(scene.decide().members['n2']?.goal).toEqual({ kind: 'drain', patient: false });
    expect(
      scene.decide(6_000).members['n2'],
      'remaining sessions are disconnected after the time limit',
    ).toMatchObject({ incarnation: 2, joined: false, goal: { kind: 'follow' } });
    scene.report('n2', { incarnation: 2 });
    expect(scene.decide()).toMatchObject({ operation: null, results: [{ ok: true }] });
    scene.report('n3', { pid: null, state: 'stopped' });
    scene.ask({ kind: 'reclone', group: 'main', members: ['n3'], drainMs: 5_000 });
    scene.decide();
    expect(scene.events, 'a replica that does not run is named').toEqual([
      'reclone',
      'reclone-done',
    ]);
    expect(scene.member('n3').incarnation).toBe(1);

    const onCeph = new Scene();
    onCeph.spec.isOnCeph = true;
    onCeph.ask({ kind: 'reclone', group: 'main', members: ['n2'], drainMs: 5_000 });
    onCeph.decide();
    onCeph.decide(6_000);
    onCeph.report('n2', { incarnation: 2, state: 'starting', ready: false, streamingFrom: null });
    onCeph.decide();
    expect(onCeph.decide(200_000).operation, 'a replay may take long').not.toBeNull();
  },
  // See also proof.test.ts.
  proven() {
    const scene = new Scene();
    scene.record!.members['n2'] = memberRecord('n2', { provenIn: 0 });
    scene.report('n2', { timeline: 2 }).decide();
    expect(scene.member('n2')).toMatchObject({ provenIn: 0, goal: { name: 'n2@0' } });
    scene.report('n2', { timeline: 1 }).decide();
    expect(scene.member('n2')).toMatchObject({ provenIn: 1, goal: { name: 'n2@1' } });
  },
  // See also archive.test.ts.
  archive() {
    const scene = new Scene();
    scene.spec.archive = { to: '/srv/wal', source: null, flushMs: 1000, hosts: null };
    expect(scene.decide().archive).toMatchObject({
      epoch: 1,
      host: 'h1',
      sources: [{ member: 'n1' }, { member: 'n2' }, { member: 'n3' }],
    });
    expect(scene.events).toEqual(['archive-assigned']);
  },

  'reclone-needed'() {
    const scene = new Scene();
    scene.shares = { n1: 0.9, n2: 0.9 };
    expect(scene.wait(59_000).operation).toBeNull();
    expect(scene.decide(2_000).operation).toMatchObject({ current: 'n2', moving: true });
    expect(scene.decide(2_000)).toMatchObject({
      operation: { kind: 'reclone', current: 'n2', cut: false },
      members: { n2: { goal: { kind: 'drain', patient: true } } },
    });
  },
  restore: () => {
    const scene = new Scene();
    const source = { repository: '/b', backup: 'latest', target: 'latest', options: {} };
    const action = { do: 'begin', source: { kind: 'backup', ...source } } as const;
    scene.ask({ kind: 'restore', group: 'main', action });
    expect(scene.decide().restore).toMatchObject({ member: 'n1', step: 'prepare' });
    const error = { code: 'volume-full', message: 'no room' } as const;
    scene.report('n1', { restore: { id: 'op', doing: '', detail: '', error } });
    expect(scene.decide()).toMatchObject({ term: 1, results: [{ ok: false, error }] });
  },
  'engine-in-manifest': () => {
    const scene = new Scene();
    scene.record!.engine = { ...scene.engine, version: 18 };
    expect(scene.decide().engine?.version).toBe(18);
    scene.engine = { ...scene.engine, version: 18 };
    expect(scene.decide().engine).toBeUndefined();
  },
  'follow-upgrade': () => {
    const scene = new Scene();
    const old = { systemIdentifier: '1', timeline: 1, lsn: '0/1' };
    const former = { systemIdentifier: '1', engine: scene.engine, timeline: 1 };
    const upgraded = { number: 1, old, former, newEnd: '0/2' };
    scene.record!.upgraded = { ...upgraded, pending: { n2: 1 } };
    expect(scene.decide().upgraded).toEqual(upgraded);
  },
  'upgrade-finished': () => {
    const scene = new Scene();
    const old = { systemIdentifier: '1', timeline: 1, lsn: '0/1' };
    const former = { systemIdentifier: '1', engine: scene.engine, timeline: 1 };
    const upgraded = { number: 2, old, former, newEnd: '0/2' };
    scene.record!.upgraded = { ...upgraded, unfinished: true };
    for (const [name, upgrade] of [
      ['n1', { number: 2, doing: 'analyze' }],
      ['n1', { number: 1, doing: 'done', done: true }],
      ['n2', { number: 2, doing: 'done', done: true }],
    ] as const)
      expect(scene.report(name, { upgrade }).decide().upgraded?.unfinished).toBe(true);
    scene.report('n1', { upgrade: { number: 2, doing: 'done', done: true } });
    expect(scene.decide().upgraded).toEqual(upgraded);
  },
  writer: () => {
    const scene = new Scene();
    scene.spec.isOnCeph = true;
    const ask = (member: string, term: number, address: string, ...fenced: string[]) =>
      scene.report(member, { writer: { term, address, fenced } }).decide().writers;
    expect(ask('n2', 1, 'a'), 'not the primary').toBeUndefined();
    expect(ask('n1', 0, 'a'), 'of an earlier term').toBeUndefined();
    expect(ask('n1', 1, 'a')).toEqual([{ term: 1, address: 'a' }]);
    expect(ask('n1', 1, 'b'), 'it has not fenced a').toEqual([{ term: 1, address: 'a' }]);
    expect(ask('n1', 1, 'c', 'a')).toEqual([{ term: 1, address: 'c' }]);
  },
  snapshots: () => {
    const scene = new Scene();
    scene.spec.isOnCeph = true;
    scene.report('n2', { overlay: { snapshot: 's', bytes: 0 } }).decide();
    expect(scene.member('n2').snapshot).toBe('s');
    scene.report('n2', down(true)).decide();
    scene.decide(590_000);
    expect(scene.member('n2').snapshot).toBe('s');
    scene.decide(20_000);
    expect(scene.member('n2').snapshot).toBeUndefined();
  },
  'forget-replaced': () => {
    const scene = new Scene();
    const replaced = [{ number: 1, incarnation: 1, since: '' }];
    Object.assign(scene.member('n2'), { incarnation: 2, replaced });
    scene.report('n2', { keptData: [] }).decide();
    expect(scene.member('n2').replaced, 'the data are not set aside yet').toEqual(replaced);
    scene.report('n2', { incarnation: 2, keptData: [{ number: 1, path: '/kept' }] }).decide();
    expect(scene.member('n2').replaced).toEqual(replaced);
    scene.report('n2', { keptData: [] }).decide();
    expect(scene.member('n2').replaced).toBeUndefined();
  },
};

describe('the rules of a group', () => {
  // eslint-disable-next-line vitest/expect-expect -- each of TESTS expects for itself
  it.each(Object.keys(TESTS))('%s', (name) => TESTS[name]!());

  it('restart a crashed primary in place during election_delay', () => {
    const scene = new Scene();
    scene.spec.electionDelayMs = 5_000;
    scene.report('n1', down(false));
    expect(scene.decide()).toMatchObject({ primary: 'n1', term: 1 });
    expect(scene.member('n1').restarts, 'it is restarted in place').toBe(2);
    scene.report('n1', { failures: 1, restarts: 2, state: 'failed' });
    expect(scene.decide(6_000)).toMatchObject({ primary: null, term: 2 });
  });

  it('each have a test', () => {
    expect(Object.keys(TESTS).sort()).toEqual(RULES.map((rule) => rule.name).sort());
  });
});

it('a switchover does not lose failover slots unless it is forced', () => {
  const requested = (request: OperateRequest): Scene => {
    const scene = new Scene();
    const slots = [
      { name: 'copied', lasts: true },
      { name: 'new', lasts: true },
    ];
    scene.ask(request);
    scene.report('n1', { reached: 'checkpoint', logicalSlots: slots });
    scene.report('n3', {
      reached: 'checkpoint',
      logicalSlots: [
        { name: 'copied', lasts: true },
        { name: 'new', lasts: false },
      ],
    });
    scene.decide();
    return scene;
  };
  const patient = requested({ kind: 'switchover', group: 'main', to: 'n3' });
  expect(patient.member('n1').goal.kind).toBe('checkpoint');
  expect(patient.decide(61_000)).toMatchObject({
    operation: null,
    results: [{ ok: false, message: expect.stringContaining('logical slots new yet') }],
  });
  const forced = requested({ ...FORCE, acceptLoss: false });
  expect(forced.member('n1').goal.kind).toBe('stop');
});

describe('a switchover on local storage', () => {
  /** A switchover to n3, at the step in which the old primary is being stopped. */
  function stopping(voters: string[]): Scene {
    const scene = new Scene();
    scene.spec = { ...scene.spec, storage: 'local', commit: 'quorum' };
    scene.record!.voters = voters;
    scene.ask({ kind: 'switchover', group: 'main', to: 'n3' });
    scene.report('n1', { reached: 'checkpoint' }).report('n3', { reached: 'checkpoint' });
    scene.decide();
    return scene;
  }
  const stopped = {
    ...down(true),
    reached: 'stop' as const,
    stoppedAt: { timeline: 1, lsn: '0/200' },
  };

  it('sets up slots and synchronous names on the new primary while the old one stops', () => {
    const scene = stopping(['n1', 'n2', 'n3']);
    expect(scene.member('n1').goal).toEqual({ kind: 'stop' });
    expect(scene.member('n3').goal).toMatchObject({
      kind: 'follow',
      upstream: { member: 'n1' },
      slots: ['pgorbit_n1', 'pgorbit_n2'],
      synchronousNames: 'ANY 1 ("n1@2", "n2@2")',
    });
  });

  it("needs no election if it is known where the old primary's WAL ends", () => {
    const scene = stopping(['n1', 'n2', 'n3']);
    scene.report('n1', stopped);
    const record = scene.decide();
    expect(record.promotion).toMatchObject({
      phase: 'promote',
      candidate: 'n3',
      timeline: 2,
      atLeast: { timeline: 1, lsn: '0/200' },
    });
    expect(record.members['n3']?.goal).toMatchObject({
      kind: 'promote',
      atLeast: { timeline: 1, lsn: '0/200' },
    });
    expect(record.members['n2']?.goal, 'n3 may lack WAL').toMatchObject({
      upstream: { member: 'n1' },
    });
    scene.report('n3', { received: '0/200' });
    expect(scene.decide().members['n2']?.goal).toMatchObject({ upstream: { member: 'n3' } });
    scene.report('n3', {
      failures: 2,
      goalTerm: 2,
      error: { code: 'unsafe', message: 'it lacks some' },
    });
    expect(scene.decide().promotion, 'a candidate without all WAL is not promoted').toMatchObject({
      phase: 'promise',
      atLeast: null,
      planned: false,
    });
  });

  it.each<[string, string[], Partial<MemberReport>]>([
    [
      'the old primary crashed',
      ['n1', 'n2', 'n3'],
      { ...stopped, ...down(false), reached: 'stop', stoppedAt: null },
    ],
    ['the new primary is not a voter', ['n1', 'n2'], stopped],
    ['the old primary stopped in another term', ['n1', 'n2', 'n3'], { ...stopped, goalTerm: 0 }],
  ])('holds an election if %s', (_, voters, report) => {
    const scene = stopping(voters);
    scene.report('n1', report);
    expect(scene.decide().promotion).toMatchObject({ phase: 'promise', atLeast: null });
  });
});

it('a new standby starts with incarnation 2, so that any data supplied by the user are rewound first', () => {
  const scene = new Scene(['n1']);
  scene.spec.members['s1'] = memberSpec('s1', { role: 'standby' });
  expect(scene.decide().members['s1']).toMatchObject({
    incarnation: 2,
    reinitMethod: 'rewind',
    joined: false,
  });
});

describe('an election on local storage', () => {
  /**
   * A group with asynchronous commit whose primary n1 has lost its data. n2 and n3 have promised.
   * n3 has more WAL, but is being removed.
   */
  function withLeaver(): Scene {
    const scene = new Scene();
    Object.assign(scene.spec, { storage: 'local', volume: null, isCommitChosen: true });
    scene.report('n1', down(false));
    scene.decide();
    delete scene.spec.members['n3'];
    for (const [name, lsn] of Object.entries({ n2: '0/100', n3: '0/200' }))
      scene.report(name, { goalTerm: 2, promised: { term: 2, timeline: 1, lsn } });
    scene.record!.members['n3'] = memberRecord('n3', { goal: { kind: 'remove' } });
    return scene.report('n1', { goalTerm: 2, empty: true });
  }

  it('follows the example in docs/architecture/quorum.md', () => {
    const scene = new Quorum().add('n3', 'replica').witness('n3');
    scene.decide();
    scene.quiet('n1').decide(leaseOverMs(scene.spec, scene.record!));
    scene.report('n2', { streamingFrom: null, lsn: '0/150' });
    scene.report('n3', { streamingFrom: null, lsn: '0/100' });
    const begun = { phase: 'promise', timeline: 2 };
    expect(scene.wait(1_000)).toMatchObject({ term: 2, promotion: begun });
    expect(scene.promise('n2', '0/150').wait(1_000).promotion).toMatchObject(begun);
    expect(scene.promise('n3', '0/200').decide().promotion).toMatchObject({
      phase: 'promote',
      candidate: 'n2',
      catchUp: { upstream: { member: 'n3' }, timeline: 1, lsn: '0/200' },
      timeline: 2,
    });
  });

  it.each([
    ['the other members', ['n2', 'n3']],
    ['the old primary', ['n1', 'n2']],
  ])('comes to the same result with copies of the promises, if it needs %s', (_, names) => {
    const scene = new Quorum().lose().witness('n1');
    for (const name of names) scene.promise(name, '0/200');
    scene.quiet(names.includes('n3') ? 'n1' : 'n3').now += 60_000;
    const [original, copied] = [scene.context(), scene.context()];
    const pending = scene.record!.promotion!;
    const promised = promisedMembers(original);
    expect(electAmong(original, pending, promised)).toBe(true);
    // Unlike structuredClone(), JSON separates two references to one object.
    electAmong(copied, pending, JSON.parse(JSON.stringify(promised)) as typeof promised);
    expect(original.record.promotion).toMatchObject({ phase: 'promote', timeline: 2 });
    expect([copied.record, copied.events]).toEqual([original.record, original.events]);
  });

  it('ignores WAL written after a manual promotion when it compares the members', () => {
    const scene = new Quorum().add('n3', 'replica').witness('n3').lose();
    const byHand = (begin: string): PromisedPosition => ({
      timeline: 2,
      lsn: '0/400',
      forks: [{ timeline: 2, begin }],
    });
    scene.report('n2', { promised: { term: 2, ...byHand('0/150') } }).promise('n3', '0/200');
    const late = structuredClone(scene.record);
    expect(scene.decide().promotion, 'n3 has commits that n2 lacks').toMatchObject({
      candidate: 'n3',
      catchUp: null,
      timeline: 3,
      strays: ['n2'],
    });
    scene.record = late;
    scene.report('n2', { promised: { term: 2, ...byHand('0/250') } });
    expect(scene.decide().promotion, 'n2 has commits that n3 lacks').toMatchObject({
      candidate: 'n3',
      catchUp: { upstream: { member: 'n2' }, timeline: 2, lsn: '0/400' },
    });
  });

  it.each(['n1', 'n2'])('skips a timeline number if a standby streams from %s', (source) => {
    const scene = new Quorum();
    scene.spec.members['s1'] = memberSpec('s1', { role: 'standby', source });
    scene.decide();
    expect(scene.member('s1').goal).toMatchObject({ upstream: { member: source } });
    expect(scene.lose().record?.promotion?.timeline).toBe(3);
  });

  describe('in which the old primary has accepted writes on a timeline that the record lacks', () => {
    const forks = [{ timeline: 2, begin: '0/200' }];
    /** n3 is being reinitialized, so the election needs n1. */
    function astray(): Quorum {
      const scene = new Quorum().lose();
      scene.record!.members['n3'] = { ...scene.member('n3'), joined: false };
      return scene.report('n1', {
        inRecovery: false,
        promised: { term: 2, timeline: 2, lsn: '0/400', forks, astray: true },
      });
    }

    it('elects another member that has the WAL up to the fork', () => {
      const record = astray().promise('n2', '0/200').promise('n3', '0/0').wait(2_000);
      expect(record.promotion).toMatchObject({ phase: 'promote', candidate: 'n2', timeline: 3 });
      expect(record.promotion?.acceptAstray).toBeUndefined();
    });

    it('elects the old primary if no other member has the WAL up to the fork', () => {
      const { members } = astray().promise('n2', '0/150').promise('n3', '0/0').wait(2_000);
      expect(members['n1']?.goal).toMatchObject({
        kind: 'promote',
        acceptAstray: true,
        timeline: 3,
      });
    });

    it('waits while another voter may have commits from after the fork', () => {
      const scene = astray().promise('n2', '0/200');
      expect(scene.wait(2_000).promotion?.phase).toBe('promise');
      scene.report('n3', { ready: false, promised: { term: 2, timeline: 2, lsn: '0/300' } });
      expect(scene.wait(2_000).promotion?.phase).toBe('promise');
      expect(scene.report('n3', { ready: true }).decide().promotion).toMatchObject({
        candidate: 'n2',
        catchUp: { upstream: { member: 'n3' }, timeline: 2, lsn: '0/300' },
      });
    });

    it('waits if the old primary wrote on a recorded timeline instead', () => {
      const scene = astray().promise('n2', '0/200').promise('n3', '0/0');
      scene.record!.timelines = forks;
      expect(scene.wait(2_000).promotion?.phase).toBe('promise');
    });
  });

  it('never chooses a member whose data are being deleted', () => {
    const scene = withLeaver();
    scene.report('n3', down(false));
    expect(scene.decide().promotion).toMatchObject({
      phase: 'promote',
      candidate: 'n2',
      catchUp: null,
    });
    expect(scene.member('n3').goal).toEqual({ kind: 'remove' });
  });

  it('chooses a member that is to be removed if the others cannot stream its WAL', () => {
    const scene = withLeaver();
    scene.record!.members['n3'] = memberRecord('n3');
    scene.record!.timelines = [{ timeline: 2, begin: '0/80' }];
    scene.report('n3', { promised: { term: 2, timeline: 2, lsn: '0/200' } });
    expect(
      scene.decide().promotion,
      'n2 has WAL of timeline 1 from after the fork of timeline 2',
    ).toMatchObject({ phase: 'promote', candidate: 'n3', catchUp: null });
    const fits = withLeaver();
    fits.record!.members['n3'] = memberRecord('n3');
    fits.record!.timelines = [{ timeline: 2, begin: '0/180' }];
    fits.report('n3', { promised: { term: 2, timeline: 2, lsn: '0/200' } });
    expect(fits.decide().promotion).toMatchObject({
      candidate: 'n2',
      catchUp: { upstream: { member: 'n3' } },
    });
  });

  it('chooses a member that is to be removed even if a logger has the same WAL', () => {
    const scene = withLeaver();
    const { n1, n2 } = scene.record!.members;
    scene.spec.members['l1'] = memberSpec('l1', { role: 'logger' });
    scene.record!.members = {
      n1: n1!,
      n2: n2!,
      l1: memberRecord('l1', { role: 'logger', port: 6000 }),
      n3: memberRecord('n3'),
    };
    scene.report('n2', { streamingFrom: null });
    for (const name of ['l1', 'n3'])
      scene.report(name, { goalTerm: 2, promised: { term: 2, timeline: 2, lsn: '0/200' } });
    scene.report('n3', { pid: null, ready: false });
    // History: n3 was promoted, accepted writes, and crashed before reporting its promotion. The
    // next candidate, n2, failed because it could not stream that WAL.
    Object.assign(scene.record!.promotion!, {
      attempts: 2,
      predecessors: ['n3', 'n2'].map((member) => ({ member, host: 'h1' })),
    });
    for (const waited of [0, 2_000, 2_000]) scene.decide(waited);
    expect(scene.decide(10_000).promotion).toMatchObject({
      phase: 'promote',
      candidate: 'n3',
      catchUp: null,
    });
  });

  it('does not wait for a predecessor that has promised but has no data', () => {
    const scene = withLeaver();
    scene.report('n1', { incarnation: 0, term: 0, promised: { term: 2, timeline: 0, lsn: '0/0' } });
    expect(scene.decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n2' });
  });
});

describe('goals', () => {
  it('keep a member that a promotion needs, even if the manifest no longer names it', () => {
    const scene = new Scene();
    delete scene.spec.members['n1'];
    expect(scene.decide().members['n1']?.goal.kind).toBe('primary');
    scene.report('n1', down(false));
    expect(scene.decide()).toMatchObject({
      promotion,
      members: { n1: { goal: { kind: 'stop' } } },
    });
    scene.report('n2', { inRecovery: false, term: 2 });
    expect(scene.decide().members['n1']?.goal).toEqual({ kind: 'remove' });
  });

  it('reinitialize a member that is added again before its removal was finished', () => {
    const scene = new Scene();
    const n3 = scene.spec.members['n3']!;
    delete scene.spec.members['n3'];
    scene.decide();
    scene.spec.members['n3'] = n3;
    expect(scene.decide().members['n3']).toMatchObject({
      incarnation: 2,
      joined: false,
      goal: { kind: 'follow' },
    });
    scene.report('n1', down(false)).report('n2', down(true));
    expect(
      scene.decide().promotion,
      'its last report is about data that may be deleted',
    ).toBeNull();
  });

  it('keep the first member until it is known whether it has created the database system', () => {
    const scene = new Scene(['n1', 'n2']);
    scene.record = null;
    scene.reports = {};
    scene.decide();
    scene.spec.members = { n2: memberSpec('n2', { role: 'primary' }) };
    expect(scene.decide().members['n1']?.goal).toEqual({ kind: 'create' });
  });
});

describe('a request', () => {
  it('is refused during another operation, but cancels a background reclone', () => {
    const scene = new Scene();
    scene.ask({ kind: 'restart', group: 'main', members: null });
    expect(() => scene.ask({ kind: 'switchover', group: 'main', to: null })).toThrow(
      /a restart is in progress/,
    );
    const patient = new Scene();
    patient.record!.operation = {
      id: 'old',
      kind: 'reclone',
      left: [],
      current: 'n2',
      step: 'drain',
      drainMs: 1,
      cut: false,
    };
    patient.ask({ kind: 'switchover', group: 'main', to: null });
    expect(patient.record).toMatchObject({
      operation: { kind: 'switchover', to: 'n2' },
      results: [{ id: 'old', ok: false }],
    });
  });

  it('to promote becomes a switchover if the primary is running, and needs force otherwise', () => {
    const scene = new Scene();
    scene.ask({ kind: 'promote', group: 'main', member: 'n2', force: false });
    expect(scene.record?.operation).toMatchObject({ kind: 'switchover', from: 'n1', to: 'n2' });
    const dead = withoutPrimary();
    expect(() => dead.ask({ kind: 'promote', group: 'main', member: 'n2', force: false })).toThrow(
      /fences the data of n1/,
    );
    expect(() => dead.ask({ kind: 'promote', group: 'main', member: 'n9', force: true })).toThrow(
      /no member n9/,
    );
    const anyway = { kind: 'promote', group: 'main', member: 'n2', acceptLoss: true } as const;
    expect(() => dead.ask({ ...anyway, force: false })).toThrow(/may lose committed transactions/);
    delete dead.reports['n2'];
    expect(() => dead.ask({ ...anyway, force: true })).toThrow(/whose agent answers/);
    const local = new Quorum();
    delete local.reports['n1'];
    expect(() => local.ask({ ...anyway, force: true })).toThrow(/local storage/);
  });
});

it('begins an election while processes of the crashed primary remain, and completes it after they exit', () => {
  const dying = { ...down(false), pid: 100 };
  const scene = new Quorum().report('n1', dying);
  expect(scene.decide().promotion?.phase).toBe('promise');
  scene.promise('n2', '0/200').promise('n3', '0/200').report('n1', { goalTerm: 2 });
  expect(scene.decide().promotion?.phase).toBe('promise');
  expect(scene.report('n1', { pid: null }).decide().promotion?.phase).toBe('promote');

  const manual = new Quorum().report('n1', dying);
  manual.spec.failover = 'manual';
  expect(manual.decide().members['n1']?.restarts, 'no restart yet').toBe(1);
  expect(new Scene().report('n1', dying).decide().promotion, 'on a shared volume').toBeNull();
});

it('ignores a delayed report about the removal of a former member of the same name', () => {
  const scene = new Scene();
  const removed = { ...down(true), state: 'removed', removal: 1 } as const;
  delete scene.spec.members['n3'];
  scene.decide();
  expect(scene.report('n3', removed).decide().members['n3']).toBeUndefined();
  scene.record!.members['n3'] = memberRecord('n3');
  scene.decide();
  expect(scene.report('n3', removed).decide().members['n3']?.goal).toEqual({ kind: 'remove' });
  expect(scene.report('n3', { removal: 2 }).decide().members['n3']).toBeUndefined();
});

it('a promotion with --accept-loss records the first term of the old and the new candidate', () => {
  const scene = new Scene().report('n1', down(false));
  expect(scene.decide()).toMatchObject({ term: 2, promotion: { candidate: 'n2' } });
  scene.ask({ kind: 'promote', group: 'main', member: 'n3', force: true, acceptLoss: true });
  expect(scene.decide().members['n3']?.goal).toMatchObject({ firstTried: { n2: 2, n3: 3 } });
});

it('a promotion with --accept-loss checks a diverged member for a promotion by hand', () => {
  const scene = new Scene().report('n1', down(false));
  Object.assign(scene.member('n3'), { joined: false, reinitMethod: 'rewind' });
  scene.decide();
  scene.ask({ kind: 'promote', group: 'main', member: 'n2', force: true, acceptLoss: true });
  expect(scene.decide().promotion?.firstTried).toEqual({ n2: 2, n3: 3 });
});

it('does not reuse the timeline number of a diverged member on a shared volume', () => {
  const scene = new Scene().report('n1', down(false));
  scene.record!.strayTimeline = 2;
  expect(scene.decide().promotion?.timeline).toBe(3);
});

it('skips the timeline of a candidate that somebody has promoted by hand', () => {
  const scene = new Scene().report('n1', down(false));
  scene.decide();
  scene.report('n2', { ...down(true), state: 'failed', goalTerm: 2, inRecovery: false });
  expect(scene.decide().promotion).toMatchObject({ candidate: 'n3', timeline: 3 });
});

it('a primary has not gone back because a follower still reported the end of the former timeline', () => {
  const scene = new Quorum().followed('', '0/B00');
  scene.decide();
  scene.flush = '0/200';
  scene.report('n1', { lsn: '0/210' }).decide();
  expect(scene.events).not.toContain('wal-lost');
  expect(scene.member('n2').incarnation).toBe(1);
});
