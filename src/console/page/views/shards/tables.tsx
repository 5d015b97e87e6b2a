/** The lists of tables, and of transactions in doubt. */
import type { JSX } from 'preact';
import { shareOf, type InDoubt, type Shards, type Spread } from '../../../api/shards.ts';
import { StateMark } from '../../common/marks.tsx';
import { Command, Empty, Section, Table, type Column } from '../../common/parts.tsx';
import { age, bytes, count, DASH, list, percent } from '../../format.ts';
import { t } from './texts.ts';
import { cureFor, sqlCommand } from './verdict.ts';

const FIRST_TABLE = 'create table orders (id int primary key, item text) distribute by hash (id)';

function spreadWords({ method, nodes, rows }: Spread): string {
  if (method === 'replication') return t().same;
  if (rows === null) return DASH;
  if (rows === 0) return t().empty;
  const sorted = nodes.toSorted((a, b) => b.rows! - a.rows!);
  return [...new Set([sorted[0]!, sorted.at(-1)!])]
    .map((one) => `${one.name} ${percent(shareOf(one.rows, [rows]))}`)
    .join(', ');
}

interface TablesProps {
  cluster: string;
  gtm: string;
  shards: Shards;
  search: string;
  onSearch: (text: string) => void;
}

export function Tables({ search, onSearch, ...where }: TablesProps): JSX.Element {
  const { tables, counts } = where.shards;
  const names = t().columns;
  const columns: Column<Spread>[] = [
    { title: names.table, cell: ({ name }) => <code>{name}</code> },
    {
      title: names.by,
      wide: true,
      cell: ({ method, column }) => t().methods[method](column ?? ''),
    },
    { title: names.rows, figure: true, cell: ({ rows }) => count(rows) },
    { title: names.size, figure: true, wide: true, cell: (table) => bytes(table.bytes) },
    {
      title: names.spread,
      cell: (table) =>
        table.skew === null && table.unused.length === 0 ? (
          spreadWords(table)
        ) : (
          <details>
            <summary>
              <StateMark level="warn" />{' '}
              {table.unused.length > 0 ? t().notOn(list(table.unused)) : t().uneven}
              {table.method !== 'replication' && ` · ${spreadWords(table)}`}
            </summary>
            <Command text={cureFor(where, table)} />
          </details>
        ),
    },
  ];
  return (
    <Section
      title={t().tables}
      note={tables.length < counts.matching && t().first(tables.length, count(counts.matching))}
      end={
        counts.all > 10 && (
          <input
            type="search"
            maxLength={200}
            aria-label={t().search}
            placeholder={t().search}
            value={search}
            onInput={({ currentTarget }) => onSearch(currentTarget.value)}
          />
        )
      }
    >
      {counts.all === 0 ? (
        <Empty text={t().firstTable} command={sqlCommand(where, FIRST_TABLE)} />
      ) : tables.length === 0 ? (
        <Empty text={t().noMatch} />
      ) : (
        <Table label={t().tableList} columns={columns} rows={tables} keyOf={({ name }) => name} />
      )}
    </Section>
  );
}

export function Doubts({ oldest }: { oldest: readonly InDoubt[] }): JSX.Element {
  const names = t().columns;
  const columns: Column<InDoubt>[] = [
    { title: names.datanode, cell: ({ datanode }) => datanode },
    { title: t().database, cell: ({ database }) => database },
    { title: names.since, figure: true, cell: ({ ageMs }) => age(ageMs) },
    { title: names.gid, cell: ({ gid }) => <code>{gid}</code> },
  ];
  return (
    <Section title={t().doubtTitle}>
      <Table
        label={t().doubtList}
        columns={columns}
        rows={oldest}
        keyOf={({ datanode, gid }) => `${datanode} ${gid}`}
      />
    </Section>
  );
}
