/**
 * Computes the SHOW commands of the database `pgorbit` from the rows of all workers. Columns that
 * pgbouncer has, too, have its names and units. Pure.
 */
import { hasDatabase, hasEndpoint } from './compat.ts';
import { newTotals } from './session/meter.ts';

type Row = Record<string, string | number | boolean | null>;
/** The rows of a SHOW command: all have the same columns. */
export type Table = Row[];

/** What a worker can be asked for. `LINKS` has a row for each server connection. */
export type Source =
  | 'CLIENTS'
  | 'ENDPOINTS'
  | 'SERVERS'
  | 'WORKERS'
  | 'TOTALS'
  | 'LINKS'
  | 'PROCESSES';

export interface Shown {
  /** Returns the rows of all workers. */
  read(source: Source): Promise<Table>;
  /** The settings for SHOW CONFIG. */
  settings: Row;
  version: string;
}

const TOTALS = Object.keys(newTotals());
const namesOf = (prefix: string): string[] =>
  TOTALS.map((name) => (prefix === '' && !name.includes('_') ? `bytes_${name}` : prefix + name));

/** The columns of the commands that may have no rows. */
export const COLUMNS: Record<string, string[] | undefined> = {
  CLIENTS:
    'user database address endpoint member state worker pid application_name wait_us port connect_time'.split(
      ' ',
    ),
  ENDPOINTS: ['endpoint', 'clients'],
  PROCESSES: ['group', 'member', 'server_pid', 'client_pid'],
  POOLS:
    'database user cl_active cl_waiting sv_active sv_idle sv_used sv_tested sv_login maxwait maxwait_us pool_mode'.split(
      ' ',
    ),
  STATS: ['database', ...namesOf('total_')],
  STATS_TOTALS: ['database', ...namesOf('')],
  DATABASES:
    'name host port database force_user pool_size pool_mode max_connections current_connections paused disabled'.split(
      ' ',
    ),
};

export function tablesOf({ read, settings, version }: Shown): Record<string, () => Promise<Table>> {
  const named = async (source: Source): Promise<Table> => (await read(source)).filter(hasDatabase);
  const rowOf = (command: string, values: Row[string][]): Row =>
    Object.fromEntries(COLUMNS[command]!.map((name, i) => [name, values[i]!]));
  const stats = (command: string) => async (): Promise<Table> =>
    groupsOf(await named('TOTALS'), 'database').map((rows) =>
      rowOf(command, [
        rows[0]!['database']!,
        ...TOTALS.map((name) => Math.round(sumOf(rows, name))),
      ]),
    );
  const users = async (): Promise<Table> => [
    ...(await named('CLIENTS')),
    ...(await named('LINKS')),
  ];
  return {
    CLIENTS: () => read('CLIENTS'),
    ENDPOINTS: async () => {
      const rows = await read('ENDPOINTS');
      if (!rows.every(hasEndpoint)) return [];
      return groupsOf(rows, 'endpoint').map((all) =>
        rowOf('ENDPOINTS', [all[0]!['endpoint']!, sumOf(all, 'clients')]),
      );
    },
    SERVERS: () => read('SERVERS'),
    PROCESSES: () => read('PROCESSES'),
    WORKERS: () => read('WORKERS'),
    STATS: stats('STATS'),
    STATS_TOTALS: stats('STATS_TOTALS'),
    POOLS: async () =>
      groupsOf(await users(), 'database', 'user').map((rows) => {
        const count = (...states: string[]): number => countOf(rows, ...states);
        const waited = rows.reduce((most, row) => Math.max(most, Number(row['wait_us'] ?? 0)), 0);
        const { database, user } = rows[0]!;
        const clients = [count('active', 'idle'), count('waiting', 'login')];
        const wait = [Math.floor(waited / 1e6), waited % 1e6];
        return rowOf('POOLS', [
          database!,
          user!,
          ...clients,
          count('used'),
          count('free'),
          0,
          0,
          0,
          ...wait,
          'transaction',
        ]);
      }),
    DATABASES: async () => {
      const paused = Number((await read('WORKERS')).some((row) => row['paused'] === true));
      const size = settings['connections']!;
      return groupsOf(await users(), 'database').map((rows) => {
        const name = rows[0]!['database']!;
        const open = countOf(rows, 'used', 'free');
        return rowOf('DATABASES', [
          name,
          null,
          null,
          name,
          null,
          size,
          'transaction',
          size,
          open,
          paused,
          0,
        ]);
      });
    },
    LISTS: async () => {
      const rows = await users();
      const lists = {
        databases: groupsOf(rows, 'database').length,
        users: groupsOf(rows, 'user').length,
        pools: groupsOf(rows, 'database', 'user').length,
        used_clients: countOf(rows, 'active', 'idle', 'waiting'),
        login_clients: sumOf(await read('WORKERS'), 'logging_in'),
        free_servers: countOf(rows, 'free'),
        used_servers: countOf(rows, 'used'),
      };
      return Object.entries(lists).map(([list, items]) => ({ list, items }));
    },
    CONFIG: async () =>
      Object.entries(settings).map(([name, value]) => ({
        name,
        value,
        changeable: 'yes',
      })),
    VERSION: async () => [{ version: `pgorbit ${version}` }],
  };
}

function groupsOf(rows: Table, ...columns: string[]): Table[] {
  const groups = Map.groupBy(rows, (row) => JSON.stringify(columns.map((name) => row[name])));
  return [...groups.values()];
}

const sumOf = (rows: Table, column: string): number =>
  rows.reduce((sum, row) => sum + Number(row[column] ?? 0), 0);

const countOf = (rows: Table, ...states: string[]): number =>
  rows.filter(({ state }) => states.includes(String(state))).length;
