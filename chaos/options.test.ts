import { expect, test } from 'vitest';
import { argumentsFor, readOptions } from './options.ts';

const seriesOf = (line: string) => readOptions(line.split(' '), [18, 15]).series;

test('a seed has the same cluster and round, whichever run it is part of', () => {
  const all = seriesOf('--rounds 60');
  expect(all.flatMap(({ rounds }) => rounds)).toHaveLength(60);
  for (const series of all)
    for (const round of series.rounds) {
      const alone = [{ ...series, rounds: [round] }];
      expect(seriesOf(`--rounds 1 --seed ${round.seed}`)).toEqual(alone);
      expect(seriesOf(argumentsFor(series, round))).toEqual(alone);
    }
});

test('each list of faults is a round', () => {
  const rounds = seriesOf('--faults wipe,isolate --faults storm').flatMap((one) => one.rounds);
  expect(rounds.map(({ kinds }) => kinds)).toEqual([['wipe', 'isolate'], ['storm']]);
});

test.each([
  ['--faults flood', 'there is no fault "flood"'],
  ['--faults wipe,revert-disk', 'a round can lose only one disk'],
  ['--faults wipe --topology shared', "the topology shared can't have wipe"],
  ['--topology ring', 'there is no topology "ring"'],
  ['--jobs 0', '"0" is not a whole number of at least 1'],
])('%s is refused', (line, message) => {
  expect(() => seriesOf(line)).toThrow(message);
});
