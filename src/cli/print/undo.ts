/** Formats mistakes, and what an undo has brought back. All names in them are users' text. Pure. */
import { isNamed } from '../../backup/mistakes/table-name.ts';
import { formatTime } from '../../common/units.ts';
import { mergesOf } from '../../model/compat.ts';
import {
  STATEMENTS,
  type Mistake,
  type MistakeList,
  type Undone,
  type UndoneState,
} from '../../model/mistake.ts';
import { printable, printableSql } from '../../system/printable.ts';
import { renderTable } from './table.ts';

const MOST_NAMED = 3;
/** Longer SQL is left to --sql. */
const MOST_SQL_LINES = 60;

export const count = (rows: number): string => rows.toLocaleString('en-US');
export const rowsOf = (rows: number): string => `${count(rows)} ${rows === 1 ? 'row' : 'rows'}`;

const statementsOf = ({ losses }: Mistake): string =>
  Object.entries(STATEMENTS)
    .flatMap(([kind, statement]) => (losses.some((one) => one.kind === kind) ? statement : []))
    .join(', ');

function namesOf({ tables, losses }: Mistake, first: string): string {
  const schemas = losses.flatMap(({ kind, name }) =>
    kind === 'drop-schema' || kind === 'unlink-large-objects' ? name : [],
  );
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

const NOTES: Record<UndoneState, string> = {
  unmerged: 'not merged yet',
  partly: 'partly undone',
  fully: 'undone',
};

const noteOn = ({ undone, undoes }: Mistake): string =>
  [undoes && `the merge of ${undoes[0]}${undoes.length > 1 ? ', …' : ''}`, undone && NOTES[undone]]
    .filter(Boolean)
    .join('; ');

/** @param first the table that is named before the others */
export const renderMistakes = (mistakes: readonly Mistake[], first = ''): string =>
  renderTable(mistakes, (mistake) => ({
    id: mistake.id,
    time: formatTime(mistake.time, 's'),
    database: printable(mistake.database),
    what: statementsOf(mistake),
    rows: { right: mistake.rows === null ? '' : count(mistake.rows) },
    tables: namesOf(mistake, first),
    note: noteOn(mistake),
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
          omitted > 0 &&
            `Older ones not shown: ${count(omitted)}. --table, --exclude-table and --rows list fewer.`,
          '`pgorbit undo ID --merge` brings back what one of them has destroyed.',
        ];
  return `${lines.filter(Boolean).join('\n')}\n`;
}

export const block = (title: string, lines: string[]): string[] =>
  lines.length === 0 ? [] : [`${title}:\n${lines.map((line) => `  ${line}\n`).join('')}`];

/** Many objects with the same reason share a line. */
function missingLines(missing: Undone['missing']): string[] {
  const byReason = new Map<string, string[]>();
  for (const { name, reason } of missing)
    byReason.set(reason, [...(byReason.get(reason) ?? []), name]);
  return [...byReason].flatMap(([reason, names]) =>
    (names.length > MOST_NAMED ? [names.join(', ')] : names).map((name) =>
      printable(`${name}: ${reason}`),
    ),
  );
}

const restoredBlock = ({ database, restored }: Undone): string[] =>
  block(
    restored[0]?.kind === 'database' ? 'Back' : `Back in database ${printable(database)}`,
    restored.map(({ kind, name, rows }) =>
      kind === 'large objects'
        ? `${count(rows!)} large ${rows === 1 ? 'object' : 'objects'}`
        : `${kind} ${printableSql(name)}${rows === null ? '' : ` (${rowsOf(rows)})`}`,
    ),
  );

const missingBlocks = ({ missing, commands = [] }: Undone): string[] => [
  ...block('Not brought back', missingLines(missing)),
  ...block('pg_dump brings back the other kinds of objects', commands.map(printable)),
];

/** What has happened before a merge. */
export const renderReturned = (undone: Undone): string =>
  [...restoredBlock(undone), ...missingBlocks(undone)].map((text) => `${text}\n`).join('');

/** The SQL is first, so that the rest stays on the screen. @param command the one that has run */
export function renderUndone(undone: Undone, command: string): string {
  const { database, beside } = undone;
  const sql = (text: string | null): string[] =>
    text === null ? [] : printableSql(text.trimEnd().replace(/;?$/, ';')).split('\n');
  const lines = mergesOf(undone).flatMap(sql);
  const isLong = undone.merge !== undefined && lines.length > MOST_SQL_LINES;
  const blocks = [
    ...block(
      'To compare',
      beside.flatMap(({ compare }) => sql(compare)),
    ),
    ...block(
      isLong
        ? "This prints SQL with which the tables' owner merges by hand"
        : "To merge by hand, as the tables' owner",
      isLong ? [`${printable(command)} --sql`] : lines,
    ),
    ...restoredBlock(undone),
    ...missingBlocks(undone),
    ...block(
      `Unchanged in database ${printable(database)}`,
      beside.map(
        ({ table, name, rows, merge }) =>
          `${printableSql(table)}: what it had before is in ${printableSql(name)} (${rowsOf(rows)})${merge === null ? ', and has to be merged by hand' : ''}`,
      ),
    ),
    ...block(
      'This puts the rows back, and needs no new copy',
      undone.merge ? [`${printable(command)} --merge`] : [],
    ),
  ];
  return blocks.join('\n') || 'There was nothing to bring back.\n';
}
