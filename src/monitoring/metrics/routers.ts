/** The series about this host's routers and coordinators. Pools have pgbouncer_exporter's names. */
import { parseProxyId, plannedProxies } from '../../contract/proxies.ts';
import type { MetricFacts, RouterFacts, RouterRow, RouterTables } from './facts.ts';
import { family, OF_HOST, type Series } from './family.ts';

const groupOf = ({ report }: RouterFacts): string => parseProxyId(report.group).group;

const OF_ROUTER = {
  ...OF_HOST,
  group: groupOf,
  router: ({ report }: RouterFacts): string => report.group,
};

type Row = RouterFacts & { row: RouterRow };

const rowsOf =
  (table: keyof RouterTables) =>
  ({ routers }: MetricFacts): Row[] =>
    routers.flatMap((router) => router.tables?.[table].map((row) => ({ ...router, row })) ?? []);

const text =
  (name: string) =>
  ({ row }: Row): string =>
    row[name] ?? '';

const numberIn = (row: RouterRow, name: string): number => Number(row[name] ?? NaN);

const count =
  (name: string) =>
  ({ row }: Row): number =>
    numberIn(row, name);

const micros =
  (name: string) =>
  ({ row }: Row): number =>
    numberIn(row, name) / 1e6;

const longestWait = (row: RouterRow): number =>
  numberIn(row, 'maxwait') + numberIn(row, 'maxwait_us') / 1e6;

const inAllPools =
  (...names: string[]) =>
  ({ tables }: RouterFacts): number | undefined =>
    tables?.pools
      .flatMap((row) => names.map((name) => numberIn(row, name)))
      .reduce((sum, one) => sum + one, 0);

export const ROUTER_SERIES: Series[] = family(({ routers }) => routers, OF_ROUTER, {
  pgorbit_router_up: [
    "1 if it runs, and the agent's last login through it has worked.",
    ({ report }) => report.pid !== null && report.error === null,
  ],
  pgorbit_router_clients: ['The clients of all pools.', inAllPools('cl_active', 'cl_waiting')],
  pgorbit_router_waiting_clients: ['Those that wait for a server.', inAllPools('cl_waiting')],
  pgorbit_router_longest_wait_seconds: [
    'For how long the first of them has waited; 0 if none waits.',
    ({ tables }) => tables?.pools.reduce((most, row) => Math.max(most, longestWait(row)), 0),
  ],
  pgorbit_router_server_connections: [
    'The server connections of all pools; of a coordinator, those to the gtm.',
    inAllPools('sv_active', 'sv_idle', 'sv_used'),
  ],
});

export const PGBOUNCER_SERIES: Series[] = [
  ...family(({ routers }) => routers, OF_ROUTER, {
    pgbouncer_up: ['1 if the router has given its figures.', ({ tables }) => tables !== null],
    pgbouncer_config_max_client_connections: [
      'The maximum number of clients of each endpoint.',
      (router, { groups }) => {
        const spec = groups.find((one) => one.spec.name === groupOf(router))?.spec;
        const proxy = spec && plannedProxies(spec).find(({ id }) => id === router.report.group);
        // A proxy may still report for a moment after it has left the spec.
        return (proxy?.settings ?? spec?.router)?.clients;
      },
    ],
  }),
  ...family(
    rowsOf('pools'),
    { ...OF_ROUTER, database: text('database'), user: text('user') },
    {
      pgbouncer_pools_client_active_connections: ['Clients that do not wait.', count('cl_active')],
      pgbouncer_pools_client_waiting_connections: [
        'Clients that wait for a server.',
        count('cl_waiting'),
      ],
      pgbouncer_pools_client_maxwait_seconds: [
        'For how long the first of them has waited.',
        ({ row }) => longestWait(row),
      ],
      pgbouncer_pools_server_active_connections: [
        'Server connections that a client uses.',
        count('sv_active'),
      ],
      pgbouncer_pools_server_idle_connections: ['Free server connections.', count('sv_idle')],
      pgbouncer_pools_server_used_connections: [
        'Free server connections that PgBouncer tests before their next use. The router has none.',
        count('sv_used'),
      ],
      pgbouncer_pools_server_testing_connections: ['Those that it is testing.', count('sv_tested')],
      pgbouncer_pools_server_login_connections: [
        'Server connections with which PgBouncer is logging in. The router does not count these.',
        count('sv_login'),
      ],
    },
  ),
  ...family(
    rowsOf('stats'),
    { ...OF_ROUTER, database: text('database') },
    {
      pgbouncer_stats_queries_pooled_total: ['Queries.', count('query_count')],
      pgbouncer_stats_queries_duration_seconds_total: [
        'The time spent in queries.',
        micros('query_time'),
      ],
      pgbouncer_stats_sql_transactions_pooled_total: ['Transactions.', count('xact_count')],
      pgbouncer_stats_server_in_transaction_seconds_total: [
        'The time spent in transactions.',
        micros('xact_time'),
      ],
      pgbouncer_stats_client_wait_seconds_total: [
        'The time for which clients have waited for a server.',
        micros('wait_time'),
      ],
      pgbouncer_stats_received_bytes_total: ['Bytes from clients.', count('bytes_received')],
      pgbouncer_stats_sent_bytes_total: ['Bytes to clients.', count('bytes_sent')],
    },
  ),
];
