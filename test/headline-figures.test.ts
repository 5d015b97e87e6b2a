/** The figures of both READMEs are those of docs/benchmarks.md, rounded. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

const read = (page: string) => readFileSync(new URL(`../${page}`, import.meta.url), 'utf8');

/** The numbers in the rows of a benchmark's tables, in the column with this heading. */
function column(benchmark: string, heading: string, row = /./) {
  const [, section = ''] = read('docs/benchmarks.md').split(new RegExp(`<!--/?${benchmark}-->`));
  const [head = '', , ...rows] = section
    .match(/(?:^\|.*\n)+/gm)!
    .map((table) => table.trimEnd().split('\n'))
    .find(([first]) => first!.includes(`| ${heading} |`))!;
  const at = head.split('|').findIndex((cell) => cell.trim() === heading);
  return rows.filter((one) => row.test(one)).map((one) => Number(one.split('|')[at]));
}

const one = (digits: number, ...where: Parameters<typeof column>) =>
  column(...where)[0]!.toFixed(digits);

function range(digits: number, proxy: string) {
  const all = ['same', 'other'].flatMap((host) => column('stack', `ratio: ${proxy}, ${host} host`));
  return [Math.min(...all).toFixed(digits), Math.max(...all).toFixed(digits)];
}

const memory = (row: RegExp) => column('stack', 'memory, MB', row)[0]!;

test.each([
  ['README.md', 'What to expect'],
  ['README.zh-CN.md', '实际表现'],
])('%s has the measured figures', (page, heading) => {
  const section = read(page).split(`## ${heading}`)[1]!.split('\n## ')[0]!;
  expect(section.match(/(?<![\w.])\d+(?:\.\d+)?/g)).toEqual([
    one(1, 'failover', 'pgorbit', /postgres killed/),
    one(0, 'failover', 'pgorbit', /host lost/),
    // Each unit of pgbench's scale has 15 MB.
    (column('attach', 'scale')[0]! * 0.015).toFixed(1),
    one(1, 'attach', 'attach'),
    one(0, 'attach', 'pg_basebackup'),
    one(1, 'volume', 'ratio without'),
    one(1, 'volume', 'ratio with'),
    String(Math.ceil(column('sharing', 'by `df`')[0]!)),
    /(\d+) tables go from/.exec(read('docs/benchmarks.md'))![1],
    one(0, 'upgrade', 'measured pause'),
    ...range(2, 'PgBouncer'),
    (memory(/with PgBouncer/) / memory(/Patroni/)).toFixed(1),
    ...range(1, 'router'),
    (memory(/\| pgorbit \|/) / memory(/Patroni/)).toFixed(1),
  ]);
});
