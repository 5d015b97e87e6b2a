import { expect, it } from 'vitest';
import { callFor } from './member-operation.ts';
import { clusterSpec, groupStatus, memberStatus } from './testing/specs.ts';

const spec = clusterSpec(['h1', 'h2'], []);
spec.hosts['h3'] = { name: 'h3', address: '10.0.0.3', port: null };
spec.hosts['h4'] = { name: 'h4', address: 'fd00::4', port: null };
const group = groupStatus('main', [
  memberStatus('n1', { role: 'primary', port: 5433 }),
  memberStatus('n2', { port: 5434 }),
  memberStatus('n3', { address: 'fd00::3', port: 5435 }),
]);

it.each([
  ['10.0.0.3:5432', 'h3', 5432],
  ['[fd00::4]:5432', 'h4', 5432],
  ['h3:6000', 'h3', 6000],
  // h1 and h2 share this address. h2 is chosen because it has no members yet.
  ['127.0.0.1:5440', 'h2', 5440],
])('adds a member at %s', (member, host, port) => {
  expect(callFor({ kind: 'add', role: 'replica', member }, group, spec)).toEqual({
    edit: { kind: 'add', group: 'main', role: 'replica', host, port },
  });
});

it('finds a member by its address and by its name', () => {
  expect(callFor({ kind: 'remove', member: '127.0.0.1:5434' }, group, spec)).toEqual({
    edit: { kind: 'remove', members: ['main/n2'] },
  });
  for (const member of ['[fd00::3]:5435', 'fd00::3:5435'])
    expect(callFor({ kind: 'remove', member }, group, spec)).toEqual({
      edit: { kind: 'remove', members: ['main/n3'] },
    });
  expect(callFor({ kind: 'switchover', to: 'n2' }, group, spec)).toEqual({
    operate: { kind: 'switchover', group: 'main', to: 'n2' },
  });
});

it('refuses addresses that belong to no member or host', () => {
  const refused = (operation: Parameters<typeof callFor>[0], code: string): void =>
    expect(() => callFor(operation, group, spec)).toThrow(expect.objectContaining({ code }));
  refused({ kind: 'switchover', to: '127.0.0.1:9' }, 'no-such-member');
  refused({ kind: 'add', role: 'standby', member: '10.0.0.9:5432' }, 'no-such-host');
  refused({ kind: 'add', role: 'standby', member: 'h3' }, 'usage');
});
