import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { HOUR_MS, POINT_MS, type Point, type Spread } from '../../../model/history.ts';
import { collect, type Source } from './collect.ts';
import { downsample } from './downsample.ts';

const point = (time: number, writes: Spread = 1): Point => ({
  time,
  groups: { main: { '': [writes], n1: [writes, null, 3], n2: [null, 2] }, other: { '': [999] } },
});
const AXIS = { group: 'main', from: 0, stepMs: 20_000, steps: 3, now: 0 };

test('a step has the mean and the extremes of its points, and unknown time is a gap', async () => {
  const history = await downsample(
    [point(0, [90, 0, 100]), point(10_000, 110), point(40_000)],
    AXIS,
  );
  expect(history.group).toEqual({
    writes: { mean: [100, null, 1], low: [0, null, 1], high: [110, null, 1] },
  });
  expect(Object.keys(history.members['n1']!)).toEqual(['writes', 'sessions']);
  expect(history.until).toBe(50_000);
});

test('only the wanted group and member are given', async () => {
  const { members } = await downsample([point(0)], { ...AXIS, member: 'n2' });
  expect(Object.keys(members)).toEqual(['n2']);
  for (const group of ['none', 'constructor'])
    expect(await downsample([point(0)], { ...AXIS, group })).toMatchObject({ until: null });
});

test('a stop of one second shows at every zoom', () =>
  fc.assert(
    fc.property(fc.nat(359), fc.integer({ min: 1, max: 360 }), async (stop, zoom) => {
      const points = Array.from({ length: 360 }, (_, i) =>
        point(i * POINT_MS, i === stop ? [900, 0, 1000] : 1000),
      );
      const steps = Math.ceil(360 / zoom);
      const { group } = await downsample(points, { ...AXIS, stepMs: zoom * POINT_MS, steps });
      expect(group.writes?.low.flatMap((low, i) => (low === 0 ? i : []))).toEqual([
        Math.floor(stop / zoom),
      ]);
    }),
  ));

/** A host that has points for these times, and counts how often it is asked. */
function host(times: number[] | Error, ...damaged: string[]): Source & { asked: number } {
  const source = async (from: number): Promise<string[]> => {
    counted.asked += 1;
    if (times instanceof Error) throw times;
    const hour = times.filter((time) => time >= from && time - (time % HOUR_MS) <= from);
    return [...damaged, ...hour.map((time) => JSON.stringify(point(time)))];
  };
  const counted = Object.assign(source, { asked: 0 });
  return counted;
}

/** Four points, two on each side of a full hour. */
const TIMES = [-2, -1, 0, 1].map((i) => HOUR_MS + i * POINT_MS);

async function collected(...sources: Source[]): Promise<number[]> {
  const range = { from: TIMES[0]!, to: TIMES[3]! + POINT_MS, now: 2 * HOUR_MS };
  const times: number[] = [];
  for await (const { time } of collect(sources, range)) times.push(time);
  return times.sort((a, b) => a - b);
}

test('other hosts are not asked if the first has all points', async () => {
  const other = host(TIMES);
  expect(await collected(host([...TIMES, 2 * HOUR_MS - POINT_MS]), other)).toEqual(TIMES);
  expect(other.asked).toBe(0);
});

test('other hosts fill the gaps, and damaged lines are skipped', async () => {
  const torn = [`{"time":${HOUR_MS},"gro`, `{"time":${HOUR_MS},"groups":5}`];
  const dead = host(new Error('dead'));
  const sources = [host([TIMES[0]!], ...torn), dead, host(TIMES.slice(0, 3)), host(TIMES.slice(2))];
  expect(await collected(...sources)).toEqual(TIMES);
  expect(dead.asked).toBe(1);
});

test('if no host answers, that is an error and not an empty day', async () => {
  await expect(collected(host(new Error('dead')), host(new Error('dead')))).rejects.toThrow('dead');
});
