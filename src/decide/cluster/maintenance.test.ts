import { expect, test } from 'vitest';
import { pauseWarnings } from './maintenance.ts';
import { groupStatus, statusDocument } from './testing/specs.ts';

test.each([
  ['upgrade', 'prepare', 'is canceled'],
  ['restore', 'prepare', 'is canceled'],
  ['rehearsal', 'prepare', 'completes'],
  ['upgrade', 'stop', 'completes'],
] as const)('a pause says of the %s at the step %s that it %s', (purpose, step, said) => {
  const restore = { id: 'r', member: 'n1', step, purpose, doing: '', detail: '', prepared: null };
  const status = statusDocument([groupStatus('main', [], { operation: purpose, restore })]);
  expect(pauseWarnings(status)).toEqual([expect.stringContaining(said)]);
});
