import { describe, expect, it } from 'vitest';
import type { Goal } from '../../model/record.ts';
import { dataProven, nextStep, type Facts, type Step } from './next-step.ts';
import { GOAL, postgresFacts } from '../testing/build.ts';

const TERM = 5;
const GOALS: Goal[] = [
  { kind: 'drain', patient: false },
  ...Object.values({
    ...GOAL,
    primary: { ...GOAL.primary, slots: ['pgorbit_n2'] },
    promote: { ...GOAL.promote, predecessors: [{ member: 'n2', host: 'h1' }] },
  }),
];
const goalOf = (kind: Goal['kind']): Goal => GOALS.find((goal) => goal.kind === kind)!;
const member = { name: 'n1', incarnation: 2, restarts: 3, reinitMethod: 'copy' as const };

const next = (kind: Goal['kind'], patch: Partial<Facts> = {}): Step =>
  nextStep({ goal: goalOf(kind), member, term: TERM, facts: postgresFacts(patch) });
const standby = { incarnation: 2, term: TERM, standbySignal: true, cleanStop: null };

describe('with `verify`, a stopped server', () => {
  const stopped = { process: 'none' as const, inRecovery: null, startedFor: 0 };
  const step = (goal: Goal, patch: Partial<Facts>): Step =>
    nextStep({ goal, member, term: TERM, facts: postgresFacts({ ...stopped, ...patch }) });

  it('starts as the primary only on verified data, even if a restart is due', () => {
    const goal: Goal = { ...GOAL.primary, verify: true };
    expect(step(goal, {})).toEqual({ do: 'nothing', reached: false });
    expect(step(goal, { verified: true })).toEqual({ do: 'start', as: 'primary' });
  });

  it('continues a promotion only as a standby with verified data', () => {
    const goal: Goal = { ...GOAL.promote, verify: true };
    expect(step(goal, { data: standby, verified: true })).toEqual({ do: 'start', as: 'standby' });
    for (const patch of [{ data: standby }, { verified: true }])
      expect(step(goal, patch)).toMatchObject({ error: { code: 'unsafe' } });
  });
});

/** The facts after a step has succeeded. */
function after(before: Facts, step: Step): Facts {
  const running = { process: 'ready' as const, startedFor: member.restarts };
  const stopped = { process: 'none' as const, inRecovery: null, sessions: null };
  const made = (term: number, standbySignal: boolean): Facts['data'] => ({
    incarnation: member.incarnation,
    term,
    standbySignal,
    cleanStop: null,
  });
  switch (step.do) {
    case 'nothing':
      return before;
    case 'initdb':
      return { ...before, data: made(0, false), debris: false, fencedTerm: null, accounts: false };
    case 'set-up-accounts':
      return { ...before, accounts: true };
    case 'attach':
      return { ...before, data: made(TERM, true), debris: false, fencedTerm: null, slots: true };
    case 'take-image':
      return { ...before, ...stopped, data: made(TERM, true), imageTerm: TERM };
    case 'switch-data':
      return { ...before, data: made(TERM, false), debris: false, verified: true };
    case 'rewind':
      return { ...before, data: made(TERM, true) };
    case 'promise':
      return { ...before, promisedTerm: TERM, promised: { term: TERM, timeline: 1, lsn: '0/1' } };
    case 'set-aside':
      return {
        ...before,
        data: null,
        debris: false,
        aside: before.data !== null,
        fencedTerm: null,
      };
    case 'start': {
      const signal = step.as === 'standby';
      return {
        ...before,
        ...running,
        data: { ...before.data!, standbySignal: signal },
        inRecovery: signal,
        configured: true,
        sessions: 0,
      };
    }
    case 'stop':
      return { ...before, ...stopped, astray: step.astray ?? before.astray };
    case 'configure':
      return { ...before, configured: true };
    case 'sync-slots':
      return { ...before, slots: true };
    case 'mark-term':
      return { ...before, data: { ...before.data!, term: TERM } };
    case 'checkpoint':
      return { ...before, checkpointed: true };
    case 'take-over':
      return {
        ...before,
        data: { ...before.data!, term: TERM, standbySignal: false },
        inRecovery: false,
      };
    case 'remove':
      return { ...before, data: null, debris: false, aside: false, fencedTerm: null };
  }
}

