import { expect, test } from 'vitest';
import { discardedData } from './discarded.ts';
import type { FaultKind } from './faults/plan.ts';

test.each<[FaultKind, number, string[]]>([
  ['slow-replay-cut', 1, ['n1', 'n2']],
  ['power-cut', 1, ['n1', 'n2']],
  ['lose-agent', 2, ['n2']],
  ['power-cut', 2, []],
  ['wipe', 1, []],
])('after %s, in term %i, new copies are wrong for %j', (fault, term, members) => {
  const before = { term: 1, directories: { n1: 'a', n2: 'b', n3: 'c' } };
  const after = { term, directories: { n1: 'd', n2: 'e', n3: 'c' } };
  expect(discardedData([fault], before, after, new Set(['n1']))).toEqual(
    members.map((member) => expect.stringContaining(member)),
  );
});
