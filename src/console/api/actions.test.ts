import { expect, test } from 'vitest';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import { actionsOfMember } from './actions.ts';

test('a member that does not report is not offered a restart or the writes', () => {
  const offers = (state: string): string[] => {
    const member = { name: 'n2', role: 'replica', state } as MemberStatus;
    const group = { name: 'main', primary: 'n1', members: [member] } as GroupStatus;
    return actionsOfMember(group, member).map(({ kind }) => kind);
  };
  expect(offers('streaming')).toEqual(['switchover', 'restart', 'stop', 'reinit', 'remove']);
  expect(offers('unknown')).toEqual(['stop', 'reinit', 'remove']);
});