/** Every possible combination of facts. */
function* everything(): Generator<Facts> {
  const datas: Facts['data'][] = [null];
  for (const incarnation of [1, 2])
    for (const term of [TERM - 1, TERM])
      for (const standbySignal of [true, false])
        datas.push({ incarnation, term, standbySignal, cleanStop: null });
  const flags = [true, false];
  for (const data of datas)
    for (const debris of data === null ? flags : [false])
      for (const aside of flags)
        for (const fencedTerm of [null, TERM - 1, TERM])
          for (const process of data === null
            ? (['none'] as const)
            : (['none', 'starting', 'ready', 'stopping'] as const)) {
            // Only a server that answers reports its recovery state and its configuration.
            const answers = process === 'ready';
            for (const startedFor of [2, 3])
              for (const configured of answers ? flags : [false])
                for (const accounts of flags)
                  for (const slots of answers ? flags : [false])
                    for (const sessions of answers ? [0, 2] : [null])
                      for (const leased of flags)
                        yield postgresFacts({
                          data,
                          debris,
                          aside,
                          fencedTerm,
                          process,
                          inRecovery: answers ? data!.standbySignal : null,
                          startedFor,
                          configured,
                          accounts,
                          slots,
                          sessions,
                          leased,
                        });
          }
}

/** For each goal: whether refusing it with this error is legitimate, given these facts. */
const REFUSALS: Partial<Record<Goal['kind'], (facts: Facts, error: string) => boolean>> = {
  // A new database system is never created from a standby's data.
  create: ({ data }, error) => error === 'unsafe' && data?.standbySignal === true,
  // A primary refuses data that are missing, belong to a standby, or are fenced.
  primary: ({ data, fencedTerm }, error) =>
    (error === 'fenced' && fencedTerm === TERM) ||
    (error === 'unsafe' &&
      (data === null || data.incarnation !== 2 || (data.standbySignal && data.term !== TERM))),
  // A promotion is refused if the data are missing, outdated or fenced.
  promote: ({ data, fencedTerm }, error) =>
    (error === 'fenced' && fencedTerm === TERM) ||
    (error === 'unsafe' && (data === null || data.incarnation !== 2)),
};

/** Whether a goal may wait for an external event or for the decider's next orders. */
function mayWait(
  { kind }: Goal,
  { process, sessions, startedFor, leased, astray }: Facts,
): boolean {
  if (process === 'starting' || astray) return true;
  if (kind === 'primary') return process === 'none' && (startedFor === member.restarts || !leased);
  if (kind === 'promote') return process === 'none' && !leased;
  if (kind === 'checkpoint') return process !== 'ready';
  return kind === 'drain' && (process === 'stopping' || sessions !== 0);
}

/** Takes steps until none is left. Returns the final state and the steps taken. */
function settle(
  goal: Goal,
  start: Facts,
): { now: Facts; last: Extract<Step, { do: 'nothing' }> | null; path: string[] } {
  let now = start;
  const path: string[] = [];
  while (path.length < 9) {
    const step = nextStep({ goal, member, term: TERM, facts: now });
    if (step.do === 'nothing') return { now, last: step, path };
    path.push(step.do);
    now = after(now, step);
  }
  return { now, last: null, path };
}

function wellFormed(goal: Goal, start: Facts): boolean {
  const { now, last } = settle(goal, start);
  if (last === null) return false;
  if (last.reached) return true;
  return last.error === undefined
    ? mayWait(goal, now)
    : REFUSALS[goal.kind]?.(now, last.error.code) === true;
}

