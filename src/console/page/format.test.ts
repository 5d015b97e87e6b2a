import { expect, it } from 'vitest';
import { age, bytes, clock, count, day, duration, list, percent, zone } from './format.ts';
import { groupLink, parseRoute } from './route.ts';
import { inBoth } from './testing/demo.ts';

it('shows what is not known as a dash, never as 0', () => {
  for (const format of [count, bytes, percent, duration, age])
    expect([format(null), format(undefined)]).toEqual(['–', '–']);
  expect(percent(0 / 0)).toBe('–');
});

it('groups the digits of the whole part only', () => {
  expect(
    [count(999), count(1284), count(-1234567.891, 3)].map((text) => text.replaceAll('\u202f', '_')),
  ).toEqual(['999', '1_284', '-1_234_567.891']);
});

it.each([
  [4.4, '4 ms', '4 ms'],
  [999.6, '1 s', '1 秒'],
  [1080, '1.08 s', '1.08 秒'],
  [59_600, '1 min', '1 分钟'],
  [221_000, '3 min 41 s', '3 分钟 41 秒'],
  [3_605_000, '1 h', '1 小时'],
  [266_400_000, '3 d 2 h', '3 天 2 小时'],
])('shows %d ms as %s', (ms, ...both) => {
  expect(inBoth(() => duration(ms))).toEqual(both);
});

it("shows times in the browser's zone, and names it", () => {
  const time = new Date(2026, 11, 17, 0, 5, 9, 20).getTime();
  expect(clock(time, 'ms')).toBe('00:05:09.020');
  expect(Date.parse(`17 Dec 2026 00:05:09 ${zone(time)}`)).toBe(time - 20);
  expect(inBoth(() => [0, 600_000, 8 * 86_400_000].map((back) => day(time - back, time)))).toEqual([
    ['Today', 'Yesterday', '9 Dec'],
    ['今天', '昨天', '12月9日'],
  ]);
});

it('lists names', () => {
  expect(inBoth(() => list(['a', 'b', 'c'], 'or'))).toEqual(['a, b or c', 'a、b 或 c']);
});

it('reads the addresses that it writes, and leads from others to the overview', () => {
  expect(parseRoute(groupLink('dn1', 'member', 'a/b?c'), null)).toEqual({
    view: 'member',
    args: ['a/b?c'],
    group: 'dn1',
  });
  expect(parseRoute('#events/%E0', 'gtm')).toEqual({ view: 'events', args: ['%E0'], group: 'gtm' });
  expect(parseRoute('#constructor/x', null)).toEqual({ view: 'overview', args: [], group: null });
});
