import { openAccount } from '../../system/account.ts';
import { mkdir } from 'node:fs/promises';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { silentLog } from '../../system/testing/silent-log.ts';
import { MACHINE, type Machine } from '../machine.ts';
import type { MemberEnvironment } from '../orders.ts';
import { Member } from './member.ts';
import type { Place } from '../../common/place.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';
import { createData, GOAL, ordersFor, placeOn } from '../testing/build.ts';
import { markerOf } from '../../volume/testing/marker.ts';
import { openStorage } from '../storage/open.ts';
import { examine } from './examine.ts';
import { startServer } from './steps/start.ts';
import { takeOver } from './steps/take-over.ts';

let place: Place;
beforeEach(() => {
  place = placeOn(temporaryFolder(), 'n2');
});

const environment = {
  machine: MACHINE,
  account: openAccount(null),
  volume: { ownTablespaces: async () => [] },
  secrets: { agent: { user: 'agent', password: '' } },
  log: silentLog(),
  current: () => true,
  lease: { leftIn: () => Infinity, grant: () => null, isAwaited: () => false },
  superseded: () => false,
  wake: () => undefined,
  progressed: () => undefined,
} as unknown as MemberEnvironment;

it('reports no process for a server that exits while the agent queries it', async () => {
  await createData(place);
  const fence = vi.fn<() => Promise<unknown>>(async () => ({ killed: 1, how: 'cgroup' }));
  let end = (): void => undefined;
  const exited = new Promise<void>((resolve) => (end = resolve));
  const machine = {
    ...MACHINE,
    findPostmaster: () => ({ id: { pid: 4711 }, exited, release: () => undefined }),
    connect: () => ({
      observe: () => {
        end();
        return exited.then(() => Promise.reject(new Error('the connection was closed')));
      },
      close: () => Promise.resolve(),
    }),
    fence,
  } as unknown as Machine;
  const member = new Member(
    place,
    { ...environment, machine },
    ordersFor('n2', { kind: 'remove' }),
  );
  expect(await examine(member)).toMatchObject({ process: 'none' });
  expect(fence).toHaveBeenCalled();
  expect(
    member.server.pid,
    'the member counts as running until its processes have ended',
  ).toBeNull();
});

it('does not blame the data for the errors of a server that has lost its storage', async () => {
  const log = `FATAL:  could not flush dirty data: Input/output error
LOG:  startup process (PID 7) exited with exit code 1`;
  const machine = { ...MACHINE, logSize: async () => log.length, readTail: async () => log };
  const member = new Member(place, { ...environment, machine }, ordersFor('n2', GOAL.follow));
  member.server.log.exited(false);
  expect(await member.server.log.failedStart()).toMatchObject({ inReplay: true });
  member.server.log.exited(false);
  await member.asUser.ended();
  expect(await member.server.log.failedStart()).toBeNull();
});

it('does not start a replica whose data were declared outdated during the start', async () => {
  await createData(place);
  const startPostgres = vi.fn<Machine['startPostgres']>();
  const machine = { ...MACHINE, startPostgres, openCgroup: async () => null };
  const member = new Member(place, { ...environment, machine }, ordersFor('n2', GOAL.follow));
  vi.spyOn(member.data, 'syncReservations').mockResolvedValue();
  vi.spyOn(member.configurator, 'write').mockImplementation(async () => {
    member.obey({ ...member.orders, record: { ...member.orders.record, incarnation: 2 } });
    return '';
  });
  await expect(startServer(member, 'standby')).rejects.toThrow('it needs new data');
  expect(startPostgres).not.toHaveBeenCalled();
});

it('reports former settings as soon as the server has been started with them', async () => {
  await createData(place);
  const postmaster = { id: { pid: process.pid }, exited: new Promise(() => undefined) };
  const machine = {
    ...MACHINE,
    startPostgres: async () => postmaster,
    openCgroup: async () => null,
  } as unknown as Machine;
  const member = new Member(place, { ...environment, machine }, ordersFor('n2', GOAL.follow));
  vi.spyOn(member.data, 'syncReservations').mockResolvedValue();
  vi.spyOn(member.configurator, 'write').mockResolvedValue('');
  await startServer(member, 'standby', { settings: { max_connections: '30' }, why: 'no memory' });
  expect(member.observer.problems.present).toMatchObject([{ code: 'former-settings' }]);
  member.observer.problems.forget();
  expect(member.observer.problems.present).toEqual([]);
});

