/** Turns a measurement into Markdown, and puts it between its markers in docs/benchmarks.md. */
import type { Row } from '../lib/bench.ts';
import type { Machine } from '../lib/machine.ts';
import { linesOf, type Table } from './figures.ts';

export const LEAST_ROUNDS = 3;

/** One run of a benchmark, and what the page shows of it. */
export interface Section {
  /** The arguments of `npm run bench`, without `--rounds`. */
  command: string;
  /** The default is LEAST_ROUNDS. Only a round of over five minutes justifies fewer. */
  rounds?: number;
  tables: Table[];
  /** Columns that count what must never happen, such as lost commits. */
  faults?: string[];
}

export interface Measurement {
  command: string;
  machine: Machine;
  rows: Row[];
}

/** @throws if the run had a fault, a column has no figure, or a figure has too few rounds */
export function render(
  { tables, faults = [], rounds = LEAST_ROUNDS }: Section,
  { command, machine, rows }: Measurement,
  leastRounds = Math.min(rounds, LEAST_ROUNDS),
): string {
  for (const column of faults) {
    const count = rows.reduce((sum, row) => sum + Number(row[column] ?? 0), 0);
    if (count !== 0) throw new Error(`the column "${column}" must be 0, but adds up to ${count}`);
  }
  const parts = tables.map((table) => renderTable(table, rows, leastRounds));
  return [...parts, `\`${command}\` on ${describeMachine(machine)}.`].join('\n\n');
}

function renderTable(table: Table, rows: readonly Row[], leastRounds: number): string {
  const lines = linesOf(table, rows);
  for (const [i, heading] of Object.keys(table.cells).entries()) {
    const rounds = lines.flatMap(({ figures }) => figures[i]?.rounds ?? []);
    const fewest = rounds.length === 0 ? 0 : Math.min(...rounds);
    if (fewest < leastRounds)
      throw new Error(`"${heading}" needs ${leastRounds} rounds, but has ${fewest}`);
  }
  const headings = [...Object.keys(table.by ?? {}), ...Object.keys(table.cells)];
  return [
    headings,
    headings.map(() => '---'),
    ...lines.map(({ names, figures }) => [
      ...names,
      ...figures.map((figure) => (figure === null ? '' : digits(figure.value))),
    ]),
  ]
    .map((fields) => `| ${fields.join(' | ')} |`)
    .join('\n');
}

const digits = (value: number): string =>
  value.toLocaleString('en-US', { maximumSignificantDigits: Math.abs(value) < 1 ? 2 : 3 });

export function describeMachine({ cpus, cpu, kernel }: Machine): string {
  const model = cpu.replaceAll(/\((R|TM)\)| (Processor|CPU|@|\d+-Core)/g, '');
  return `${cpus} cores of ${model}, Linux ${kernel.split('.', 2).join('.')}`;
}

/** Replaces the text between `<!--NAME-->` and `<!--/NAME-->`. */
export function withSection(page: string, name: string, text: string): string {
  const [open, close] = [`<!--${name}-->`, `<!--/${name}-->`];
  const [from, to] = [page.indexOf(open), page.indexOf(close)];
  if (from === -1 || to < from) throw new Error(`the page lacks the markers ${open} and ${close}`);
  return `${page.slice(0, from)}${open}\n\n${text}\n\n${page.slice(to)}`;
}
