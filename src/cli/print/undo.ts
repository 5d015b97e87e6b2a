/** Formats mistakes, and what an undo has brought back. All names in them are users' text. Pure. */
import { isNamed } from '../../backup/mistakes/table-name.ts';
import { formatTime } from '../../common/units.ts';
import { STATEMENTS, type Mistake, type MistakeList, type Undone } from '../../model/mistake.ts';
import { printable, printableSql } from '../../system/printable.ts';
import { renderTable } from './table.ts';

const MOST_NAMED = 3;

const count = (rows: number): string => rows.toLocaleString('en-US');
const rowsOf = (rows: number): string => `${count(rows)} ${rows === 1 ? 'row' : 'rows'}`;

const statementsOf = ({ losses }: Mistake): string =>
  Object.entries(STATEMENTS)
    .flatMap(([kind, statement]) => (losses.some((one) => one.kind === kind) ? statement : []))
    .join(', ');

function namesOf({ tables, losses }: Mistake, first: string): string {
  const schemas = losses.flatMap(({ kind, name }) => (kind === 'drop-schema' ? name : []));
  const all = [
    ...new Set([
      ...tables.filter((name) => isNamed(name, first)),
      ...(tables.length > 0 ? tables : schemas),
    ]),
  ];
  const named = all.slice(0, MOST_NAMED).map((name) => {
    const columns = losses.flatMap((one) => (one.name === name ? one.columns : []));
    return printableSql(name) + (columns.length > 0 ? ` (${printable(columns.join(', '))})` : '');
  });
  return named.join(', ') + (all.length > MOST_NAMED ? ` and ${all.length - MOST_NAMED} more` : '');
}

/** @param first the table that is named before the others */
export const renderMistakes = (mistakes: readonly Mistake[], first = ''): string =>
  renderTable(mistakes, (mistake) => ({
    id: mistake.id,
    time: formatTime(mistake.time, 's'),
    database: printable(mistake.database),
    what: statementsOf(mistake),
    rows: { right: mistake.rows === null ? '' : count(mistake.rows) },
    tables: namesOf(mistake, first),
  }));

export function renderList(
  { mistakes, omitted, since }: MistakeList,
  { rows, table, ...asked }: { since: number; rows: number; table?: string },
): string {
  const isCut = Date.parse(since) > asked.since;
  const from = `${formatTime(since, 's')}${isCut ? '; no backup leads to an earlier time' : ''}`;
  const lines =
    mistakes.length === 0
      ? [
          `No mistake was found since ${from}.`,
          !isCut && '--since searches further back.',
          rows > 1 && `--rows lists a DELETE or UPDATE of fewer than ${rowsOf(rows)}.`,
        ]
      : [
          renderMistakes(mistakes, table),
          `The search began at ${from}.`,
          omitted > 0 && `Older ones not shown: ${count(omitted)}. --table and --rows list fewer.`,
          '`pgorbit undo ID` brings back what one of them has destroyed.',
        ];
  return `${lines.filter(Boolean).join('\n')}\n`;
}

export function renderUndone({ database, restored, beside, missing }: Undone): string {
  const where = `database ${printable(database)}`;
  const block = (title: string, lines: string[]): string[] =>
    lines.length === 0 ? [] : [`${title}:\n${lines.map((line) => `  ${line}\n`).join('')}`];
  const sql = (text: string | null): string[] =>
    text === null ? [] : printableSql(text.trimEnd().replace(/;?$/, ';')).split('\n');
  const blocks = [
    ...block(
      restored[0]?.kind === 'database' ? 'Back' : `Back in ${where}`,
      restored.map(
        ({ kind, name, rows }) =>
          `${kind} ${printableSql(name)}${rows === null ? '' : ` (${rowsOf(rows)})`}`,
      ),
    ),
    ...block(
      `Unchanged in ${where}`,
      beside.map(
        ({ table, name, rows, merge }) =>
          `${printableSql(table)}: what it had before is in ${printableSql(name)} (${rowsOf(rows)})${merge === null ? ', and has to be merged by hand' : ''}`,
      ),
    ),
    ...block(
      'To compare',
      beside.flatMap(({ compare }) => sql(compare)),
    ),
    ...block(
      beside.length > 1 ? 'To merge, in this order' : 'To merge',
      beside.flatMap(({ merge }) => sql(merge)),
    ),
    ...block(
      'A merge can skip rows. Read its warnings, compare again, and until all is right, keep',
      beside.map(({ name }) => printableSql(name)),
    ),
    ...block(
      'Not brought back',
      missing.map(({ name, reason }) => printable(`${name}: ${reason}`)),
    ),
  ];
  return blocks.join('\n') || 'There was nothing to bring back.\n';
}
