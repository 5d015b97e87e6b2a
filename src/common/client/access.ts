/** The accounts of a cluster's PostgreSQL servers, and the TLS settings for connecting to them. */
import { dirname, join } from 'node:path';
import {
  isVerified,
  ownAuthorities,
  remoteTlsOf,
  serverTls,
  withCoordinators,
} from '../../engine/server-tls.ts';
import type { MemberStatus } from '../../model/api.ts';
import type { Account, ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { readText, writeDurably } from '../../system/durable.ts';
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
  const groups = Object.values(spec.groups).flatMap(withCoordinators);
  // All groups are reached with the same TLS settings, so the group with the weakest TLS decides.
  const remoteTls = remoteTlsOf(groups, cluster.authorities);
  const tls = {
    remoteTls,
    libpqTls: remoteTls
      ? sslMode('ca' in remoteTls, await authoritiesFile(control, cluster, spec))
      : {},
  };
  return {
    superuser: { ...superuser, ...tls },
    agent: { ...agent, ...tls },
    replication: { ...replication, ...tls },
    monitor: { ...monitor, ...tls },
  };
}

const sslMode = (verifies: boolean, sslrootcert: string): Record<string, string> =>
  verifies ? { sslmode: 'verify-full', sslrootcert } : { sslmode: 'require' };

/**
 * The TLS parameters for libpq to reach one group.
 * @param proxy the settings of the proxy on the way, which never shows the servers' certificate
 */
export function libpqTls(
  group: GroupSpec,
  proxy: Pick<NonNullable<GroupSpec['router']>, 'certificate'> | null | undefined,
  authorities: string,
): Record<string, string> {
  if (serverTls(group.settings) === 'off') return {};
  if (proxy == null) return sslMode(isVerified(group), authorities);
  const file = proxy.certificate?.cert;
  return sslMode(file === undefined || isVerified(group, file), authorities);
}

/** The authorities with which clients verify servers and proxies, as PEM. */
export const serverAuthorities = (
  { authorities }: Pick<ClusterState, 'authorities'>,
  { groups }: ClusterSpec,
): string => `${authorities.trimEnd()}\n${ownAuthorities(...Object.values(groups))}`;

/**
 * A file with serverAuthorities(). The roots of the user's certificates stay out of `ca.crt`, because
 * the certificates of agents and administrators are verified with that.
 */
export async function authoritiesFile(
  { home }: Control,
  cluster: ClusterState,
  spec: ClusterSpec,
): Promise<string> {
  const own = cluster.authoritiesFile ?? join(adminDir(home, cluster.name), 'ca.crt');
  if (ownAuthorities(...Object.values(spec.groups)) === '') return own;
  const [file, text] = [join(dirname(own), 'servers-ca.crt'), serverAuthorities(cluster, spec)];
  if ((await readText(file)) !== text) await writeDurably(file, text, { mode: 0o644 });
  return file;
}

/**
 * Replaces the member's loopback address by the folder of its Unix socket, if the member's agent
 * uses this PGORBIT_HOME. The socket is safer: any local user could listen on the member's port.
 * @param always whether to replace an address that is not loopback, too
 */
export async function bySocket(
  { home }: Control,
  cluster: string,
  group: string,
  member: MemberStatus,
  always = false,
): Promise<MemberStatus> {
  const dir = memberDir(home, cluster, member.host, group, member.name);
  if (!(always || isLocal(member.address)) || !(await isFolder(dir))) return member;
  return { ...member, address: socketFolder(join(dir, 'socket')) };
}
