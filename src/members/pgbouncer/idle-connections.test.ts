import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { PgBouncerConfig } from '../../contract/router.ts';
import type { TextRow } from '../../wire/rows.ts';
import { ceilingOf, type Room } from './decisions.ts';
import { IdleConnections } from './idle-connections.ts';

beforeEach(() => void vi.useFakeTimers({ toFake: ['performance'] }));
afterEach(() => void vi.useRealTimers());

const CONNECTIONS = 26;
const USUAL = { server_idle_timeout: '20', server_lifetime: '40' };
const NEAR = { ...USUAL, server_idle_timeout: '0.2' };
const OVER = { ...NEAR, server_lifetime: '0' };
const ROOMY: Room = { free: 70, all: 100 };
const TIGHT: Room = { free: 10, all: 100 };

const tenants = (count: number, state = 'idle'): TextRow[] =>
  Array.from({ length: count }, (_, i) => ({ database: `t${i}`, user: `t${i}`, state }));
const ofOnePool = (count: number): TextRow[] =>
  Array.from({ length: count }, () => ({ database: 'shop', user: 'app', state: 'idle' }));

function pgBouncer(isRenewing = () => false) {
  const settings: Record<string, string> = { ...USUAL };
  const commands: string[] = [];
  let servers: TextRow[] = [];
  const config = {
    connections: CONNECTIONS,
    pgbouncer: { settings: { server_lifetime: '40' } as Record<string, string> },
  } as PgBouncerConfig;
  const idle = new IdleConnections(
    config,
    async (sent) => {
      for (const command of [sent].flat()) {
        commands.push(command);
        const [, name, value] = /^SET (\w+) = '(.*)'$/.exec(command) ?? [];
        if (name !== undefined) settings[name] = value!;
      }
      return servers;
    },
    isRenewing,
  );
  /** @returns the settings after the supervisor has seen these connections */
  async function look(ms: number, shown: TextRow[], room: Room, pairs = 1_000) {
    vi.advanceTimersByTime(ms);
    servers = shown;
    await idle.trim(pairs, room);
    return { ...settings };
  }
  return { look, settings, commands };
}

test('a rush of pools is stopped well below the limit, also after a RELOAD', async () => {
  const { look, settings } = pgBouncer();
  expect(await look(0, tenants(13), ROOMY)).toEqual(USUAL);
  expect(await look(50, tenants(14), ROOMY)).toEqual(OVER);
  Object.assign(settings, USUAL);
  expect(await look(50, tenants(14), ROOMY)).toEqual(OVER);
  expect(await look(50, tenants(2), ROOMY)).toEqual(NEAR);
  expect(await look(600, tenants(2), ROOMY)).toEqual(USUAL);
});

test('busy pools keep their connections while logins are about to be ended', async () => {
  let isRenewing = false;
  const { look } = pgBouncer(() => isRenewing);
  expect(await look(0, tenants(14), ROOMY)).toEqual(OVER);
  isRenewing = true;
  expect(await look(50, tenants(14), ROOMY)).toEqual(NEAR);
});

test('pools that arrive slowly get the short timeout first', async () => {
  const { look } = pgBouncer();
  const seen = [];
  for (const count of [10, 19, 20, 26, 27]) seen.push(await look(1_000, tenants(count), TIGHT));
  expect(seen).toEqual([USUAL, USUAL, NEAR, NEAR, OVER]);
});

test('a few pools too many keep their connections while the server has room', async () => {
  const { look } = pgBouncer();
  await look(0, tenants(30), ROOMY);
  expect(await look(1_000, tenants(30), { ...ROOMY })).toEqual(USUAL);
  expect(await look(1_000, tenants(30), TIGHT)).toEqual(OVER);
});

test('large or busy pools never pay a login for each transaction', async () => {
  const { look } = pgBouncer();
  expect(await look(0, [...ofOnePool(40), ...tenants(2)], TIGHT)).toEqual(USUAL);
  expect(await look(50, tenants(40, 'active'), TIGHT)).toEqual(NEAR);
});

test('nothing is asked while all possible pools fit, except to restore the settings', async () => {
  const { look, commands } = pgBouncer();
  await look(0, [], ROOMY, CONNECTIONS);
  expect(commands).toEqual([]);
  expect(await look(50, tenants(30), ROOMY)).toEqual(OVER);
  expect(await look(1_000, [], ROOMY, CONNECTIONS)).toEqual(USUAL);
});

test.each([
  [1, 50],
  [3, 26],
  [15, 3],
])('%i PgBouncers with %i connections each can all borrow at once', (hosts, connections) => {
  for (let held = 0; held * hosts <= 85; held += 1) {
    const ceiling = ceilingOf(connections, held, { free: 95 - held * hosts, all: 100 });
    expect(ceiling).toBeGreaterThanOrEqual(connections);
    expect(ceiling * hosts).toBeLessThanOrEqual(85);
  }
});
