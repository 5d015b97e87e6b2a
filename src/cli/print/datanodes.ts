/** Formats the rows and the load of datanodes for `pgorbit status`. */
import type { DatanodeLoad } from '../../control/shards/load.ts';
import { formatBytes } from '../../control/units.ts';
import { renderTable, type Column } from './table.ts';

const figure = (
  title: string,
  key: Exclude<keyof DatanodeLoad, 'name' | 'error'>,
  format = (value: number) => value.toLocaleString('en-US'),
): Column<DatanodeLoad> => ({
  title,
  align: 'right',
  value: (row) => (row[key] === undefined ? '' : format(row[key])),
});

const COLUMNS: Column<DatanodeLoad>[] = [
  { title: 'datanode', value: ({ name }) => name },
  figure('rows', 'rows'),
  figure('size', 'bytes', formatBytes),
  figure('sessions', 'sessions'),
  figure('active', 'active'),
  figure('writes/s', 'writesPerSecond'),
  { title: 'note', value: ({ error = '' }) => error },
];

export const renderDatanodes = (
  datanodes: readonly DatanodeLoad[],
  leaving: readonly string[] = [],
): string =>
  renderTable(COLUMNS, [
    ...datanodes,
    ...leaving.map((name) => ({ name, error: 'it is being deleted' })),
  ]);
