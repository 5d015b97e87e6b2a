import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { Row } from '../lib/bench.ts';
import { machineFacts } from '../lib/machine.ts';
import { PAGE } from './all.ts';
import { of, over } from './figures.ts';
import { render, withSection, type Section } from './render.ts';
import { SECTIONS } from './sections.ts';

const [ours, peer] = [of('tps', { way: 'ours' }), of('tps', { way: 'peer' })];
const SECTION: Section = {
  command: 'router',
  tables: [{ by: { load: 'load' }, cells: { ours, ratio: over(ours, peer) } }],
  faults: ['missing'],
};
const machine = { ...machineFacts(), cpus: 2, cpu: 'Intel(R) Xeon(R) Processor', kernel: '6.18.5' };
const shown = (...rows: Row[][]): string =>
  render(SECTION, { command: 'router --rounds 3', machine, rows: rows.flat() });
const rounds = (way: string, values: number[], more: Row = {}): Row[] =>
  values.map((tps, i) => ({ load: 'reads', way, round: i + 1, tps, ...more }));
const OURS = rounds('ours', [90_000, 12_345, 100]);

test('a table has medians, its command and its machine', () => {
  const writes = rounds('ours', [1, 2, 3], { load: 'writes' });
  expect(shown(OURS, rounds('peer', [20_000, 1, 30_000]), writes)).toBe(`| load | ours | ratio |
| --- | --- | --- |
| reads | 12,300 | 0.62 |
| writes | 2 |  |

\`router --rounds 3\` on 2 cores of Intel Xeon, Linux 6.18.`);
});

test.each([
  ['two rounds', rounds('peer', [1, 2]), '"ratio" needs 3 rounds, but has 2'],
  ['three values of one round', rounds('peer', [1, 2, 3], { round: 1 }), 'but has 1'],
  ['a round without a value', rounds('peer', [1, 2, NaN]), 'but has 2'],
  ['an absent peer', [], 'but has 0'],
  ['lost commits', rounds('peer', [1, 2, 3], { missing: 1 }), '"missing" must be 0'],
])('a table with %s is refused', (_, rows, message) => {
  expect(() => shown(OURS, rows)).toThrow(message);
});

test('a long benchmark may have a single round', () => {
  const rows = [...rounds('ours', [3]), ...rounds('peer', [2])];
  const text = render({ ...SECTION, rounds: 1 }, { command: 'router', machine, rows });
  expect(text).toContain('| reads | 3 | 1.5 |');
});

test('only the text between the markers is replaced', () => {
  const page = 'a\n<!--x-y-->b<!--/x-y-->\n<!--x-->old<!--/x-->\nc';
  expect(withSection(page, 'x', '$&')).toBe(page.split('old').join('\n\n$&\n\n'));
  expect(() => withSection(page, 'y', '')).toThrow('lacks the markers');
});

test('the page has the markers of each section once', () => {
  const marked = [...readFileSync(PAGE, 'utf8').matchAll(/<!--(\S+)-->/g)].map(([, name]) => name);
  expect(marked).toEqual(Object.keys(SECTIONS).flatMap((name) => [name, `/${name}`]));
});
