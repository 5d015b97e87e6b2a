import { expect, it } from 'vitest';
import { Scene } from '../decide/group/testing/build.ts';
import { pauseOf, unlessPaused } from './paused.ts';
import { GOAL, ordersFor } from './testing/build.ts';

const pause = { since: 'noon', isWaived: false };
const paused = ordersFor('n2', GOAL.follow, { pause });
const started = { startedFor: paused.record.restarts };
const taken = (step: string, orders = paused, facts = started): boolean =>
  unlessPaused({ do: step }, orders, facts).do === step;

it('holds back starts and repairs, and steps that it does not know', () => {
  const steps = [
    'start',
    'rewind',
    'set-aside',
    'attach',
    'make-folder',
    'future',
    'stop',
    'configure',
  ];
  expect(steps.filter((step) => taken(step))).toEqual(['stop', 'configure']);
  expect(steps.filter((step) => taken(step, { ...paused, pause: undefined }))).toEqual(steps);
});

it('starts a server on request, and for a promotion', () => {
  expect(taken('start', paused, { startedFor: started.startedFor - 1 })).toBe(true);
  expect(taken('start', { ...paused, goal: GOAL.promote })).toBe(true);
});

it('gives new data only to the member that an operation asks for', () => {
  const scene = new Scene().maintain({ kind: 'pause', group: 'main', at: 'noon' });
  scene.ask({ kind: 'reclone', group: 'main', members: ['n2'], drainMs: 1_000 });
  const record = scene.decide();
  const attaches = (name: string) => taken('attach', { ...paused, pause: pauseOf(record, name) });
  expect([attaches('n2'), attaches('n3')]).toEqual([true, false]);
});
