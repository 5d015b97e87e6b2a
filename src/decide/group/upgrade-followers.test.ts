import { describe, expect, it } from 'vitest';
import type { RestoreAction, RestoreReport } from '../../model/restore.ts';
import { down, memberSpec, Scene } from './testing/build.ts';
import { upgradeToFollow } from './upgrade-followers.ts';

const END = { timeline: 1, lsn: '0/900' };
const STOPPED = { ...down(true), reached: 'stop', stoppedAt: END } as const;
/** A member that runs with the new system, but does not stream. */
const RUNS = { pid: 2, ready: true, incarnation: 2, goalTerm: 2, term: 2, lsn: '0/5000' };

const ask = (scene: Scene, action: RestoreAction): void =>
  scene.ask({ kind: 'restore', group: 'main', action });

function prepared(final: boolean): RestoreReport {
  const ends = final ? { oldEnd: END.lsn, newEnd: '0/5000' } : {};
  const upgrade = { systemIdentifier: '18000', from: '15.9', to: '18.1', notes: [], ...ends };
  const data = { suffix: '.new', timeline: 1, timelines: [], backup: null, subscriptions: [] };
  return {
    id: 'op',
    doing: '',
    detail: '',
    prepared: { ...data, upgrade },
    ...(final && { final }),
  };
}

/** The primary n1 has stopped. n2 is a replica, n3 a logger and n4 a standby. */
function stopped(): Scene {
  const scene = new Scene(['n1', 'n2', 'n3', 'n4']);
  scene.spec = { ...scene.spec, storage: 'local', volume: null, commit: 'quorum' };
  scene.record!.voters = ['n1', 'n2', 'n3'];
  for (const [name, role] of [
    ['n3', 'logger'],
    ['n4', 'standby'],
  ] as const) {
    scene.spec.members[name] = memberSpec(name, { role });
    scene.member(name).role = role;
  }
  ask(scene, { do: 'upgrade', engine: { kind: 'postgres', version: 18, bin: '/new' } });
  scene.report('n1', { restore: prepared(false) });
  ask(scene, { do: 'switch', id: 'op', at: 'now' });
  scene.report('n1', { reached: 'checkpoint' }).decide();
  scene.report('n1', STOPPED).decide();
  return scene;
}

/** The new primary has its goal, and has not started yet. */
function switched(): Scene {
  const scene = stopped();
  scene
    .report('n2', END)
    .report('n1', { restore: prepared(true) })
    .decide();
  for (const name of ['n2', 'n3', 'n4']) scene.report(name, { ...down(true), goalTerm: 2 });
  scene.report('n1', { reached: 'restore', goalTerm: 2, incarnation: 2, verified: true }).decide();
  return scene;
}

function started(): Scene {
  const scene = switched();
  const { restarts } = scene.member('n1');
  scene.report('n1', { ...RUNS, reached: 'primary', inRecovery: false, restarts });
  scene.report('n1', { restore: undefined }).report('n3', RUNS).decide();
  return scene;
}

const goals = ({ record }: Scene): string[] =>
  Object.values(record!.members).map(({ goal }) =>
    goal.kind === 'follow' ? goal.name : goal.kind,
  );

describe('the other members in a major upgrade', () => {
  it('write their pages while pg_upgrade runs, once they have replayed everything', () => {
    const scene = stopped();
    expect(goals(scene)).toEqual(['stop', 'n2@1', 'n3@1', 'n4@1']);
    scene.report('n2', END).report('n3', END).decide();
    expect(goals(scene)).toEqual(['stop', 'checkpoint', 'n3@1', 'n4@1']);
  });

  it('follow again if the upgrade fails after that', () => {
    const scene = stopped();
    scene.report('n2', END).decide();
    const error = { code: 'operation-failed', message: 'no' } as const;
    scene.report('n1', { restore: { ...prepared(false), error } }).decide();
    expect(scene.record!.restore).toBeUndefined();
    expect(scene.member('n2').goal.kind).not.toBe('checkpoint');
  });

  it('get their goal before the primary has started, if commits need them', () => {
    expect(goals(switched())).toEqual(['primary', 'n2@2', 'n3@0', 'stop']);
    expect(goals(started())).toEqual(['primary', 'n2@2', 'n3@0', 'n4@2']);
  });

  it('may reuse their files only in the incarnation that the switch has given them', () => {
    const scene = started();
    const n2 = scene.member('n2');
    expect(upgradeToFollow(scene.record!, n2)).toMatchObject({
      old: { systemIdentifier: '7', ...END },
      primary: { member: 'n1' },
    });
    expect(upgradeToFollow(scene.record!, { ...n2, incarnation: 3 })).toBeUndefined();
    expect(upgradeToFollow(scene.record!, scene.member('n1'))).toBeUndefined();
  });

  it('count the acknowledgements of a logger once a replica has the data', () => {
    const scene = started();
    scene.report('n4', { ...RUNS, inRecovery: true }).wait(30_000);
    expect(goals(scene)[2]).toBe('n3@0');
    scene.report('n2', { ...RUNS, inRecovery: true }).decide();
    expect(goals(scene)[2]).toBe('n3@2');
    expect(scene.events).not.toContain('upgrade-unreplicated');
  });

  it('count them after a minute at the latest, with a warning', () => {
    const scene = started();
    scene.wait(61_000);
    expect(goals(scene)[2]).toBe('n3@2');
    expect(scene.events.filter((kind) => kind === 'upgrade-unreplicated')).toHaveLength(1);
  });

  it('elect a replica with the new data, although the lost primary never saw it stream', () => {
    const scene = started().quiet('n1');
    scene.report('n2', { ...RUNS, inRecovery: true }).wait(20_000);
    const promised = { term: 3, timeline: 1, lsn: '0/5000' };
    for (const name of ['n2', 'n3']) scene.report(name, { promised, goalTerm: 3 });
    expect(scene.decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n2' });
  });

  it('offer their old data for a rollback, as long as they have no new ones', () => {
    const scene = started().quiet('n1');
    scene.report('n2', { incarnation: 0 }).wait(20_000);
    ask(scene, { do: 'rollback', acceptLoss: true });
    expect(scene.record!.restore).toMatchObject({ member: 'n2', step: 'prepare' });
  });

  it('never elect a replica that still runs with the old data', () => {
    const scene = started().quiet('n1');
    scene.report('n2', { ...RUNS, incarnation: 1, inRecovery: true, lsn: 'F/0' });
    expect(scene.wait(120_000)).toMatchObject({ term: 2, promotion: null });
    expect(scene.member('n2').joined).toBe(false);
  });
});
