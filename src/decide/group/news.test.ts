/** Missing news is not bad news: a rule waits for it, and then says that nothing is known. */
import { describe, expect, it } from 'vitest';
import type { MemberReport } from '../../model/report.ts';
import { FRESH_MS } from './context.ts';
import { HICCUP_MS } from './news.ts';
import type { GroupRequest } from './request.ts';
import { Scene, down } from './testing/build.ts';

const VOTERS = ['n1', 'n2', 'n3'];
const TIMEOUT_MS = 5_000;
const BUSY: Partial<MemberReport> = {
  state: 'starting',
  ready: false,
  inRecovery: null,
  streamingFrom: null,
  reached: null,
};
const BLANK: Partial<MemberReport> = { ...BUSY, pid: null, incarnation: 0 };

/** The ways not to know a member's state, with the time for which that has then lasted. */
const GAPS: Record<string, (scene: Scene, name: string) => number> = {
  'a new leading agent': (scene, name) => {
    delete scene.reports[name];
    scene.lead();
    return 0;
  },
  'an old report': (scene, name) => {
    scene.quiet(name).now += FRESH_MS + 1;
    return FRESH_MS + 1;
  },
  'a restarted agent': (scene, name) => (scene.report(name, BLANK), 0),
  'a busy server': (scene, name) => (scene.report(name, BUSY), 0),
};

function group(names = VOTERS): Scene {
  const scene = new Scene(names);
  Object.assign(scene.spec, { storage: 'local', volume: null, commit: 'quorum' });
  scene.spec.electionTimeoutMs = TIMEOUT_MS;
  scene.record!.voters = names;
  scene.flush = '0/100';
  scene.decide();
  return scene;
}

function asked(request: GroupRequest, isBegun = true): Scene {
  const scene = group();
  scene.ask(request);
  if (isBegun) scene.decide();
  return scene;
}

const SWITCHOVER = { kind: 'switchover', group: 'main', to: 'n2' } as const;
const RECLONE: GroupRequest = { kind: 'reclone', group: 'main', members: ['n2'], drainMs: 1_000 };

const OPERATIONS: [string, () => Scene, string][] = [
  ['the checkpoint of a switchover', () => asked(SWITCHOVER), 'n2'],
  [
    'the stop of a switchover',
    () => {
      const scene = asked(SWITCHOVER);
      for (const name of ['n1', 'n2']) scene.report(name, { reached: 'checkpoint' });
      scene.decide();
      return scene.report('n1', { ...down(true), reached: 'stop' });
    },
    'n2',
  ],
  [
    'a promotion on request',
    () => {
      const scene = group();
      scene.record!.operation = { id: 'op', kind: 'promote', to: 'n2', acceptLoss: false };
      return scene;
    },
    'n2',
  ],
  ['the beginning of a reclone', () => asked(RECLONE, false), 'n2'],
  ['the drain of a reclone', () => asked(RECLONE).report('n2', down(true)), 'n1'],
  ['a reinit', () => asked({ kind: 'reinit', group: 'main', member: 'n2' }), 'n1'],
];

describe.each(Object.entries(GAPS))('with %s', (_, lose) => {
  it.each(OPERATIONS)('%s waits, and then fails for the true reason', (_what, begin, name) => {
    const scene = begin();
    scene.spec.failover = 'manual';
    const { operation } = scene.record!;
    const past = lose(scene, name);
    expect(scene.wait(TIMEOUT_MS - past - 1)).toMatchObject({ term: 1, operation, results: [] });
    expect(scene.decide(1).results).toMatchObject([
      { ok: false, message: expect.stringContaining(`nothing is known about ${name}: `) },
    ]);
    expect(scene.member('n2').incarnation).toBe(1);
  });

  it('a crash gets its failover when the news arrives', () => {
    const scene = group(['n1', 'n2']);
    const replica = scene.reports['n2']!;
    const past = lose(scene, 'n2');
    expect(scene.report('n1', down(false)).wait(TIMEOUT_MS - past - 1).term).toBe(1);
    const { promotion } = scene.report('n2', replica).decide();
    expect(promotion?.candidate).toBe('n2');
    expect(promotion?.restart).toBeUndefined();
  });

  it('a crashed primary is restarted if no news arrives', () => {
    const scene = group(['n1', 'n2']);
    const past = lose(scene, 'n2');
    expect(scene.report('n1', down(false)).wait(TIMEOUT_MS - past).promotion?.restart).toBe(true);
  });

  it.each<[GroupRequest, string]>([
    [SWITCHOVER, 'n2'],
    [SWITCHOVER, 'n1'],
    [{ kind: 'promote', group: 'main', member: 'n2', force: true }, 'n2'],
    [{ kind: 'reinit', group: 'main', member: 'n2' }, 'n1'],
    [{ kind: 'reinit', group: 'main', member: 'n2', from: 'n3' }, 'n3'],
  ])('the refusal of %o says that nothing is known about %s', (request, name) => {
    const scene = group();
    lose(scene, name);
    expect(() => scene.ask(request)).toThrow(`nothing is known about ${name}: `);
  });

  it.each(VOTERS)('a hiccup of %s changes nothing in a healthy group', (name) => {
    const scene = group();
    const { record } = scene;
    const past = lose(scene, name);
    expect(scene.wait(HICCUP_MS - past)).toEqual(record);
    expect(scene.events).toEqual([]);
  });
});

it('does not take the first report of a restarted agent for the end of a drain', () => {
  const scene = asked({ ...RECLONE, drainMs: 60_000 }).report('n2', BLANK);
  expect(scene.wait(2 * TIMEOUT_MS).operation).toMatchObject({ step: 'drain' });
  expect(scene.member('n2').incarnation).toBe(1);
});
