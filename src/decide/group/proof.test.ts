/** A member is proven when its WAL is known to match the primary's. Until then it is MEMBER@0. */
import { describe, expect, it } from 'vitest';
import { Scene, down, memberRecord } from './testing/build.ts';

const VOTERS = ['n1', 'n2', 'n3', 'n4', 'n5'];

/** Five voters. n1 has crashed, and the others have to promise term 2. */
function elections(): Scene {
  const scene = new Scene(VOTERS);
  Object.assign(scene.spec, { storage: 'local', volume: null, commit: 'quorum' });
  scene.record!.voters = VOTERS;
  scene.witness(...VOTERS.slice(1)).report('n1', down(false));
  scene.decide();
  return scene.report('n1', { goalTerm: 2 });
}
const promise = (scene: Scene, name: string, lsn: string, timeline = 1): Scene =>
  scene.report(name, { goalTerm: 2, promised: { term: 2, timeline, lsn } });
const names = (scene: Scene): (string | undefined)[] =>
  VOTERS.map((name) => {
    const { goal } = scene.member(name);
    return goal.kind === 'follow' ? goal.name : undefined;
  });

describe('after an election', () => {
  it('members that promised are proven at once, the others when they reach the new timeline', () => {
    const scene = elections();
    promise(scene, 'n3', '0/300');
    promise(scene, 'n4', '0/200');
    promise(scene, 'n5', '0/100');
    expect(scene.decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n3' });
    scene.report('n3', { goalTerm: 2, step: 'promoting' });
    scene.decide();
    expect(names(scene)).toEqual([undefined, 'n2@0', undefined, 'n4@2', 'n5@2']);
    scene.report('n3', {
      inRecovery: false,
      streamingFrom: null,
      term: 2,
      goalTerm: 2,
      timeline: 2,
      history: [{ timeline: 2, begin: '0/300' }],
    });
    expect(scene.decide().primary).toBe('n3');
    expect(names(scene), 'a reinitialized member is proven').toEqual([
      'n1@2',
      'n2@0',
      undefined,
      'n4@2',
      'n5@2',
    ]);
    scene.report('n2', { timeline: 2 }).decide();
    expect(names(scene)).toEqual(['n1@2', 'n2@2', undefined, 'n4@2', 'n5@2']);
  });

  it('a member with less WAL on an older timeline is not proven yet', () => {
    const scene = elections();
    promise(scene, 'n3', '0/300', 2);
    promise(promise(scene, 'n4', '0/300', 2), 'n5', '0/100').decide();
    scene.report('n3', { goalTerm: 2, step: 'promoting' });
    scene.decide();
    expect(names(scene)).toEqual([undefined, 'n2@0', undefined, 'n4@2', 'n5@0']);
  });
});

describe('after a promotion in which the new primary has all WAL of the old one', () => {
  it.each(['shared', 'local'] as const)(
    'a member is proven if and only if it was proven in the previous term: %s storage',
    (storage) => {
      const scene = new Scene(VOTERS);
      Object.assign(scene.spec, { storage, commit: 'quorum' });
      Object.assign(scene.record!, {
        voters: VOTERS,
        operation: { id: 'op', kind: 'switchover', from: 'n1', to: 'n2', step: 'stop' },
      });
      scene.member('n1').goal = { kind: 'stop' };
      scene.record!.members['n5'] = memberRecord('n5', { provenIn: 0 });
      scene
        .report('n5', { ready: false, timeline: null })
        .report('n1', { ...down(true), reached: 'stop', stoppedAt: { timeline: 1, lsn: '0/100' } });
      expect(scene.decide()).toMatchObject({
        term: 2,
        promotion: { phase: 'promote', candidate: 'n2' },
      });
      expect(VOTERS.map((name) => scene.member(name).provenIn)).toEqual([2, 2, 2, 2, 0]);
    },
  );
});
