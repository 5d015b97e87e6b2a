import { expect, it } from 'vitest';
import { rivalsOf } from './lease.ts';
import { Scene } from './testing/build.ts';

it('a primary with only loggers and members that are being removed has no rival', () => {
  const scene = new Scene().add('n2', 'logger');
  expect(rivalsOf(scene.record!, 'n1').exist).toBe(true);
  scene.member('n3').goal = { kind: 'remove' };
  expect(rivalsOf(scene.record!, 'n1').exist).toBe(false);
});

it("the first replica is electable only when the primary's agent knows that it needs the lease", () => {
  const scene = new Scene(['n1', 'n2']);
  scene.spec.storage = 'local';
  scene.record!.removals = 1;
  scene.member('n2').joined = false;
  const joins = (exist: boolean, removals: number) =>
    scene.report('n1', { rivals: { exist, removals } }).decide().members['n2']!.joined;
  expect(joins(false, 1)).toBe(false);
  expect(joins(true, 0), 'that is about a former replica').toBe(false);
  expect(scene.quiet('n1').decide(4_000).members['n2']!.joined).toBe(false);
  expect(joins(true, 1)).toBe(true);
});
