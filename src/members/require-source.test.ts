import { expect, it } from 'vitest';
import { memberRecord } from '../decide/group/testing/build.ts';
import type { Goal, MemberRecord } from '../model/record.ts';
import { requireSource } from './require-source.ts';

const upstream = { member: 'n1', address: '127.0.0.1', port: 5432 };
const goal: Goal = { kind: 'follow', upstream, slot: 'pgorbit_n2', name: 'n2@1' };
const former = { incarnation: 1, replacedBy: 2 };

function attempt(answers: boolean, patch: Partial<MemberRecord> = {}): Promise<void> {
  const record = memberRecord('n2', { incarnation: 2, joined: false, former, ...patch });
  return requireSource({ goal, record }, () => Promise.resolve(answers));
}

it('keeps data that may still vote until the upstream answers', async () => {
  await expect(attempt(false)).rejects.toMatchObject({ code: 'host-unreachable' });
  await expect(attempt(true)).resolves.toBeUndefined();
});

it.each<Partial<MemberRecord>>([{ incarnation: 3 }, { role: 'standby' }, { joined: true }])(
  'does not keep data without a vote: %o',
  async (patch) => {
    await expect(attempt(false, patch)).resolves.toBeUndefined();
  },
);
