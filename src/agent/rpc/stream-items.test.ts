import { expect, it } from 'vitest';
import { reportOn } from '../../decide/group/testing/build.ts';
import { itemsIn } from './stream-items.ts';

/** An item sent by h2, with a report about the member n1. */
function item(patch: object, requestPatch: object = {}): object {
  const reports = [{ ...reportOn('n1'), host: 'h2', ...patch }];
  const request = { host: 'h2', pid: 1, started: 1, number: 1, reports, ...requestPatch };
  return { kind: 'report', id: 1, request };
}

function read(...frame: object[]) {
  const unreadable: string[] = [];
  return { items: itemsIn(frame, 'h2', ({ message }) => unreadable.push(message)), unreadable };
}

it('refuses a report about a member of another host', () => {
  expect(read(item({})).items).toHaveLength(1);
  expect(() => read(item({ host: 'h1' }))).toThrow('a report of host h1');
});

it('takes an agent that reports no release for one of 0.1.0', () => {
  expect(read(item({})).items).toMatchObject([{ request: { release: '0.1.0' } }]);
});

it('ignores an item that only a newer release knows', () => {
  expect(read({ kind: 'metrics' }, { kind: 'alive' })).toEqual({
    items: [{ kind: 'alive' }],
    unreadable: [],
  });
});

it('leaves out a report that it cannot read, but not the consensus messages beside it', () => {
  const raft = { kind: 'raft', message: {} };
  expect(read(item({ term: '7' }), item({}, { format: 2 }), raft)).toEqual({
    items: [raft],
    unreadable: [
      'the report of h2 is damaged: reports.0.term must be a number',
      expect.stringContaining('written by a newer release'),
    ],
  });
});
