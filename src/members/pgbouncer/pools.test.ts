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
  renewsAt = (_second: number) => false,
): Promise<number[]> {
  const seconds: number[] = [];
  let second = 0;
  const pools = new Pools(config, async (sent) => {
    if (command.test(String(sent))) seconds.push(second);
    // This lets the wait for logins run out.
    if (pools.isRenewing) vi.advanceTimersByTime(100);
    return shown(second)[String(sent)] ?? [];
  });
  for (; second <= last; second += 1) {
    if (renewsAt(second)) await pools.renew(['RECONNECT']);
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

test.for([
  { logins: 'fail at once', each: 1, ended: [3] },
  { logins: 'hang', each: 15, ended: [] },
  { logins: 'hang until pgorbit ends them', each: 4, isRenewed: true, ended: [] },
  { logins: 'each serve one client', each: 1, isServed: true, ended: [] },
])(
  'clients wait on unless logins without a pause fail: they $logins',
  async ({ each, isRenewed, isServed, ended }) => {
    const of = { database: 'shop', user: 'app' };
    const shown = (second: number) => ({
      'SHOW POOLS': [
        pool('shop', 'app', {
          cl_waiting: '1',
          maxwait: String(second),
          maxwait_us: '5',
          sv_login: '1',
        }),
      ],
      'SHOW CLIENTS': [{ ...of, state: 'waiting', ptr: isServed ? String(second) : 'first' }],
      'SHOW SERVERS': [
        { ...of, ptr: '1', connect_time: String(Math.floor(second / each)), close_needed: '0' },
      ],
    });
    const renewsAt = (second: number) => isRenewed === true && second % each === 0;
    const found = await secondsOf(/^SET query_wait_timeout = \d/, ended[0] ?? 100, shown, renewsAt);
    expect(found).toEqual(ended);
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