/** Whether the step is safe with these facts. */
function allowed(goal: Goal, { data, process, fencedTerm }: Facts, step: Step): boolean {
  const accepts = goal.kind === 'primary' || goal.kind === 'promote';
  if (accepts && fencedTerm === TERM) return step.do === 'nothing' || step.do === 'stop';
  switch (step.do) {
    case 'remove':
      return goal.kind === 'remove' && process === 'none';
    case 'set-aside':
      return (
        goal.kind === 'follow' &&
        process === 'none' &&
        (data === null || data.incarnation < member.incarnation)
      );
    case 'initdb':
      return goal.kind === 'create' && process === 'none' && data === null;
    case 'attach':
      return goal.kind === 'follow' && process === 'none' && data === null;
    case 'start':
      return process === 'none' && data !== null && goal.kind !== 'promise';
    default:
      return true;
  }
}

describe('from any state of a member', () => {
  it.each(GOALS)(
    'the goal $kind is reached, refused for a known reason, or waits for an expected event',
    (goal) => {
      const all = [...everything()];
      expect(all.length).toBeGreaterThan(500);
      expect(
        all
          .filter((start) => !wellFormed(goal, start))
          .map((start) => ({ start, ...settle(goal, start) })),
      ).toEqual([]);
    },
  );

  it.each(GOALS)('no step towards the goal $kind is unsafe', (goal) => {
    const steps = [...everything()].map((start) => ({
      start,
      step: nextStep({ goal, member, term: TERM, facts: start }),
    }));
    expect(steps.filter(({ start, step }) => !allowed(goal, start, step))).toEqual([]);
  });
});

const WAIT: Step = { do: 'nothing', reached: false };
const REACHED: Step = { do: 'nothing', reached: true };
const STOP: Step = { do: 'stop', mode: 'fast' };
const STOP_NOW: Step = { do: 'stop', mode: 'immediate' };
const START: Step = { do: 'start', as: 'primary' };
const DOWN = { process: 'none', inRecovery: null } as const;
const RECOVERING = { data: standby, inRecovery: true };
const EXPIRED = { leased: false };

