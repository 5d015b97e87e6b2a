/** What an undo has brought back, what it has not, and the SQL for the former rows. */
import type { JSX } from 'preact';
import { mergesOf } from '../../../../model/compat.ts';
import type { Undone } from '../../../../model/mistake.ts';
import { StateMark } from '../../common/marks.tsx';
import { rowsText } from '../../common/mistake.ts';
import { Command } from '../../common/parts.tsx';
import { texts } from '../../texts.ts';

const t = texts({
  en: {
    back: (database: string) => `Back in database ${database}`,
    kinds: {} as Record<string, string>,
    missing: 'Not brought back',
    former: (table: string) => `The former rows of ${table}`,
    beside: (name: string, rows: string, database: string) =>
      `The table itself is unchanged. The new table ${name} in database ${database} has ${rows}.`,
    compare: 'This compares the two:',
    merge: 'The SQL that merges by hand',
    dump: 'pg_dump brings back the other kinds of objects:',
  },
  zh: {
    back: (database) => `已找回到数据库 ${database}`,
    kinds: {
      database: '数据库',
      schema: '模式',
      table: '表',
      view: '视图',
      'large objects': '大对象',
    },
    missing: '未能找回',
    former: (table) => `${table} 原来的行`,
    beside: (name, rows, database) =>
      `原表没有改动。数据库 ${database} 中的新表 ${name} 有 ${rows}。`,
    compare: '比较两张表：',
    merge: '用于手工合并的 SQL',
    dump: '其他类型的对象可以用 pg_dump 找回：',
  },
});

export function BroughtBack({
  database,
  restored,
  missing,
  beside,
  commands,
  ...rest
}: Undone): JSX.Element {
  const sql = mergesOf({ ...rest, beside }).join('\n');
  return (
    <div class="undone">
      {restored.length > 0 && <h3>{t().back(database)}</h3>}
      {restored.map(({ kind, name, rows }) => (
        <p>
          <StateMark level="ok" /> {t().kinds[kind] ?? kind} <code>{name}</code>
          {rows !== null && ` · ${rowsText(rows)}`}
        </p>
      ))}
      {missing.length > 0 && <h3>{t().missing}</h3>}
      {missing.map(({ name, reason }) => (
        <p lang="en">
          <StateMark level="warn" /> <code>{name}</code>: {reason}
        </p>
      ))}
      {commands && (
        <>
          <p class="quiet">{t().dump}</p>
          <Command text={commands.join('\n')} />
        </>
      )}
      {beside.map(({ table, name, rows, compare }) => (
        <>
          <h3>{t().former(table)}</h3>
          <p>{t().beside(name, rowsText(rows), database)}</p>
          <p class="quiet">{t().compare}</p>
          <Command text={compare} />
        </>
      ))}
      {sql !== '' && (
        <details>
          <summary class="link">{t().merge}</summary>
          <Command text={sql} />
        </details>
      )}
    </div>
  );
}
