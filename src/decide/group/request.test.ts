import { expect, it } from 'vitest';
import { Scene } from './testing/build.ts';

it('lets a switchover replace a restart only if the restarted member is silent', () => {
  const switchover = { kind: 'switchover', group: 'main', to: 'n3' } as const;
  const scene = new Scene();
  scene.ask({ kind: 'restart', group: 'main', members: null });
  expect(scene.decide().operation).toMatchObject({ current: 'n2' });
  expect(() => scene.ask(switchover)).toThrow('a restart is in progress');
  scene.quiet('n2').decide(10_000);
  scene.ask(switchover);
  expect(scene.record).toMatchObject({
    operation: { kind: 'switchover', to: 'n3' },
    results: [{ kind: 'restart', ok: false }],
  });
});

it.each(['logger', 'standby'] as const)('says why a switchover to a %s is refused', (role) => {
  const scene = new Scene().add('n4', role);
  expect(() => scene.ask({ kind: 'switchover', group: 'main', to: 'n4' })).toThrow(`is a ${role}`);
});
