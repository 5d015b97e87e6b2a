import { expect, test } from 'vitest';
import { memberRecord, reportOn } from '../../decide/group/testing/build.ts';
import type { MemberMeasures, Sender } from '../../model/live.ts';
import type { Goal, GroupRecord, MemberRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { measuresOf } from './measures.ts';

const SENDER: Sender = { sent: '0/30', written: '0/28', writeMs: 1, flushMs: 3, replayMs: 4 };

interface Case {
  sender?: Sender;
  position?: string;
  role?: MemberRecord['role'];
  report?: Partial<MemberReport>;
  now?: number;
  wal?: number;
}

function measured({
  sender,
  position = '0/20',
  role = 'replica',
  report,
  now = 0,
  wal = 90,
}: Case): Record<string, MemberMeasures> {
  const goal = { kind: 'follow', upstream: { member: 'n1' } } as Goal;
  const members = { n1: memberRecord('n1'), n2: memberRecord('n2', { goal, role }) };
  const n1 = reportOn('n1', {
    inRecovery: false,
    lsn: '0/30',
    received: null,
    followers: [{ name: 'n2', term: 1, flush: position, replay: position, synchronous: true }],
    activity: {
      writes: 0,
      commits: 0,
      rollbacks: 0,
      backends: 11,
      maxConnections: 100,
      rates: { writes: 7, reads: 2, wal },
      senders: sender && { n2: sender },
    },
  });
  const n2 = reportOn('n2', { streamingFrom: 'h1:5432', heardMs: 5, lagMs: 60, ...report });
  const seen = { n1: { report: n1, at: now }, n2: { report: n2, at: 0 } };
  return measuresOf({ members } as unknown as GroupRecord, seen, now);
}

test('rates come from the member, and positions from its upstream', () => {
  expect(measured({ sender: SENDER })).toMatchObject({
    n1: { writes: 7, reads: 2, wal: 90, backends: 11, maxConnections: 100, stream: null },
    n2: { writes: null, stream: { ...SENDER, upstream: '0/30', replayed: '0/20' } },
  });
});

test.each<[string, Case, number | null]>([
  ['is the time until the replay', { sender: SENDER }, 4],
  ['of a logger is the time until the flush', { sender: SENDER, role: 'logger' }, 3],
  ['is 0 when nothing is written', { position: '0/30', sender: SENDER, wal: 0 }, 0],
  ["is the member's own figure if the upstream has none", {}, 60],
  ['grows while the upstream is silent', { sender: SENDER, report: { heardMs: 9_000 } }, 9_000],
  ['is unknown without a stream', { report: { streamingFrom: null, lagMs: 0 } }, null],
])('the lag %s', (_, given, lagMs) => {
  expect(measured(given)['n2']?.lagMs).toBe(lagMs);
});

test('an old report is not shown', () => {
  expect(Object.keys(measured({ now: 4_000 }))).toEqual(['n1']);
});
