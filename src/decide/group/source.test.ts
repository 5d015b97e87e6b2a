import { describe, expect, it } from 'vitest';
import { down, Scene } from './testing/build.ts';

/** A group of n1, n2 and the standby s1, which the manifest tells to stream from `source`. */
function withStandby(source: string | null, joined = true): Scene {
  const scene = new Scene(['n1', 'n2']).add('s1', 'standby', source);
  scene.member('s1').joined = joined;
  return scene.report('s1', { inRecovery: true, streamingFrom: joined ? 'x:1' : null });
}
const STREAMING = { pid: 7, ready: true, inRecovery: true, streamingFrom: 'x:1' };
const POSITION = { timeline: 1, lsn: '0/100', received: '0/100' };
const upstreamOf = (scene: Scene): string | null => {
  const { goal } = scene.member('s1');
  return goal.kind === 'follow' ? goal.upstream.member : null;
};

describe("a standby's source", () => {
  it('is the primary if the manifest names none, and the primary has a slot for the standby', () => {
    const scene = withStandby(null);
    scene.decide();
    expect(upstreamOf(scene)).toBe('n1');
    expect(scene.member('n1').goal).toMatchObject({ slots: ['pgorbit_n2', 'pgorbit_s1'] });
  });

  it.each(['n2', 'replica'])(
    'serves a new standby at once, and is the only member with a slot for it (source: %s)',
    (source) => {
      const scene = withStandby(source, false);
      scene.decide();
      expect(upstreamOf(scene)).toBe('n2');
      expect(scene.member('n2').goal).toMatchObject({ kind: 'follow', slots: ['pgorbit_s1'] });
      expect(scene.member('n1').goal).toMatchObject({ slots: ['pgorbit_n2'] });
    },
  );

  it('is replaced by the primary while it is down, and used again once it has been healthy for a while', () => {
    const scene = withStandby('n2', false);
    scene.decide();
    scene.cascades['s1'] = 'n2';
    scene.report('s1', { streamingFrom: 'x:1' });
    scene.decide();
    scene.report('n2', down(false));
    scene.wait(4_000);
    expect(upstreamOf(scene), 'the outage is still short').toBe('n2');
    scene.decide(2_000);
    expect(upstreamOf(scene)).toBe('n1');
    expect(scene.member('n1').goal).toMatchObject({ slots: ['pgorbit_n2', 'pgorbit_s1'] });
    scene.report('n2', { ...STREAMING, state: 'streaming' });
    scene.wait(9_000);
    expect(upstreamOf(scene)).toBe('n1');
    scene.decide(2_000);
    expect(upstreamOf(scene)).toBe('n2');
  });

  it('is the primary if the manifest names the member that is the primary', () => {
    const scene = withStandby('n1');
    scene.decide();
    expect(upstreamOf(scene)).toBe('n1');
  });

  /** The source of s1 is the logger l1, whose WAL begins at `oldest`. s1 is at 0/100. */
  function withLogger(oldest: string | null, joined = true): Scene {
    const scene = withStandby('logger', joined).add('l1', 'logger');
    return scene.report('l1', { inRecovery: null, streamingFrom: 'x:1', oldest });
  }

  it('becomes the logger only after the standby has copied a replica and streamed from the primary', () => {
    const scene = withLogger('0/100', false);
    scene.report('s1', { ...down(false), timeline: null, lsn: null, received: null });
    scene.decide();
    expect(scene.member('s1').goal).toMatchObject({
      upstream: { member: 'n1' },
      base: { member: 'n2' },
    });
    expect(scene.member('s1').goal).not.toHaveProperty('makesSlot');
    expect(scene.member('n1').goal).toMatchObject({
      slots: ['pgorbit_l1', 'pgorbit_n2', 'pgorbit_s1'],
    });
    scene.report('s1', { ...STREAMING, ...POSITION });
    scene.wait(11_000);
    expect(scene.member('s1').goal).toMatchObject({
      upstream: { member: 'l1' },
      base: { member: 'n2' },
      makesSlot: true,
    });
    expect(scene.member('n1').goal).toMatchObject({ slots: ['pgorbit_l1', 'pgorbit_n2'] });
  });

  it.each([
    ['0/200', 'begins after what the standby has'],
    [null, 'has no WAL'],
  ])('is not a logger whose WAL begins at %s: it %s', (oldest, _why) => {
    const scene = withLogger(oldest);
    scene.wait(60_000);
    expect(upstreamOf(scene)).toBe('n1');
  });

  it('remains the logger while the standby restarts, but not once the logger has purged needed WAL', () => {
    const scene = withLogger('0/80');
    scene.wait(11_000);
    expect(upstreamOf(scene)).toBe('l1');
    scene.cascades['s1'] = 'l1';
    scene.report('s1', { ...down(false), timeline: null, lsn: null, received: null });
    scene.wait(20_000);
    expect(upstreamOf(scene)).toBe('l1');
    scene.report('s1', { ...STREAMING, streamingFrom: null, ...POSITION });
    scene.report('l1', { oldest: '0/200' });
    scene.wait(6_000);
    expect(upstreamOf(scene)).toBe('n1');
  });

  it('is the primary for one of two standbys that name each other', () => {
    const scene = withStandby('s2', false).add('s2', 'standby', 's1');
    scene.report('s2', { inRecovery: true, streamingFrom: 'x:1' });
    scene.decide();
    const goals = ['s1', 's2'].map((name) => scene.member(name).goal);
    expect(goals.some((goal) => goal.kind === 'follow' && goal.upstream.member === 'n1')).toBe(
      true,
    );
  });

  it('is copied again on a request to reclone the standby by name, even if the standby has failed', () => {
    const scene = withStandby(null);
    scene.report('s1', { ...down(false), state: 'failed' });
    scene.ask({ kind: 'reclone', group: 'main', members: ['s1'], drainMs: 0 });
    // The data may be damaged, so they are replaced: a rewind would keep files that seem unchanged.
    expect(scene.decide().members['s1']).toMatchObject({
      incarnation: 2,
      joined: false,
      reinitMethod: 'copy',
    });
    scene.report('s1', { state: 'attaching' });
    expect(scene.decide(600_000).operation, 'copying has no time limit').toMatchObject({
      kind: 'reclone',
      current: 's1',
    });
    scene.decide(600_000);
    scene.report('s1', { state: 'starting' });
    expect(scene.decide().operation, 'the limit counts from the end of the copy').not.toBeNull();
    expect(scene.decide(61_000).results[0]).toMatchObject({ ok: false });
    const all = withStandby(null);
    all.ask({ kind: 'reclone', group: 'main', members: null, drainMs: 0 });
    expect(all.record!.operation).toMatchObject({ left: ['n2'] });
  });

  it('can be a replica: the standby is not reinitialized just because the primary does not list it', () => {
    const scene = withStandby('n2', false);
    scene.decide();
    scene.cascades['s1'] = 'n2';
    scene.report('s1', { streamingFrom: 'x:1' });
    expect(scene.wait(60_000).members['s1']).toMatchObject({ incarnation: 1 });
  });
});
