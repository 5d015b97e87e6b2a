/** What a rescued member can take over from its lost cluster, apart from the data. Pure. */
import { writtenAt } from '../../manifest/edit.ts';
import { formatDuration } from '../../manifest/units.ts';
import type { ClusterDocument } from '../../model/api.ts';
import { declares } from '../../model/declared.ts';
import { isObject } from '../../model/schema.ts';
import type { ClusterSpec, GroupSpec, MemberSpec, PgBouncerSettings } from '../../model/spec.ts';
import { isArchived, placesOf, repositoriesOf } from '../../contract/repositories.ts';

type Keys = Record<string, unknown>;

/** Keys for the parts of a manifest. Those that are undefined are not written. */
export type Inherited = Record<'cluster' | 'host' | 'group' | 'member', Keys>;

/** The keys of a group that name no host, member or file, and do not depend on its storage or commit. */
const AS_WRITTEN = new Set([
  'databases',
  'require_tls',
  'verify_tls',
  'failover',
  'election_timeout',
  'election_delay',
  'stall_timeout',
  'switchover_may_lose',
]);

/** Ports and paths come from the spec, because a manifest may leave them open or relative. */
export function inheritedKeys(
  { manifest, spec }: Pick<ClusterDocument, 'manifest' | 'spec'>,
  { name, router, pgbouncer, archive, backup, repositories, roles }: GroupSpec,
  member: MemberSpec,
  agentPort: number,
): Inherited {
  const written = (...path: string[]): Keys => {
    const found = writtenAt(manifest, ['groups', name, ...path]);
    return isObject(found) ? found : {};
  };
  const { metricsPort, consolePort, zone } = spec.hosts[member.host]!;
  const ports = Object.entries(router?.ports ?? {}).filter(([, chosen]) => chosen !== null);
  return {
    cluster: {
      monitoring: spec.monitoring,
      notify: spec.notify?.map(({ url, urlFile, secretFile, caFile, format, heartbeatMs }) => ({
        url,
        url_file: urlFile,
        secret_file: secretFile,
        ca_file: caFile,
        format,
        heartbeat: heartbeatMs && formatDuration(heartbeatMs),
      })),
      enforce_pg_hba: spec.enforceHba === false ? false : undefined,
    },
    host: { port: agentPort, metrics_port: metricsPort, console_port: consolePort, zone },
    member: { health_port: member.healthPort, tags: member.tags },
    group: {
      ...(router && {
        router: {
          ...written('router'),
          hosts: undefined,
          // The limit has to fit when the lost hosts have been replaced.
          ...(router.isFitted === true && { connections: router.connections }),
          ...Object.fromEntries(ports),
          ...filesOf(router),
        },
      }),
      ...(pgbouncer && {
        pgbouncer: {
          ...written('pgbouncer'),
          hosts: undefined,
          port: pgbouncer.port ?? undefined,
          ...filesOf(pgbouncer),
        },
      }),
      ...(repositories && {
        backup: repositories.map(({ archive: { to, packing } }, i) => {
          const flush = written('backup', String(i), 'archive')['flush'];
          return {
            ...written('backup', String(i)),
            to,
            key_file: packing?.keyFile ?? undefined,
            archive: flush === undefined ? undefined : { flush },
          };
        }),
      }),
      ...(!repositories &&
        archive && { archive: { to: archive.to, flush: written('archive')['flush'] } }),
      ...(!repositories &&
        backup && {
          backup: {
            ...written('backup'),
            to: backup.to,
            key_file: archive?.packing?.keyFile ?? undefined,
          },
        }),
      ...(roles && {
        roles: Object.fromEntries(
          roles.map((role) => [
            role.name,
            { ...written('roles', role.name), password_file: role.passwordFile },
          ]),
        ),
      }),
      ...Object.fromEntries(Object.entries(written()).filter(([key]) => AS_WRITTEN.has(key))),
    },
  };
}

/** The paths in the manifest may be relative to it. */
const filesOf = ({ certificate }: Pick<PgBouncerSettings, 'certificate'>): object => ({
  ...(certificate && { ssl_cert_file: certificate.cert, ssl_key_file: certificate.key }),
});

/** Names what only a take-over gives to the new cluster. */
export const inheritance = (spec: ClusterSpec, group: GroupSpec): string[] => [
  ...(group.router
    ? [`the router (ports ${Object.values(group.router.ports).filter(Boolean).join(', ')})`]
    : []),
  ...(group.pgbouncer ? [`PgBouncer (port ${group.pgbouncer.port})`] : []),
  ...(declares(group) ? ['the declarations of roles and databases'] : []),
  ...(spec.monitoring === true ? ['the health checks and metrics'] : []),
  ...(spec.notify ? ['the notifications'] : []),
  ...(isArchived(group)
    ? [
        `${repositoriesOf(group)[0]?.backup ? 'the backups' : 'the archiving'} to ${placesOf(group).join(' and ')}`,
      ]
    : []),
];
