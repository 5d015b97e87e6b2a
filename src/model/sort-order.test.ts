import { expect, test } from 'vitest';
import type { MemberProblem } from './report.ts';
import { missesRows } from './sort-order.ts';

const problems: MemberProblem[] = [
  { code: 'sort-order-changed', level: 'warning', message: '', hint: '', since: '' },
];
const MEMBERS = {
  changed: { problems },
  sound: { problems: [], sortsAsRecorded: true as const },
  unexamined: { problems: [] },
  absent: null,
};

test.each([
  ['sound', 'changed', true],
  ['absent', 'sound', true],
  ['unexamined', 'sound', true],
  ['absent', 'changed', false],
  ['unexamined', 'changed', false],
  ['changed', 'sound', false],
] as const)(
  'beside a primary that is %s and a replica that is %s, a changed replica loses its reads: %s',
  (primary, other, expected) => {
    const all = [MEMBERS.changed, MEMBERS[primary], MEMBERS[other]];
    expect(missesRows(MEMBERS.changed, MEMBERS[primary], all)).toBe(expected);
  },
);
