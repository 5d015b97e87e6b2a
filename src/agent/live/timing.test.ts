import { describe, expect, it } from 'vitest';
import { down, Scene } from '../../decide/group/testing/build.ts';
import type { ChangeInProgress, ChangeOfPrimary } from '../../model/live.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { CHANGES_KEPT, NO_CHANGES, withChange } from './ledger.ts';
import { advance, inProgress, NO_TIMING } from './timing.ts';

/** A group under the real rules, as one agent watches it. */
class Watched extends Scene {
  timing = NO_TIMING;
  leads: number | null = 1;
  lostAt: number | null = null;

  constructor(kind: 'shared' | 'quorum' | 'async' = 'shared') {
    super();
    if (kind !== 'shared')
      Object.assign(this.spec, {
        storage: 'local',
        volume: null,
        commit: kind,
        isCommitChosen: true,
      });
    if (kind === 'quorum') this.record!.voters = ['n1', 'n2', 'n3'];
    this.witness('n2', 'n3').step(0);
  }

  look(): this {
    this.timing = advance(this.timing, {
      spec: this.spec,
      record: this.record!,
      seen: this.leads === null ? {} : this.input().seen,
      now: this.now,
      date: this.now,
      leads: this.leads,
      lostAt: () => this.lostAt,
    });
    return this;
  }

  /** After `ms`, these reports arrive. The decider takes 10 ms to store what follows from them. */
  step(ms: number, reports: Record<string, Partial<MemberReport>> = {}): this {
    this.now += ms;
    for (const [name, patch] of Object.entries(reports)) this.report(name, patch);
    this.look().decide(10);
    return this.look();
  }

  /** n2 accepts writes. */
  promoted(ms: number): this {
    const { term } = this.record!;
    const primary = {
      inRecovery: false,
      streamingFrom: null,
      state: 'running',
      step: null,
    } as const;
    return this.step(ms, { n2: { ...primary, term, goalTerm: term, timeline: 2, history: [] } });
  }

  get running(): ChangeInProgress | null {
    return inProgress(this.timing, this.now);
  }

  /** Each phase of the last change, with `!` if writes waited for it. */
  get phases(): string[] {
    return this.timing.last!.phases.map(
      ({ name, ms, holdsWrites }) => `${name}${holdsWrites ? '!' : ''} ${ms}`,
    );
  }
}

const LOST = { streamingFrom: null, heardMs: null };
const CRASH = { n1: down(false), n2: LOST, n3: LOST };
const FOLLOWS = {
  streamingFrom: '127.0.0.1:5433',
  goalTerm: 2,
  timeline: 2,
  state: 'streaming',
} as const;
const PROMISED = { goalTerm: 2, promised: { term: 2, timeline: 1, lsn: '0/100' } };

