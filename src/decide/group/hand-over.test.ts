import { expect, it } from 'vitest';
import { down, Scene } from './testing/build.ts';

const promise = (lsn: string) => ({ goalTerm: 2, promised: { term: 2, timeline: 1, lsn } });

/** A switchover to n2 with asynchronous commit, whose old primary had to be killed. */
function afterKill(): Scene {
  const scene = new Scene(['n1', 'n2']);
  scene.spec = { ...scene.spec, storage: 'local', commit: 'async', volume: null };
  scene.ask({ kind: 'switchover', group: 'main', to: 'n2' });
  scene.decide();
  scene.report('n1', { reached: 'checkpoint' }).report('n2', { reached: 'checkpoint' }).decide();
  scene.report('n1', { ...down(false), reached: 'stop' }).decide();
  return scene.report('n1', { goalTerm: 2 }).report('n2', promise('0/100'));
}

it('promotes the successor once it is known to have all WAL', () => {
  const scene = afterKill();
  expect(scene.wait(5_000).promotion?.phase).toBe('promise');
  expect(scene.report('n1', promise('0/100')).decide().promotion).toMatchObject({
    phase: 'promote',
    candidate: 'n2',
    catchUp: null,
  });
});

it('starts the old primary as a standby, from which the successor streams the rest', () => {
  const scene = afterKill().report('n1', promise('0/900'));
  expect(scene.decide().members['n1']?.goal).toEqual({ kind: 'promise', serves: true });
  scene.report('n1', { pid: 101, ready: true, inRecovery: true });
  expect(scene.decide().promotion).toMatchObject({
    candidate: 'n2',
    catchUp: { upstream: { member: 'n1' }, lsn: '0/900' },
  });
});

it('prefers the old primary to a loss of its WAL', () => {
  const scene = afterKill().report('n1', { ...promise('0/900'), failures: 1 });
  expect(scene.decide().promotion).toMatchObject({ phase: 'promote', candidate: 'n1' });
});

it('does without an old primary that cannot read its WAL only if `commit: async` is written', () => {
  const scene = afterKill();
  expect(scene.wait(600_000).promotion?.phase).toBe('promise');
  scene.spec.isCommitChosen = true;
  expect(scene.wait(60_000).promotion).toMatchObject({ phase: 'promote', candidate: 'n2' });
});
