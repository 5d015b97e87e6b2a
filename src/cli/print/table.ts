import { displayWidth, padEnd, padStart } from '../../system/width.ts';

/** The cells of a row, keyed by column title. A cell `{ right: text }` is right-aligned. */
export type Cells = Record<string, string | { right: string }>;

/**
 * Formats rows as a table with upper-case titles and two spaces between columns. Columns without
 * any content are omitted.
 */
export function renderTable<Row>(
  rows: readonly Row[],
  cellsOf: (row: Row) => Cells,
  indent = '',
): string {
  const table = rows.map(cellsOf);
  const columns = Object.entries(table[0] ?? {}).flatMap(([title, first]) => {
    const cells = table.map(({ [title]: cell = '' }) =>
      typeof cell === 'string' ? cell : cell.right,
    );
    if (cells.every((cell) => cell === '')) return [];
    const width = Math.max(displayWidth(title), ...cells.map(displayWidth));
    const pad = typeof first === 'string' ? padEnd : padStart;
    return [[title.toUpperCase(), ...cells].map((cell) => pad(cell, width))];
  });
  const lines = (columns[0] ?? []).map((_, i) => columns.map((column) => column[i]).join('  '));
  return lines.map((line) => `${indent}${line.trimEnd()}\n`).join('');
}
