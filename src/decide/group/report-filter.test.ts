import { expect, it } from 'vitest';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { memberRecord } from './testing/build.ts';
import { isFromRecordedHost, isNews } from './report-filter.ts';

const report = (patch: Partial<MemberReport>): MemberReport =>
  ({ group: 'main', member: 'n2', state: 'streaming', heardMs: 100, ...patch }) as MemberReport;

it('the time since the last message from the upstream counts as a change only from 2 s on', () => {
  const differ = (one: Partial<MemberReport>, other: Partial<MemberReport>): boolean =>
    isNews(report(one), report(other));
  expect(differ({ heardMs: 1_900 }, { heardMs: null })).toBe(false);
  expect(differ({ heardMs: 1_999 }, { heardMs: 2_000 })).toBe(true);
  expect(differ({ heardMs: 2_000 }, { heardMs: 2_050 })).toBe(true);
  expect(differ({ lsn: '0/1' }, { lsn: '0/2' })).toBe(true);
  expect(isNews(null, report({}))).toBe(true);
});

it('the activity of a server is no news', () => {
  const busy = report({ activity: { writes: 9, commits: 9, rollbacks: 0, maxConnections: 100 } });
  expect([isNews(report({}), busy), isNews(busy, report({}))]).toEqual([false, false]);
  expect(isNews(busy, { ...busy, sessions: 1 })).toBe(true);
});

it('a report is ignored if the record places the member on another host', () => {
  const record = { members: { n2: memberRecord('n2', { host: 'h2' }) } } as unknown as GroupRecord;
  expect(isFromRecordedHost(record, { member: 'n2', host: 'h2' })).toBe(true);
  expect(isFromRecordedHost(record, { member: 'n2', host: 'h1' })).toBe(false);
  expect(isFromRecordedHost(record, { member: 'n3', host: 'h1' })).toBe(true);
  expect(isFromRecordedHost(undefined, { member: 'n2', host: 'h1' })).toBe(true);
});