describe('the next step', () => {
  it('leaves a suspended server alone, and starts no primary without a lease', () => {
    for (const goal of GOALS) expect(next(goal.kind, { suspended: true })).toEqual(WAIT);
    expect(next('primary', { ...EXPIRED, process: 'none', startedFor: 2 })).toEqual(WAIT);
    expect(
      next('primary', { leased: false, current: false }),
      'found by an agent that has just begun',
    ).toEqual(WAIT);
    expect(
      next('primary', { leased: false, process: 'none', startedFor: 2 }),
      'nothing is started on trust',
    ).toEqual(WAIT);
  });

  it('ignores orders from a term before the promised one', () => {
    for (const goal of GOALS) expect(next(goal.kind, { promisedTerm: TERM + 1 })).toEqual(WAIT);
  });

  it('waits until the agent has the latest orders', () => {
    for (const goal of GOALS) expect(next(goal.kind, { current: false })).toEqual(WAIT);
  });

  it('promises once per term, and never while the server is starting or may accept writes', () => {
    expect(next('promise', RECOVERING)).toEqual({ do: 'promise' });
    expect(next('promise')).toEqual(STOP_NOW);
    expect(
      next('promise', { ...RECOVERING, promotionAsked: true }),
      'a promotion can not be taken back',
    ).toEqual(STOP_NOW);
    expect(next('follow', { ...RECOVERING, promotionAsked: true })).toEqual(STOP_NOW);
    expect(next('promise', { data: standby, process: 'starting', inRecovery: null })).toEqual(WAIT);
    expect(next('promise', { ...DOWN, promisedTerm: TERM })).toEqual({
      do: 'promise',
    });
    expect(
      next('promise', {
        ...DOWN,
        promisedTerm: TERM,
        promised: { term: TERM, timeline: 1, lsn: '0/1' },
      }),
    ).toEqual(REACHED);
  });

  it('rewinds outdated data if requested and possible, and copies them again otherwise', () => {
    const old = { data: { ...standby, incarnation: 1 }, ...DOWN };
    const renewed = (reinitMethod: 'rewind' | 'copy', patch: Partial<Facts> = {}): Step =>
      nextStep({
        goal: goalOf('follow'),
        member: { ...member, reinitMethod },
        term: TERM,
        facts: postgresFacts({ ...old, ...patch }),
      });
    expect(renewed('rewind')).toEqual({ do: 'rewind' });
    expect(renewed('rewind', { process: 'ready' })).toEqual(STOP);
    expect(renewed('rewind', { rewindFailed: true })).toEqual({ do: 'set-aside' });
    expect(renewed('rewind', { data: null, debris: true })).toEqual({ do: 'set-aside' });
    expect(renewed('copy')).toEqual({ do: 'set-aside' });
  });

  it.each([
    [1, 'set-aside'],
    [0, 'rewind'],
  ])('never rewinds data that are kept as `wal-lost` up to incarnation %i', (incarnation, step) => {
    const kept = { number: 1, incarnation, loss: 'possible', message: '' } as const;
    expect(
      nextStep({
        goal: goalOf('follow'),
        member: { ...member, reinitMethod: 'rewind', kept },
        term: TERM,
        facts: postgresFacts({ data: { ...standby, incarnation: 1 }, ...DOWN }),
      }),
    ).toEqual({ do: step });
  });

  it('restarts the primary as a primary if a user has added standby.signal', () => {
    const stopped = { data: standby, ...DOWN, startedFor: 2 };
    expect(next('primary', stopped)).toEqual(START);
    expect(next('primary', RECOVERING)).toEqual(STOP);
    const earlier = { ...stopped, data: { ...standby, term: TERM - 1 } };
    expect(next('primary', earlier)).toMatchObject({ error: { code: 'unsafe' } });
  });

  it('starts a primary once for each requested restart', () => {
    expect(next('primary', { process: 'none', startedFor: 2 })).toEqual(START);
    expect(next('primary', { process: 'none', startedFor: 3 })).toEqual(WAIT);
    expect(next('primary', { startedFor: 2 })).toEqual(STOP);
  });

  it('turns a former primary into a standby before it takes over', () => {
    const old = { incarnation: 2, term: TERM - 1, standbySignal: false, cleanStop: false };
    expect(next('promote', { process: 'none', data: old })).toEqual({ do: 'start', as: 'standby' });
    expect(next('promote', { data: old })).toEqual(STOP);
    expect(next('promote', { process: 'none' }), 'promoted in this term before it crashed').toEqual(
      START,
    );
  });

  it('never lets a member follow with data on which it has accepted writes without being the primary', () => {
    expect(next('follow')).toEqual({ do: 'stop', mode: 'fast', astray: true });
    const stopped = { ...DOWN, astray: true };
    expect(next('follow', stopped)).toEqual(WAIT);
    expect(next('promote', stopped), 'nor is it promoted').toMatchObject({
      error: { code: 'unsafe' },
    });
    expect(next('promise', stopped), 'an election may need it').toEqual({ do: 'promise' });
    const old = { ...stopped, data: { ...standby, incarnation: 1 } };
    expect(next('follow', old), 'the leading agent wants new data').toEqual({ do: 'set-aside' });
  });

  it('drops the slots of an old primary when it follows', () => {
    expect(next('follow', { ...RECOVERING, slots: false })).toEqual({
      do: 'sync-slots',
    });
  });

  it('speeds up a shutdown in progress if the member is needed again', () => {
    expect(next('follow', { data: standby, process: 'stopping' })).toEqual(STOP);
  });

  it('discards data that were set aside once the member streams or is the primary', () => {
    expect(GOALS.filter((goal) => dataProven(goal, 'h2:5433')).map(({ kind }) => kind)).toEqual([
      'primary',
      'follow',
    ]);
    expect(GOALS.filter((goal) => dataProven(goal, null)).map(({ kind }) => kind)).toEqual([
      'primary',
    ]);
  });

  it('includes data that were set aside when it removes a member', () => {
    expect(next('remove', { data: null, process: 'none', aside: true })).toEqual({ do: 'remove' });
    expect(next('remove', { data: null, process: 'none' })).toEqual(REACHED);
  });
});
