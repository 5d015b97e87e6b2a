import { appendFileSync, readFileSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import type { EventDraft } from '../../system/event.ts';
import { EventLog } from './event-log.ts';
import { flushes, rethrow, temporaryFolder } from '../../system/testing/fixtures.ts';

const draft = (message: string): EventDraft => ({ level: 'info', kind: 'member-joined', message });

let file: string;
beforeEach(() => {
  file = join(temporaryFolder(), 'events');
});
function open(options: { limit?: number } = {}): EventLog {
  const log = new EventLog({ file, host: 'h1', now: () => 0, onError: rethrow, ...options });
  onTestFinished(() => log.written());
  return log;
}
const messagesIn = (log: EventLog): string[] => log.after(0, 10).map((event) => event.message);

it('adds the time, a sequence number and the host to an event', () => {
  const log = open();
  expect(log.sequence).toBe(0);
  expect(log.append({ ...draft('n1 joined'), group: 'main', member: 'n1' })).toEqual({
    time: '1970-01-01T00:00:00.000Z',
    sequence: 1,
    host: 'h1',
    group: 'main',
    member: 'n1',
    level: 'info',
    kind: 'member-joined',
    message: 'n1 joined',
    operation: null,
  });
});

it('flushes the events, so that a power loss does not take those that led to it', async () => {
  const log = open();
  for (const message of ['one', 'two']) log.append(draft(message));
  expect(await flushes(file, () => log.written())).toBe(true);
});

it('returns the events after a sequence number, up to a limit', () => {
  const log = open();
  for (let n = 1; n <= 10; n++) log.append(draft(`event ${n}`));
  expect(log.after(7, 100).map((event) => event.sequence)).toEqual([8, 9, 10]);
  expect(log.after(0, 3).map((event) => event.sequence)).toEqual([1, 2, 3]);
  expect(log.after(10, 3)).toEqual([]);
});

it('continues the numbering after a restart, and still has the earlier events', async () => {
  const before = open();
  before.append(draft('before'));
  await before.written();
  const again = open();
  expect(again.append(draft('after')).sequence).toBe(2);
  expect(messagesIn(again)).toEqual(['before', 'after']);
});

it('ignores a line that is incomplete after a crash, and starts a new one', async () => {
  const first = open();
  first.append(draft('one'));
  first.append(draft('two'));
  await first.written();
  truncateSync(file, statSync(file).size - 10);
  const second = open();
  expect(messagesIn(second)).toEqual(['one']);
  second.append(draft('three'));
  await second.written();
  expect(messagesIn(open())).toEqual(['one', 'three']);
  appendFileSync(file, '\0\0\0');
  expect(open().sequence).toBe(2);
});

it('keeps two files of limited size, and continues the numbering', async () => {
  const log = open({ limit: 2_000 });
  for (let n = 1; n <= 1_000; n++) log.append(draft(`event ${n}`));
  await log.written();
  expect(statSync(file).size).toBeLessThanOrEqual(2_000);
  expect(statSync(`${file}.1`).size).toBeLessThanOrEqual(2_000);
  // A reopened log has only the events that are still in the two files.
  const sequences = open({ limit: 2_000 })
    .after(0, 1_000)
    .map((event) => event.sequence);
  expect(sequences.at(-1)).toBe(1_000);
  expect(sequences).toEqual(sequences.map((_, index) => sequences[0]! + index));
  expect(open({ limit: 2_000 }).append(draft('next')).sequence).toBe(1_001);
});

it('reads events from the files if they are no longer in memory', async () => {
  const log = open();
  for (let n = 1; n <= 500; n++) log.append(draft(`event ${n}`));
  await log.written();
  expect(log.after(0, 1_000).length).toBe(500);
  expect(log.after(2, 1).map((event) => event.message)).toEqual(['event 3']);
});

it('wakes waiting callers, and stops waiting when the caller aborts', async () => {
  const log = open();
  const waiting = log.wait(0, 60_000);
  const caller = new AbortController();
  const leaving = log.wait(0, 60_000, caller.signal);
  caller.abort();
  expect(await leaving).toEqual([]);
  log.append(draft('one'));
  expect((await waiting).map((event) => event.message)).toEqual(['one']);
  expect((await log.wait(0, 60_000)).length).toBe(1);
  expect(await log.wait(1, 1)).toEqual([]);
});

it('delivers new events to a caller whose sequence number is ahead of the log, as after a crash', async () => {
  const log = open();
  log.append(draft('one'));
  const waiting = log.wait(7, 60_000);
  log.append(draft('two'));
  expect((await waiting).map((event) => event.message)).toEqual(['two']);
});

it('still returns events that it could not write', async () => {
  const dir = temporaryFolder();
  const errors: unknown[] = [];
  const log = new EventLog({
    file: join(dir, 'missing', 'events'),
    host: 'h1',
    onError: (error) => errors.push(error),
  });
  log.append(draft('one'));
  expect(log.after(0, 10).length).toBe(1);
  await log.written();
  expect(errors).toEqual([expect.objectContaining({ code: 'ENOENT' })]);
});

it('writes one JSON document per line', async () => {
  const log = open();
  log.append(draft('two\nlines'));
  await log.written();
  expect(readFileSync(file, 'utf8').split('\n').length).toBe(2);
});

it('counts an event that repeats, and stores the count', async () => {
  const log = open();
  for (let n = 0; n < 50; n++) log.tell(draft('again'));
  log.flush('all');
  await log.written();
  expect(
    open()
      .after(0, 10)
      .map(({ sequence, count }) => [sequence, count]),
  ).toEqual([
    [1, undefined],
    [2, undefined],
    [3, undefined],
    [4, 47],
  ]);
});

it('copies a shared event once, also across a restart', async () => {
  const shared = { ...draft('set'), id: 'c', time: '2026-01-31T12:00:00.000Z', by: 'ann' };
  for (let starts = 0; starts < 2; starts++) {
    const log = open();
    log.copy(shared);
    log.copy(shared);
    expect(log.newest()).toMatchObject([{ ...shared, message: 'set (by ann)' }]);
    await log.written();
  }
});
