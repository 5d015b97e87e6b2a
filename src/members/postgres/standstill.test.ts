import { describe, expect, it } from 'vitest';
import type { Activity } from '../../system/activity.ts';
import { StallJudge, type Signs } from './standstill.ts';

const POSTMASTER = 1;
const WRITER = 2;
const idle: Activity = { state: 'sleeping', runs: 5 };
const blocked: Activity = { state: 'blocked', runs: 5 };
const committing = { flushed: '0/10', waiter: { pid: WRITER, forWal: true } };

type Look = Partial<Signs> & { head?: Activity; writer?: Activity };

/** Judges eleven looks, `stepMs` apart. */
function judged(lookAt: (n: number) => Look, stepMs = 500) {
  const judge = new StallJudge();
  for (let n = 0; n <= 10; n += 1) {
    const { head = idle, writer = idle, ...signs } = lookAt(n);
    judge.look({
      now: n * stepMs,
      postmaster: POSTMASTER,
      calledAfter: null,
      answer: { flushed: '0/10', waiter: null },
      activityOf: (pid) => (pid === POSTMASTER ? head : writer),
      blockedChildOf: () => (writer.state === 'blocked' ? WRITER : null),
      ...signs,
    });
  }
  return judge;
}

describe('a server', () => {
  it.each<[string, Look, string]>([
    ['its postmaster is stopped', { head: { state: 'stopped', runs: 5 } }, 'postmaster'],
    ['a connection does not wake its postmaster', { calledAfter: 5 }, 'postmaster'],
    ['its postmaster waits for the disk', { head: blocked }, 'disk'],
    ['a write of WAL does not end', { answer: committing, writer: blocked }, 'disk'],
    ['it does not answer and waits for the disk', { answer: null, writer: blocked }, 'disk'],
  ])('hangs if %s', (_, look, cause) => {
    expect(judged(() => look).stall).toEqual({ cause, forMs: 5_000 });
  });

  it.each<[string, (n: number) => Look]>([
    ['it is idle', () => ({})],
    ['it has no free connection', (n) => ({ answer: null, head: { ...idle, runs: n } })],
    [
      'it waits for a processor',
      () => ({
        answer: committing,
        head: { state: 'running', runs: 5 },
        writer: { state: 'running', runs: 5 },
      }),
    ],
    ['one write is slow', (n) => ({ answer: committing, writer: { ...blocked, runs: n } })],
    ['WAL is flushed', (n) => ({ answer: { ...committing, flushed: `0/${n}` }, writer: blocked })],
  ])('does not hang if %s', (_, look) => {
    expect(judged(look).stall).toBeNull();
  });

  it('needs a commit as proof if a process waits for another file', () => {
    const answer = { flushed: '0/10', waiter: { pid: WRITER, forWal: false } };
    const judge = judged(() => ({ answer, writer: blocked }));
    expect([judge.stall, judge.unconfirmedMs]).toEqual([null, 5_000]);
  });

  it('is not blamed for the time in which the observer did not run', () => {
    expect(judged(() => ({ head: blocked }), 60_000).stall?.forMs).toBe(10_000);
  });
});
