/** The keys of `router` and `pgbouncer` with their values as in a manifest, for diff.ts. */
import type { GroupSpec, PgBouncerSettings, RouterLimit } from '../model/spec.ts';
import { formatDuration } from './units.ts';

export const portText = (port: number | null | undefined): string => String(port ?? 'automatic');

const pairsText = (values: Record<string, string | number | undefined>): string =>
  Object.entries(values)
    .flatMap(([key, value]) => (value === undefined ? [] : `${key}: ${value}`))
    .join(', ');

function limitsText(limits: readonly RouterLimit[], kind: RouterLimit['kind']): string {
  const texts = limits
    .filter((one) => one.kind === kind)
    .map(({ name, clients, connections, idleMs }) => {
      const idle = idleMs === undefined ? undefined : formatDuration(idleMs);
      return `${name} { ${pairsText({ clients, connections, idle_timeout: idle })} }`;
    });
  return texts.sort().join(', ') || 'none';
}

export const routerFields = (router: GroupSpec['router']): Record<string, string> => ({
  'router.hosts': router ? (router.hosts?.join(', ') ?? 'all') : 'none',
  ...(router && {
    'router.rw': portText(router.ports.rw),
    'router.ro': portText(router.ports.ro),
    'router.split': portText(router.ports.split),
    'router.consistency': router.consistency,
    'router.workers': String(router.workers ?? 1),
    'router.connections': String(router.connections),
    'router.clients': String(router.clients),
    'router.wait': formatDuration(router.waitMs),
    'router.max_lag': formatDuration(router.maxLagMs),
    'router.drain': formatDuration(router.drainMs),
    'router.idle_timeout': router.idleMs ? formatDuration(router.idleMs) : 'none',
    'router.roles': limitsText(router.limits ?? [], 'role'),
    'router.databases': limitsText(router.limits ?? [], 'database'),
    'router.ssl_cert_file': router.certificate?.cert ?? 'none',
    'router.ssl_key_file': router.certificate?.key ?? 'none',
  }),
});

export const pgBouncerFields = (own: PgBouncerSettings | undefined): Record<string, string> => ({
  'pgbouncer.hosts': own ? (own.hosts?.join(', ') ?? 'all') : 'none',
  ...(own && {
    'pgbouncer.port': portText(own.port),
    'pgbouncer.mode': own.mode,
    'pgbouncer.cves': pairsText(own.cves ?? {}) || 'none',
    'pgbouncer.connections': String(own.connections ?? 'automatic'),
    'pgbouncer.clients': String(own.clients),
    'pgbouncer.wait': formatDuration(own.waitMs),
    'pgbouncer.drain': formatDuration(own.drainMs),
    'pgbouncer.settings': pairsText(own.settings) || 'none',
    'pgbouncer.ssl_cert_file': own.certificate?.cert ?? 'none',
    'pgbouncer.ssl_key_file': own.certificate?.key ?? 'none',
  }),
});
