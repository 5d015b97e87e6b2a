import { describe, expect, test } from 'vitest';
import { errorWith } from '../../system/testing/fixtures.ts';
import { damageProblems } from './damage.ts';
import { Scene, down } from './testing/build.ts';

const PAGE = 'block 0 of file "base/5/16384"';
const reinit = (member: string, more: { from?: string; force?: boolean } = {}) =>
  ({ kind: 'reinit', group: 'main', member, ...more }) as const;
const check = (member: string, page: string | null, time = 't1') =>
  ({ kind: 'check', group: 'main', member, page, time }) as const;
const baseOf = (scene: Scene, name: string) => {
  const { goal } = scene.decide().members[name]!;
  return goal.kind === 'follow' ? (goal.base?.member ?? null) : goal.kind;
};
const refusal = (work: () => void): unknown => {
  try {
    return work();
  } catch (error) {
    return error;
  }
};

/** The voters n1 to n3 on local storage, which have all WAL. */
function quorum(): Scene {
  const scene = new Scene();
  scene.spec = { ...scene.spec, storage: 'local', volume: null, commit: 'quorum' };
  scene.record!.voters = ['n1', 'n2', 'n3'];
  scene.flush = '0/100';
  scene.decide();
  return scene;
}
const STOPPED = { ...down(true), reached: 'stop' } as const;

describe('reinit', () => {
  test('needs --force if the copy does not fit beside the old data', () => {
    const disk = { freeBytes: 50e6, totalBytes: 1e9, full: false, dataBytes: 60e6 };
    const scene = quorum().report('n1', { disk }).report('n2', { disk });
    expect(() => scene.ask(reinit('n2'))).toThrow('does not fit');
    scene.ask(reinit('n2', { force: true }));
    expect(scene.member('n2').incarnation).toBe(2);
  });

  test('a voter keeps its data until it has stopped and another voter has its WAL', () => {
    const scene = quorum();
    scene.ask(reinit('n2'));
    expect(scene.wait(1000).members['n2']).toMatchObject({
      incarnation: 1,
      goal: { kind: 'stop' },
    });
    scene.report('n1', { lsn: '0/200' }).report('n2', STOPPED).wait(1000);
    expect(scene.member('n2').incarnation).toBe(1);
    // Later commits have not been acknowledged by n2.
    scene.flush = '0/200';
    const record = scene.report('n1', { lsn: '0/300' }).decide();
    expect(record.members['n2']).toMatchObject({
      incarnation: 2,
      joined: false,
      reinitMethod: 'copy',
      goal: { kind: 'follow' },
    });
    expect(record.voters).toEqual(['n1', 'n2', 'n3']);
    scene.report('n2', { ...scene.reports['n3'], member: 'n2', incarnation: 2 });
    expect(scene.decide()).toMatchObject({ operation: null, results: [{ ok: true }] });
  });

  test.each([
    ['the others do not catch up', { lsn: '0/200' }],
    ['the primary stops answering', { ready: false }],
  ])('a voter starts again with its data if %s', (_, primary) => {
    const scene = quorum();
    scene.ask(reinit('n2'));
    const record = scene.report('n1', primary).report('n2', STOPPED).wait(61_000);
    expect(record.results).toMatchObject([{ ok: false }]);
    expect(record.members['n2']).toMatchObject({ incarnation: 1, goal: { kind: 'follow' } });
  });

  test('a voter that commits need is reinitialized only by force', () => {
    const scene = quorum().report('n3', down(false));
    expect(refusal(() => scene.ask(reinit('n2')))).toEqual(errorWith('unsafe', 'need the vote'));
    scene.ask(reinit('n2', { force: true }));
    expect(scene.member('n2').incarnation).toBe(2);
  });

  test.each([
    [reinit('n1'), 'unsafe', 'it is the primary'],
    [reinit('n9'), 'no-such-member', 'n9'],
    [reinit('n2', { from: 'n9' }), 'no-such-member', 'n9'],
    [reinit('n2', { from: 'n2' }), 'unsafe', 'same member'],
    [reinit('n2', { from: 'l4' }), 'unsafe', 'logger has no data'],
    [reinit('n2', { from: 'n3' }), 'unsafe', 'does not stream'],
    [reinit('n2', { from: 's5' }), 'unsafe', 'not on the shared volume'],
    [reinit('l4', { from: 'n1' }), 'usage', '--source does not apply'],
    [reinit('s6'), 'unsafe', 'does not report'],
  ] as const)('refuses %j', (request, code, message) => {
    const scene = new Scene().add('l4', 'logger').add('s5', 'standby').add('s6', 'standby');
    scene.report('l4', {}).report('s5', {}).report('n3', down(true)).decide();
    expect(refusal(() => scene.ask(request))).toEqual(errorWith(code, message));
  });

  test('needs a running primary, also with --force', () => {
    const scene = quorum().report('n1', down(true));
    expect(() => scene.ask(reinit('n2', { force: true }))).toThrow(/no running primary/);
  });

  test('copies the member that was asked for, even while that is down, and only once', () => {
    const scene = new Scene();
    scene.ask(reinit('n2', { from: 'n3' }));
    expect(baseOf(scene, 'n2')).toBe('n3');
    expect(baseOf(scene.report('n3', down(true)), 'n2')).toBe('n3');
    expect(baseOf(scene.report('n2', { incarnation: 2 }), 'n2')).toBeNull();
  });

  test('waits for a long copy, fails with a lasting error, and gives way to a switchover', () => {
    const scene = new Scene();
    scene.ask(reinit('n2'));
    scene.report('n2', { ...down(true), incarnation: 0, step: 'copying n1' });
    expect(scene.wait(86_400_000).operation).not.toBeNull();
    expect(() => scene.ask(reinit('n3'))).toThrow(/a reinit is in progress/);
    scene.report('n2', { step: null, error: { code: 'volume-full', message: 'no space' } });
    expect(scene.wait(16_000).results[0]?.message).toContain('no space');
    scene.ask(reinit('n2'));
    scene.ask({ kind: 'switchover', group: 'main', to: 'n3' });
    expect(scene.record?.operation?.kind).toBe('switchover');
  });
});

