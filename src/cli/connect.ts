/** Provides logins and URIs for the output of commands. */
import { behindEndpoint } from '../contract/proxies.ts';
import {
  authoritiesFile,
  bySocket,
  fetchLogins,
  libpqTls,
  type Login,
} from '../common/client/access.ts';
import { withNamedCluster, type Cluster } from '../common/client/cluster.ts';
import { endpointUri, withoutPassword, type UriOptions } from '../control/observe/uri.ts';
import type { GroupStatus, MemberStatus, StatusDocument } from '../model/api.ts';
import type { Context } from './context.ts';
import { PgorbitError } from '../system/errors.ts';
import { isLocal } from '../wire/remote-tls.ts';

/**
 * Warns if the superuser's password was changed in PostgreSQL without `pgorbit password`. A client
 * such as psql would only report a wrong password, without the cause.
 */
export function warnOfPassword({ progress }: Context, groups: readonly GroupStatus[]): void {
  const problem = groups
    .flatMap(({ members }) => members.flatMap(({ problems }) => problems))
    .find(({ code }) => code === 'password-unknown');
  if (problem !== undefined) progress.warn(`${problem.message} (${problem.hint})`);
}

export const superuserOf = (context: Context, cluster: string): Promise<Login> =>
  withNamedCluster(context, cluster, async (one) => (await fetchLogins(context, one)).superuser);

/**
 * @param endpoint null for a member's own port
 * @param user undefined for the superuser
 */
export async function loginOf(
  context: Context,
  cluster: Cluster,
  group: GroupStatus,
  endpoint: string | null,
  user: string | undefined,
  database?: string,
): Promise<UriOptions['account']> {
  const { spec } = await cluster.document();
  const own = spec.groups[group.name];
  const proxy = endpoint === null ? null : behindEndpoint(endpoint, group, own).settings;
  const tls = own && {
    libpqTls: libpqTls(own, proxy, await authoritiesFile(context, cluster, spec)),
  };
  if (user === undefined) return { ...(await fetchLogins(context, cluster)).superuser, ...tls };
  // This loads node-postgres, which the superuser's URI does not need.
  const { fetchRoleLogin } = await import('../common/client/role-login.ts');
  const login = await fetchRoleLogin(context, cluster, group, user, database);
  if (login.warning !== null) context.progress.warn(login.warning);
  return { ...login, ...tls };
}

/**
 * Replaces the address of a node of Citus on this machine by its Unix socket. By TLS, it would demand
 * the nodes' certificate, with which it asks for no password.
 */
export async function citusBySocket(
  context: Context,
  cluster: Cluster,
  group: string,
  member: MemberStatus,
): Promise<MemberStatus> {
  if (isLocal(member.address)) return member;
  const { spec } = await cluster.document();
  return bySocket(context, cluster.name, group, member, spec.groups[group]?.usesCitus);
}

/**
 * Returns the URI of the first group's primary. The password is only included if the output is a
 * terminal.
 */
export async function primaryUri(
  context: Context,
  cluster: string,
  status: StatusDocument | null,
): Promise<string> {
  const group = status?.groups[0];
  const uri = endpointUri('rw', group ?? { members: [] }, {
    account: await (group === undefined
      ? superuserOf(context, cluster)
      : withNamedCluster(context, cluster, (one) => loginOf(context, one, group, 'rw', undefined))),
    database: 'postgres',
  });
  return context.out.isTerminal ? uri : withoutPassword(uri);
}

/** Throws `usage` if both `--member` and `--endpoint` are given. */
export function refuseBoth({ member, endpoint }: { member?: string; endpoint?: string }): void {
  if (member !== undefined && endpoint !== undefined)
    throw new PgorbitError(
      'usage',
      '--member names one member and --endpoint a choice of them: give one of the two',
    );
}
