import { expect, test } from 'vitest';
import type { StatusDocument } from '../../model/api.ts';
import { absentPrimaries } from './await-primaries.ts';

test.for([
  ['unreachable', 'replica', ['h1'], ['n1']],
  ['follower', 'replica', ['h1'], []],
  ['unreachable', 'logger', ['h1'], []],
  ['unreachable', 'replica', ['h2'], []],
] as const)('an agent that is %s, beside a %s, with the remote hosts %j', (row) => {
  const [state, role, remote, awaited] = row;
  const members = [
    { name: 'n1', host: 'h1', role: 'primary' },
    { name: 'n2', host: 'h2', role },
  ];
  const status = { agents: [{ host: 'h1', state }], groups: [{ primary: 'n1', members }] };
  expect(absentPrimaries(status as StatusDocument, remote).map(({ name }) => name)).toEqual(
    awaited,
  );
});