describe('a damaged page', () => {
  test('that a copy has found makes the copy come from a sound member', () => {
    const scene = quorum();
    scene.report('n3', { ...down(true), check: { member: 'n1', page: PAGE, time: 't1' } });
    expect(baseOf(scene, 'n3')).toBe('n2');
    expect(scene.events).toEqual(['page-damaged']);
    expect(damageProblems(scene.record!, scene.member('n1'))).toMatchObject([
      { level: 'warning', since: 't1', hint: expect.stringContaining('switchover --to n2') },
    ]);
    // The report still has the older result.
    scene.ask(check('n1', null, 't2'));
    expect(baseOf(scene, 'n3')).toBeNull();
  });

  test('rules a member out as the source of a reinit', () => {
    const scene = new Scene();
    scene.ask(check('n1', PAGE));
    scene.ask(check('n3', PAGE));
    expect(() => scene.ask(reinit('n2'))).toThrow(/from n1: it has a damaged page/);
    expect(() => scene.ask(reinit('n2', { from: 'n3' }))).toThrow(/damaged page/);
    scene.ask(reinit('n3'));
    expect(baseOf(scene, 'n3')).toBe('n2');
    expect(scene.member('n3').damaged).toBeUndefined();
  });

  test('outlasts a rewind, but not the deletion of the data', () => {
    const scene = quorum();
    scene.ask(check('n2', PAGE));
    scene.report('n1', { history: [] }).report('n2', { timeline: 2, streamingFrom: null }).decide();
    expect(scene.member('n2')).toMatchObject({ reinitMethod: 'rewind', damaged: { page: PAGE } });
    expect(scene.report('n2', { empty: true }).decide().members['n2']?.damaged).toBeUndefined();
  });

  test('keeps a member from becoming the primary by default or by preference', () => {
    const scene = new Scene();
    scene.spec.preferredPrimary = 'n2';
    scene.ask(check('n2', PAGE));
    expect(scene.wait(60_000).operation).toBeNull();
    scene.ask({ kind: 'switchover', group: 'main', to: null });
    expect(scene.record?.operation).toMatchObject({ to: 'n3' });
  });
});
