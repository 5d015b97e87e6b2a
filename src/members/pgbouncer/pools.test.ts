import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { PgBouncerConfig } from '../../contract/router.ts';
import type { TextRow } from '../../wire/rows.ts';
import { Pools } from './pools.ts';

beforeEach(() => void vi.useFakeTimers({ toFake: ['performance'] }));
afterEach(() => void vi.useRealTimers());

const config = { connections: 2, waitMs: 120_000, pgbouncer: { settings: {} } } as PgBouncerConfig;
const pool = (database: string, user: string, more: TextRow): TextRow => ({
  database,
  user,
  ...Object.fromEntries(
    [
      'cl_waiting',
      'maxwait',
      'maxwait_us',
      'sv_active',
      'sv_idle',
      'sv_used',
      'sv_tested',
      'sv_login',
    ].map((name) => [name, '0']),
  ),
  ...more,
});

/** The seconds in which a command is sent, if the pools are tended once in each. */
async function secondsOf(
  command: RegExp,
  last: number,
  shown: (second: number) => Record<string, TextRow[]>,
): Promise<number[]> {
  const seconds: number[] = [];
  let second = 0;
  const pools = new Pools(config, async (sent) => {
    if (command.test(String(sent))) seconds.push(second);
    return shown(second)[String(sent)] ?? [];
  });
  for (; second <= last; second += 1) {
    await pools.tend(true);
    vi.advanceTimersByTime(1_000);
  }
  return seconds;
}

test.each([
  [0, [3]],
  [1, []],
])(
  'the clients of a refused role are ended, but not %i who waits in a login',
  async (waiting, seconds) => {
    const shown = (second: number) => ({
      'SHOW POOLS': [
        pool('shop', 'refused', { cl_waiting: '1', maxwait: String(second), maxwait_us: '5' }),
        pool('full', 'busy', { sv_active: '2' }),
        pool('full', 'new', { cl_waiting: String(waiting) }),
      ],
    });
    expect(await secondsOf(/^SET query_wait_timeout = \d/, 3, shown)).toEqual(seconds);
  },
);

test.each([
  [1, [3]],
  [15, []],
])(
  'logins without a pause that take %i s each end the clients in the seconds %j',
  async (each, seconds) => {
    const shown = (second: number) => ({
      'SHOW POOLS': [
        pool('shop', 'app', {
          cl_waiting: '1',
          maxwait: String(second),
          maxwait_us: '5',
          sv_login: '1',
        }),
      ],
      'SHOW SERVERS': [
        {
          database: 'shop',
          user: 'app',
          ptr: '1',
          connect_time: String(Math.floor(second / each)),
          close_needed: '0',
        },
      ],
    });
    const found = await secondsOf(/^SET query_wait_timeout = \d/, 100, shown);
    expect(found.slice(0, 1)).toEqual(seconds);
  },
);

test('a connection that PgBouncer has kept for twice its lifetime is retired', async () => {
  const shown = (second: number) => ({
    'SHOW SERVERS': [
      { database: 'slow', ptr: '1', connect_time: '0', close_needed: second > 51 ? '1' : '0' },
      {
        database: 'quick',
        ptr: '2',
        connect_time: String(Math.floor(second / 25)),
        close_needed: '0',
      },
    ],
  });
  expect(await secondsOf(/^RECONNECT/, 90, shown)).toEqual([51]);
});

test('a busy pool that is too large is replaced once, and not while another one logs in', async () => {
  const database = '数'.repeat(21);
  const shown = (second: number) => ({
    'SHOW POOLS': [
      pool(database, 'app', { cl_waiting: '5', maxwait_us: '5', sv_active: '2' }),
      pool('other', 'app', second < 2 ? { sv_login: '1' } : { sv_active: '1' }),
    ],
    'SHOW SERVERS': ['1', '2'].map((ptr) => ({
      database,
      user: 'app',
      ptr,
      close_needed: second > 2 ? '1' : '0',
    })),
  });
  expect(await secondsOf(/^RECONNECT$/, 5, shown)).toEqual([2]);
});