describe('a failover', () => {
  it('on a shared volume has its phases until the old primary is back', () => {
    const scene = new Watched().step(500, CRASH).step(70, { n2: { step: 'fencing n1' } });
    expect(scene.running).toMatchObject({
      cause: 'down',
      to: 'n2',
      phase: { name: 'fence', ms: 80 },
      waitingMs: 90,
    });
    scene
      .step(20, { n2: { step: 'replaying' } })
      .step(190, { n2: { step: 'promoting' } })
      .promoted(280);
    expect(scene.running).toBeNull();
    expect(scene.timing.last).toMatchObject({
      kind: 'failover',
      from: 'n1',
      to: 'n2',
      term: 2,
      waitedMs: 610,
      keepsCommits: true,
    });
    scene.step(50, { n3: FOLLOWS }).step(40, { n1: { goalTerm: 2, state: 'attaching' } });
    scene.step(990, { n1: { incarnation: 2, state: 'starting' } });
    scene.step(290, { n1: { ...FOLLOWS, pid: 7, ready: true, inRecovery: true } });
    expect(scene.phases).toEqual([
      'detect! 10',
      'fence! 100',
      'replay! 200',
      'promote! 300',
      'follow 50',
      'rebuild 1000',
      'rejoin 300',
    ]);
    expect(scene.timing.run).toBeNull();
  });

  it('in a quorum group lasts until a voter follows the new primary', () => {
    const scene = new Watched('quorum').step(500, CRASH);
    scene.step(90, { n1: { goalTerm: 2 }, n2: PROMISED, n3: PROMISED });
    scene.step(40, { n2: { step: 'promoting' } }).promoted(100);
    expect(scene.running?.phase.name).toBe('acknowledge');
    expect(scene.timing.last?.waitedMs).toBeNull();
    scene.step(60, { n3: FOLLOWS });
    expect(scene.phases).toEqual([
      'detect! 10',
      'elect! 100',
      'replay! 40',
      'promote! 120',
      'acknowledge! 60',
    ]);
    expect(scene.timing.last).toMatchObject({ waitedMs: 330, keepsCommits: true });
  });

  it('with asynchronous commits does not claim that all are kept', () => {
    const scene = new Watched('async').step(0).quiet('n1');
    scene.step(100, { n2: LOST, n3: LOST }).step(5000);
    scene.step(90, { n2: PROMISED, n3: PROMISED }).promoted(100);
    expect(scene.timing.last).toMatchObject({ cause: 'silent', keepsCommits: false });
  });

  it('with asynchronous commits keeps all if the crashed primary is heard', () => {
    const scene = new Watched('async').step(500, CRASH);
    scene.step(90, { n1: PROMISED, n2: PROMISED, n3: PROMISED }).promoted(100);
    expect(scene.timing.last).toMatchObject({ waitedMs: 220, keepsCommits: true });
  });

  it('of a silent host counts from its last report', () => {
    const scene = new Watched().step(0).quiet('n1');
    scene.step(100, { n2: LOST, n3: LOST }).step(5000).promoted(200);
    expect(scene.timing.last).toMatchObject({ cause: 'silent', waitedMs: 5330 });
  });

  it('does not count the hour in which only the agent was silent', () => {
    const scene = new Watched().quiet('n1').step(3_600_000);
    scene.step(100, { n2: LOST, n3: LOST }).promoted(200);
    expect(scene.timing.last).toMatchObject({ cause: 'silent', waitedMs: 1420 });
  });

  it.each([
    [2500, 2720],
    [null, null],
  ])('of the former leader counts from its last message, %s ms ago', (ago, waitedMs) => {
    const scene = new Watched();
    scene.leads = null;
    scene.look();
    delete scene.reports['n1'];
    scene.leads = 2;
    scene.lostAt = ago === null ? null : scene.now - ago;
    scene.step(0, { n2: LOST, n3: LOST }).promoted(200);
    expect(scene.timing.last).toMatchObject({ cause: 'silent', waitedMs });
  });

  describe('of a primary that stopped while no agent could watch it has no wait', () => {
    const UNSEEN = { cause: 'unknown', waitedMs: null };

    it('for a new leader, whatever the replicas still say', () => {
      const scene = new Watched();
      const { n1 } = scene.reports;
      delete scene.reports['n1'];
      scene.leads = 2;
      scene.now += 25_000;
      scene.look();
      scene.reports['n1'] = n1!;
      expect(scene.step(300, CRASH).promoted(200).timing.last).toMatchObject(UNSEEN);
    });

    it('for a leader that was frozen, and first gets an old report', () => {
      const scene = new Watched().step(25_000).step(300, CRASH);
      expect(scene.promoted(200).timing.last).toMatchObject(UNSEEN);
    });
  });

  it('of a primary that hangs counts from the beginning of the hang', () => {
    const scene = new Watched().step(0, { n1: { stall: { cause: 'postmaster', forMs: 15_000 } } });
    expect(scene.promoted(200).timing.last).toMatchObject({ cause: 'hang', waitedMs: 15_220 });
  });

  it('does not blame the network for a primary that refuses every login', () => {
    const problem = { code: 'clients-refused', message: '', hint: '', since: '' } as const;
    const scene = new Watched().step(0, {
      n1: { problems: [{ ...problem, level: 'warning', stops: 'logins' }] },
    });
    for (let second = 0; second < 16; second += 1) scene.step(1_000);
    expect(scene.promoted(200).timing.last).toMatchObject({ kind: 'failover', cause: 'unknown' });
  });

  it('has no figures if the leader changes in the middle, but is still known', () => {
    const scene = new Watched();
    scene.leads = null;
    scene.step(500, CRASH).leads = 2;
    scene.step(100, { n2: { step: 'replaying' } });
    expect(scene.running).toMatchObject({ phase: { name: 'replay', ms: null }, waitingMs: null });
    expect(scene.promoted(100).timing.last).toMatchObject({
      kind: 'failover',
      cause: 'unknown',
      to: 'n2',
      waitedMs: null,
      phases: [],
    });
  });

  it('is one change, with a bounded number of phases, however many attempts it takes', () => {
    const scene = new Watched().step(500, CRASH);
    for (let attempt = 0; attempt < 50; attempt += 1) {
      scene.record = { ...scene.record!, term: scene.record!.term + 1 };
      scene.step(90, { n2: { step: 'fencing n1' } }).step(90, { n2: { step: 'replaying' } });
    }
    expect(scene.promoted(100).timing.last).toMatchObject({ term: 52, waitedMs: 10_120 });
    expect(scene.phases.length).toBeLessThan(13);
  });
});

