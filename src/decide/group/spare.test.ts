import { expect, it } from 'vitest';
import type { GroupStatus } from '../../model/api.ts';
import { obstacleToRestart } from './spare.ts';

const SOUND = { voter: true, state: 'streaming', synchronous: true, lagBytes: 0 };

/** The primary n1, the logger `log`, and the replicas n2 and so on. */
const obstacle = (replicas: object[], group: object = {}, logger: object = {}) =>
  obstacleToRestart(
    {
      name: 'main',
      commit: 'quorum',
      primary: 'n1',
      operation: null,
      members: [
        { ...SOUND, name: 'n1', state: 'running', synchronous: false },
        { ...SOUND, name: 'log', ...logger },
        ...replicas.map((replica, i) => ({ ...SOUND, name: `n${i + 2}`, ...replica })),
      ],
      ...group,
    } as GroupStatus,
    'log',
  );

it.each([{ state: 'unknown' }, { synchronous: false }, { lagBytes: 2 ** 30 }])(
  'waits for the only other voter that can acknowledge: %o',
  (replica) => {
    expect(obstacle([{}])).toBeNull();
    expect(obstacle([replica])).toBe('n2 to acknowledge commits');
  },
);

it('needs two other acknowledgements among five voters', () => {
  const down = { state: 'stopped' };
  expect(obstacle([{}, {}, down])).toBeNull();
  expect(obstacle([{}, down, down])).toBe('n3 or n4 to acknowledge commits');
});

it('waits for the end of an election or an operation', () => {
  expect(obstacle([{}], { primary: null })).toBe('a primary of main');
  expect(obstacle([{}], { operation: 'restart' })).toBe('the end of the operation in main');
});

it('does not wait where that would not help', () => {
  expect(obstacle([])).toBeNull();
  expect(obstacle([{ state: 'stopped' }], { commit: 'async' })).toBeNull();
  expect(obstacle([{ state: 'stopped' }], {}, { voter: false })).toBeNull();
});
