/** The accounts of a cluster's PostgreSQL servers, and the TLS settings for connecting to them. */
import { join } from 'node:path';
import { remoteTlsOf, groupTls, type ServerTls } from '../../engine/server-tls.ts';
import type { MemberStatus } from '../../model/api.ts';
import type { Account } from '../../model/spec.ts';
import { adminDir, memberDir } from '../../system/home.ts';
import { socketFolder } from '../../system/socket-folder.ts';
import { isLocal, type RemoteTls } from '../../wire/remote-tls.ts';
import type { ClusterState } from './cluster.ts';
import type { Control } from '../control.ts';
import { isFolder } from './files.ts';

/** An account, with the TLS settings for connecting to a server on another machine. */
export interface Login extends Account {
  /** The TLS settings for pgorbit's own client. */
  remoteTls: RemoteTls | undefined;
  /** The TLS parameters for libpq, such as `sslmode`. */
  libpqTls: Record<string, string>;
}

export type Logins = Record<'superuser' | 'agent' | 'replication' | 'monitor', Login>;

/**
 * Returns the accounts of the cluster. Throws `operation-failed` while the cluster has no accounts
 * yet.
 */
export async function fetchLogins(control: Control, cluster: ClusterState): Promise<Logins> {
  const { superuser, agent, replication, monitor } = await cluster.secrets();
  const { spec } = await cluster.document();
  const kinds = new Set(Object.values(spec.groups).map(groupTls));
  // All groups are reached with the same TLS settings, so the group with the weakest TLS decides.
  const kind = (['off', 'own'] as const).find((one) => kinds.has(one)) ?? 'cluster';
  const tls = {
    remoteTls: remoteTlsOf(kind, cluster.authorities),
    libpqTls: libpqTls(
      kind,
      cluster.authoritiesFile ?? join(adminDir(control.home, cluster.name), 'ca.crt'),
    ),
  };
  return {
    superuser: { ...superuser, ...tls },
    agent: { ...agent, ...tls },
    replication: { ...replication, ...tls },
    monitor: { ...monitor, ...tls },
  };
}

export function libpqTls(kind: ServerTls, authorities: string): Record<string, string> {
  if (kind === 'off') return {};
  return kind === 'own'
    ? { sslmode: 'require' }
    : { sslmode: 'verify-full', sslrootcert: authorities };
}

/**
 * Replaces the member's loopback address by the folder of its Unix socket, if the member's agent
 * uses this PGORBIT_HOME. The socket is safer: any local user could listen on the member's port.
 */
export async function bySocket(
  { home }: Control,
  cluster: string,
  group: string,
  member: MemberStatus,
): Promise<MemberStatus> {
  const dir = memberDir(home, cluster, member.host, group, member.name);
  if (!isLocal(member.address) || !(await isFolder(dir))) return member;
  return { ...member, address: socketFolder(join(dir, 'socket')) };
}
