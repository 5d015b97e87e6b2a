/** The structure of a group's `router` and `pgbouncer`; see schema.ts. */
import * as z from 'zod';
import { ROUTER } from './defaults.ts';
import {
  count,
  duration,
  hostList,
  HOUR,
  integer,
  mapping,
  path,
  port,
  quantity,
  shortOrMapping,
} from './schema-parts.ts';
import { formatDuration, parseDuration } from './units.ts';

const waits = {
  wait: duration(
    0,
    HOUR,
    ROUTER.waitMs,
    'How long a statement waits for a server, such as during a failover.',
  ),
  // At most 30 s: a switchover step times out after a minute, and must also run a checkpoint.
  drain: duration(
    0,
    30_000,
    ROUTER.drainMs,
    'A switchover lets statements finish that need less than this.',
  ),
};

const file = (of: string) =>
  path('a file', `${of}, at the same path on each host. Default: that of the cluster.`).optional();
const certificate = {
  ssl_cert_file: file('The certificate that clients see, with its intermediates, in PEM format'),
  ssl_key_file: file('The key of that certificate'),
};

const idleTimeout = (standard: string) =>
  quantity(
    parseDuration,
    formatDuration,
    'a time with its unit: `30s`, `15min`',
    0,
    24 * HOUR,
    `A client that is idle outside a transaction for this long is disconnected; 0s means never. ${standard}`,
  ).optional();

const most = (largest: number, of: string) =>
  integer(1, largest, `a number from 1 to ${largest}`).describe(of).optional();

const limits = (kind: 'role' | 'database') =>
  z
    .record(
      z.string(),
      mapping('`{ clients, connections, idle_timeout }`', {
        clients: most(
          100_000,
          `How many clients of the ${kind} a router accepts. Default: no limit.`,
        ),
        connections: most(
          10_000,
          `How many connections a router opens to one member for the ${kind}. Default: no limit.`,
        ),
        idle_timeout: idleTimeout(
          `Default: that of the ${kind === 'role' ? 'database, or else of the ' : ''}router.`,
        ),
      }),
      { error: `limits by the name of the ${kind}: \`reports: { connections: 5 }\`` },
    )
    .describe(`The limits of single ${kind}s, by their names. Default: none.`)
    .optional();

const routerPort = (of: string) =>
  port(
    `${of} The same on all hosts. Default: a free port, chosen when the router is created.`,
  ).optional();

const routerForm = '`true`, or a mapping such as `{ rw: 6432 }`';
export const Router = shortOrMapping(z.boolean({ error: routerForm }), routerForm, {
  hosts: hostList
    .describe(
      'The hosts that run a router. Default: every host except those for standbys, or the first one of those that share an address.',
    )
    .optional(),
  rw: routerPort('The port for reading and writing.'),
  ro: routerPort('The port for reading only, from replicas.'),
  split: routerPort(
    'The port at which the router divides statements: reads to replicas, all others to the primary.',
  ),
  consistency: z
    .enum(['session', 'global', 'eventual'], { error: 'a kind of consistency' })
    .describe(
      "What reads on replicas see. global: every commit that was acknowledged to anybody before. session: the session's own writes. eventual: some earlier state. Without this key, `split` has global, and `ro` may lag.",
    )
    .optional(),
  workers: count(
    16,
    ROUTER.workers,
    'How many processes of a router or coordinator serve clients.',
  ),
  connections: count(
    10_000,
    ROUTER.connections,
    'How many connections a router opens to one member at most.',
  ),
  clients: count(100_000, ROUTER.clients, 'How many clients one port of a router accepts at most.'),
  max_lag: duration(
    0,
    24 * HOUR,
    ROUTER.maxLagMs,
    'A replica that is further behind gets no reads.',
  ),
  ...waits,
  idle_timeout: idleTimeout('Default: no limit.'),
  roles: limits('role'),
  databases: limits('database'),
  ...certificate,
});

const pgBouncerForm = '`true`, or a mapping such as `{ port: 6432 }`';
export const PgBouncer = shortOrMapping(z.boolean({ error: pgBouncerForm }), pgBouncerForm, {
  hosts: hostList
    .describe(
      'The hosts that run a PgBouncer. Default: every host except those for standbys, or the first one of those that share an address.',
    )
    .optional(),
  port: port('The port, which is the same on all hosts. Default: a free port.').optional(),
  mode: z
    .enum(['session', 'transaction'], { error: 'a pool mode' })
    .describe(
      "For how long a client keeps a server connection. With transaction, a session's state reaches other clients of its role. Default session.",
    )
    .optional(),
  cves: z
    .record(z.string(), z.enum(['fixed', 'accepted'], { error: '`fixed` or `accepted`' }), {
      error: 'CVE IDs as `CVE-2026-107350: fixed`',
    })
    .nullable()
    .describe(
      'The known holes of the installed version that its package has fixed, or that you accept. Default: none.',
    )
    .optional(),
  connections: most(
    10_000,
    'How many connections one PgBouncer opens to the primary. Default: its share of max_connections.',
  ),
  clients: count(100_000, ROUTER.clients, 'How many clients one PgBouncer accepts at most.'),
  ...waits,
  settings: z
    .record(
      z.string(),
      z.union([z.string(), z.number(), z.boolean()], { error: 'text, a number, true or false' }),
      { error: 'settings as `name: value`' },
    )
    .nullable()
    .describe('Further settings for the section [pgbouncer] of its configuration. Default: none.')
    .optional(),
  ...certificate,
});
