import { expect, it } from 'vitest';
import { Scene } from './testing/build.ts';

function stopping(...hosts: string[]): Scene {
  const scene = new Scene();
  for (const n of [1, 2, 3]) {
    scene.spec.members[`n${n}`]!.host = scene.record!.members[`n${n}`]!.host = `h${n}`;
    scene.report(`n${n}`, { host: `h${n}` });
  }
  scene.stopping = hosts;
  return scene;
}

it('moves the primary to a host that stays, after others could announce their stop', () => {
  const scene = stopping('h1');
  expect(scene.wait(400).operation).toBeNull();
  scene.stopping.push('h2');
  expect(scene.decide(100).operation).toMatchObject({ to: 'n3', awaitsTransactions: true });
});

it('chooses another successor if that host stops, too', () => {
  const scene = stopping('h1');
  expect(scene.wait(500).operation).toMatchObject({ to: 'n2' });
  scene.stopping.push('h2');
  scene.decide();
  expect(scene.wait(500).operation).toMatchObject({ to: 'n3' });
});

it.each<[string, (scene: Scene) => unknown]>([
  ['failover is manual', (scene) => (scene.spec.failover = 'manual')],
  ['the cluster is paused', (scene) => (scene.record!.pausedSince = 'noon')],
  ['all hosts stop', (scene) => scene.stopping.push('h2', 'h3')],
  ["only a replica's host stops", (scene) => (scene.stopping = ['h2'])],
])('keeps the primary if %s', (_, change) => {
  const scene = stopping('h1');
  change(scene);
  expect(scene.wait(10_000)).toMatchObject({ primary: 'n1', operation: null });
});
