import { expect, it } from 'vitest';
import { kindOf, type ServerChild } from '../../engine/children.ts';
import { type Look, ShutdownWatch, type Verdict } from './shutdown-watch.ts';

type Kind = ServerChild['kind'];
const child = (pid: number, kind: Kind, state: ServerChild['state'], runs = 0): ServerChild => ({
  pid,
  kind,
  state,
  runs,
  title: kind,
});

const isBackend = ({ kind }: ServerChild): boolean => kind === 'backend';

/** The first verdict that does more than remind backends, within ten minutes, and its time in seconds. */
function firstVerdict(at: (now: number) => Partial<Look>): [number, Verdict] | null {
  const watch = new ShutdownWatch();
  for (let now = 0; now <= 600_000; now += 250) {
    const verdict = watch.judge({
      now,
      children: [],
      isPostmasterSuspended: false,
      control: null,
      isAwaited: () => true,
      ...at(now),
    });
    const isReminder = verdict.do === 'terminate' && at(now).children!.some(isBackend);
    if (verdict.do !== 'wait' && !isReminder) return [now / 1000, verdict];
  }
  return null;
}

it.each<[string, Kind]>([
  ['postgres: checkpointer', 'writer'],
  ['postgres: main: checkpointer performing shutdown checkpoint', 'writer'],
  ['postgres: startup recovering 000000010000000000000003', 'writer'],
  ['/usr/bin/postgres -D data', 'writer'],
  ['postgres: walsender pgorbit_replication 10.0.0.2(4711) streaming 0/3000060', 'sender'],
  ['postgres: archiver archiving 000000010000000000000003', 'archiver'],
  ['postgres: io worker 1', 'other'],
  ['postgres: checkpointer shop [local] SELECT', 'backend'],
  ['postgres: autovacuum worker shop', 'backend'],
])('takes "%s" for a %s', (title, kind) => {
  expect(kindOf(title)).toBe(kind);
});

it.each(['sleeping', 'running', 'stopped', 'blocked'] as const)(
  'ends a backend that stays %s after 4 s',
  (state) => {
    const stuck = child(2, 'backend', state);
    expect(firstVerdict(() => ({ children: [child(1, 'writer', 'sleeping'), stuck] }))).toEqual([
      4,
      { do: 'end', stuck: [stuck] },
    ]);
  },
);

it('waits for backends that exit one after the other, or that use a slow disk', () => {
  const leaving = (now: number) =>
    Array.from({ length: Math.max(1, 11 - Math.floor(now / 3_000)) }, (_, pid) =>
      child(pid, 'backend', 'running'),
    );
  expect(firstVerdict((now) => ({ children: leaving(now) }))?.[0]).toBe(34);
  const writing = (now: number) => ({ children: [child(2, 'backend', 'blocked', now)] });
  expect(firstVerdict(writing)?.[0]).toBeGreaterThan(60);
});

it('does not count the time for which the agent was paused', () => {
  const paused = (now: number) => ({
    now: now === 0 ? 0 : now + 30_000,
    children: [child(2, 'backend', 'sleeping')],
  });
  expect(firstVerdict(paused)?.[0]).toBeGreaterThan(3);
});

it.each(['shutting down', 'in production', 'in archive recovery', 'shut down', null])(
  'never cuts a checkpointer short that writes while the control file says %s',
  (control) => {
    const children = (now: number) => [
      child(1, 'writer', 'blocked', Math.floor(now / 50_000)),
      child(2, 'sender', 'stopped'),
      child(3, 'archiver', 'sleeping'),
    ];
    expect(firstVerdict((now) => ({ control, children: children(now) }))).toBeNull();
  },
);

it('gives up a checkpoint that stands still', () => {
  const still = (state: ServerChild['state']) =>
    firstVerdict(() => ({ control: 'shutting down', children: [child(1, 'writer', state)] }));
  expect(still('blocked')).toMatchObject([60, { do: 'give-up' }]);
  expect(still('stopped')).toMatchObject([10, { do: 'give-up' }]);
});

it('waits after the checkpoint only for a follower that needs the WAL and takes it', () => {
  const sending = (runs: (now: number) => number, isAwaited: boolean) =>
    firstVerdict((now) => ({
      control: 'shut down',
      children: [child(2, 'sender', 'sleeping', runs(now))],
      isAwaited: () => isAwaited,
    }));
  const disconnect = { do: 'terminate', pids: [2] };
  expect(sending((now) => now, false)).toEqual([1, disconnect]);
  expect(sending(() => 0, true)).toEqual([4, disconnect]);
  expect(sending((now) => now, true)).toMatchObject([60, { do: 'give-up' }]);
});

it('ends a WAL sender that keeps the checkpoint from beginning', () => {
  const stuck = child(2, 'sender', 'stopped');
  const polling = (now: number) =>
    child(1, 'writer', now % 1_000 === 250 ? 'running' : 'sleeping', now);
  expect(
    firstVerdict((now) => ({ control: 'in production', children: [polling(now), stuck] })),
  ).toEqual([4, { do: 'end', stuck: [stuck] }]);
});

it('waits up to a minute for an archiver that works through a backlog, but not for one that fails', () => {
  const archiver = (title: (second: number) => string) =>
    firstVerdict((now) => ({
      control: 'shut down',
      children: [{ ...child(3, 'archiver', 'sleeping'), title: title(Math.floor(now / 1_000)) }],
    }));
  const segment = (number: number) => `00000001${String(number).padStart(16, '0')}`;
  expect(archiver((second) => `archiver archiving ${segment(second)}`)?.[0]).toBe(63);
  expect(
    archiver((second) => `archiver ${second % 2 ? 'failed on' : 'archiving'} ${segment(1)}`)?.[0],
  ).toBe(4);
});

it('waits 4 s for archive_command, and for a suspended postmaster', () => {
  const refused = (now: number) => (now % 500 === 0 ? [] : [child(now, 'backend', 'running')]);
  const archiving = (now: number) => ({
    control: 'shut down',
    children: [child(3, 'archiver', 'sleeping'), ...refused(now)],
  });
  expect(firstVerdict(archiving)).toMatchObject([4, { do: 'give-up' }]);
  expect(firstVerdict(() => ({ isPostmasterSuspended: true }))).toMatchObject([
    4,
    { do: 'give-up' },
  ]);
});
