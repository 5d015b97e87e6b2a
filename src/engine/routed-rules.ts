/**
 * Makes the rules that routers apply to their clients hold on the members' ports, too. A server sees
 * the router's host in place of the client, so the routers need a way past these rules that no other
 * program on that host has (decision 037). Pure.
 */
import { PROXY_KEYS } from '../contract/proxies.ts';
import type { ClusterSpec, GroupSpec } from '../model/spec.ts';
import { serverTls } from './server-tls.ts';

/** How a group's servers enforce the rules of its routers or coordinators. */
export interface RoutedRules {
  /** The group's own rules; for a datanode, those of its gtm. */
  hba: readonly string[];
  /** The mappings of a datanode's gtm. */
  ident: readonly string[];
  /** Whether the routers' certificate and a password get past a rule that rejects. */
  byCertificate: boolean;
}

/** Whether routers or PgBouncers apply the group's rules to their clients. */
export const hasProxy = (group: GroupSpec): boolean => PROXY_KEYS.some((key) => group[key] != null);

/** The group whose rules the routers or coordinators in front of `group` apply. */
const routerGroupOf = ({ groups }: ClusterSpec, group: GroupSpec): GroupSpec | undefined =>
  hasProxy(group) && group.hba
    ? group
    : Object.values(groups).find(({ sharding }) => sharding?.datanodes.includes(group.name));

/** The groups to whose servers the routers or coordinators of `group` connect. */
export const groupsBehind = ({ groups }: ClusterSpec, group: GroupSpec): GroupSpec[] => [
  group,
  ...(group.sharding?.datanodes.flatMap((name) => groups[name] ?? []) ?? []),
];

/** A server has only one file of authorities for clients, which the user or Citus may need. */
export const takeCertificate = (groups: readonly GroupSpec[]): boolean =>
  groups.every(
    ({ settings, usesCitus }) =>
      !usesCitus && serverTls(settings) !== 'off' && settings['ssl_ca_file'] === undefined,
  );

/** Undefined if no router applies rules for this group, or if they are not enforced. */
export function routedRules(spec: ClusterSpec, group: GroupSpec): RoutedRules | undefined {
  const front = routerGroupOf(spec, group);
  if (spec.enforceHba !== true || front?.hba === undefined) return undefined;
  return {
    hba: front.hba,
    ident: front === group ? [] : (front.ident ?? []),
    byCertificate: takeCertificate(groupsBehind(spec, front)),
  };
}
