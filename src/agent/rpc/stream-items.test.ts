import { expect, it } from 'vitest';
import { itemsIn } from './stream-items.ts';

/** A frame sent by h2. Its report claims that the member n1 runs on `host`. */
function frame(host: string): unknown {
  const reports = [{ group: 'main', member: 'n1', host }];
  const request = { host: 'h2', pid: 1, started: 1, number: 1, reports };
  return [{ kind: 'report', id: 1, request }];
}

it('refuses a report about a member of another host', () => {
  expect(itemsIn(frame('h2'), 'h2')).toHaveLength(1);
  expect(() => itemsIn(frame('h1'), 'h2')).toThrow('a report of host h1');
});

it('ignores an item that only a newer release knows', () => {
  expect(itemsIn([{ kind: 'metrics' }, { kind: 'alive' }], 'h2')).toEqual([{ kind: 'alive' }]);
});