describe('a switchover', () => {
  function stopping(): Watched {
    const scene = new Watched();
    scene.ask({ kind: 'switchover', group: 'main', to: 'n2' });
    return scene.look().step(990, { n1: { reached: 'checkpoint' }, n2: { reached: 'checkpoint' } });
  }

  it('holds writes up from the stop of the primary', () => {
    const scene = stopping()
      .step(190, { n1: { ...down(true), reached: 'stop' }, n3: LOST })
      .promoted(90);
    expect(scene.phases).toEqual(['checkpoint 1000', 'stop! 200', 'fence! 100']);
    expect(scene.timing.last).toMatchObject({
      kind: 'switchover',
      cause: 'request',
      operation: 'op',
      waitedMs: 300,
    });
  });

  it('that is called off is no change', () => {
    const scene = stopping().step(100, { n1: { ...down(true), reached: 'stop' }, n2: down(false) });
    expect(scene.timing).toMatchObject({ run: null, last: null });
  });

  it('that a crash interrupts becomes a failover', () => {
    const scene = new Watched();
    scene.ask({ kind: 'switchover', group: 'main', to: 'n3' });
    scene.look().step(100, CRASH).promoted(100);
    expect(scene.timing.last).toMatchObject({
      kind: 'failover',
      cause: 'down',
      to: 'n2',
      operation: null,
      waitedMs: 120,
    });
  });
});

describe('no change of primary', () => {
  it('is a restart in place, although it begins a term', () => {
    const scene = new Watched('quorum').step(500, { ...CRASH, n1: down(true) });
    expect(scene.record?.promotion?.restart).toBe(true);
    expect(scene.running).toBeNull();
    scene.step(100, { n1: PROMISED, n2: PROMISED, n3: PROMISED });
    expect(scene.record).toMatchObject({ primary: 'n1', term: 2 });
    expect(scene.timing).toMatchObject({ run: null, last: null });
  });

  const { promotion } = new Watched().step(0, CRASH).record!;
  it.each<[string, Partial<GroupRecord>[]]>([
    ['a restore', [{ term: 2, primary: null }, { primary: 'n2' }]],
    [
      'a restore that ends a failover',
      [{ term: 2, primary: null, promotion }, { term: 3, promotion: null }, { primary: 'n2' }],
    ],
    [
      'a new leader of a standby site',
      [
        { term: 2, standbySite: true },
        { term: 3, primary: 'n2' },
      ],
    ],
    [
      'a site that takes over',
      [
        { term: 2, primary: null, promotion: { ...promotion!, primary: null } },
        { primary: 'n2', promotion: null },
      ],
    ],
  ])('is %s', (_what, records) => {
    const scene = new Watched();
    for (const patch of records) {
      scene.record = { ...scene.record!, ...patch };
      scene.look();
    }
    expect(scene.timing).toMatchObject({ run: null, last: null });
  });
});

describe("a group's document", () => {
  const timed = new Watched().step(500, CRASH).promoted(100).timing.last!;
  const untimed: ChangeOfPrimary = { ...timed, phases: [], waitedMs: null };

  it('counts a change once, whichever agents add it, and keeps its figures', () => {
    const known = [untimed, timed, untimed, timed].reduce(withChange, NO_CHANGES);
    expect(known).toEqual({ counts: { failover: 1, switchover: 0 }, latest: [timed] });
    expect(withChange(known, timed)).toBe(known);
  });

  it('keeps counting when it drops old changes, and does not take them back', () => {
    const many = Array.from({ length: 50 }, (_, index) => ({ ...timed, term: index + 2 }));
    const known = [...many, ...many].reduce(withChange, NO_CHANGES);
    expect(known.counts.failover).toBe(50);
    expect(known.latest).toEqual(many.slice(-CHANGES_KEPT));
  });
});