/** n1 was the primary of term 1 on timeline 1. n2 and n3 were the candidates of the terms 2 and 3. */
function takeOverFrom(patch: object, leftWal: () => Promise<unknown>): Promise<void> {
  const defaults = { name: 'n1', term: 1, standbySignal: false, ownTerm: 1, timeline: 1 };
  const { name, term, standbySignal, ownTerm, timeline } = { ...defaults, ...patch };
  const machine = {
    ...MACHINE,
    readMarker: async (dir: string) => ({
      ...markerOf(name),
      term: dir === place.dir ? ownTerm : term,
    }),
    setFenced: async () => undefined,
    userOf: async () => null,
    fence: async () => ({ how: 'nothing-ran' }),
    openData: () => ({ look: async () => ({ standbySignal }), leftWal }),
  };
  const member = {
    place,
    environment: { machine },
    orders: {},
    storage: openStorage(
      place,
      { ...environment, machine: machine as unknown as Machine },
      () => member.orders,
    ),
    data: { newestTimeline: async () => timeline },
    now: () => 0,
    nowDoing: () => undefined,
    configurator: { reload: async () => undefined },
    observer: { observe: async () => undefined },
    // Because the server is not in recovery, the take-over returns before the promotion.
    sql: () => ({
      resumeReplay() {},
      replayed: async () => '0/1',
      isInRecovery: async () => false,
    }),
  } as unknown as Member;
  const predecessors = [{ member: name, host: 'h1' }];
  const goal = { ...GOAL.promote, predecessors, firstTried: { n2: 2, n3: 3 }, formerTimeline: 1 };
  return takeOver(member, goal, 4, new AbortController().signal);
}

it.each([
  ['ignores', 'a candidate that somebody has promoted by hand', { name: 'n3' }],
  ['replays', 'a candidate that pgorbit has promoted', { name: 'n3', term: 3 }],
  ['replays', 'a candidate that is still a standby', { name: 'n3', standbySignal: true }],
  ['ignores', 'a primary from which it has taken over before', { ownTerm: 2, timeline: 2 }],
  ['replays', 'a primary if the earlier take-over began no timeline', { ownTerm: 2 }],
  ['replays', 'a primary if pgorbit did not begin the later timeline', { timeline: 2 }],
])('a new primary %s the WAL of %s', async (does, _, patch) => {
  const leftWal = vi.fn<() => Promise<unknown>>(async () => ({ end: null, doubt: null }));
  await takeOverFrom(patch, leftWal);
  expect(leftWal).toHaveBeenCalledTimes(does === 'replays' ? 1 : 0);
});

it('needs the WAL of a failed candidate only if that may have been promoted', async () => {
  const gone = async () => ({ end: null, doubt: 'pg_wal contains no WAL segment' });
  await takeOverFrom({ name: 'n3', standbySignal: true }, gone);
  for (const writer of [{ name: 'n3', term: 3 }, { name: 'n1' }])
    await expect(takeOverFrom({ ...writer, standbySignal: true }, gone)).rejects.toMatchObject({
      code: 'wal-invalid',
    });
});

it('needs a new checkpoint after a switchover was cancelled', async () => {
  const member = new Member(place, environment, ordersFor('n2', GOAL.checkpoint));
  member.memory.noteCheckpoint();
  expect(await examine(member)).toMatchObject({ checkpointed: true });
  member.obey(ordersFor('n2', GOAL.primary));
  expect(await examine(member)).toMatchObject({ checkpointed: false });
});

describe('a member that is being removed', () => {
  it('ignores data that a new member of the same name creates after the removal', async () => {
    const member = new Member(place, environment, ordersFor('n2', { kind: 'remove' }));
    expect(await examine(member)).toMatchObject({ data: null, debris: false, aside: false });
    await createData(place);
    expect(await examine(member)).toMatchObject({ data: null, debris: false, aside: false });
    member.obey(ordersFor('n2', GOAL.follow));
    expect(await examine(member)).toMatchObject({ data: { incarnation: 1 } });
    // Having had orders for the new member, the agent applies a further removal to the new data.
    member.obey(ordersFor('n2', { kind: 'remove' }));
    expect(await examine(member)).toMatchObject({ data: { incarnation: 1 } });
  });

  it('still reports data that were set aside', async () => {
    await mkdir(`${place.dir}.aside-1`, { recursive: true });
    const member = new Member(place, environment, ordersFor('n2', { kind: 'remove' }));
    expect(await examine(member)).toMatchObject({ data: null, aside: true });
    expect(await examine(member)).toMatchObject({ data: null, aside: true });
  });
});
