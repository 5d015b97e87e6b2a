/**
 * Makes the rules that routers apply to their clients hold on the members' ports, too. A server sees
 * the router's host in place of the client, so the routers need a way past these rules that no other
 * program on that host has (decision 037). Pure.
 */
import { PROXY_KEYS } from '../contract/proxies.ts';
import type { ClusterSpec, GroupSpec } from '../model/spec.ts';
import { parseRule } from './hba-rule.ts';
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
  hasProxy(group) && (group.hba ?? group.sharding)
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

/** Whether a client on a member's own port would see only some rows, and store others out of sight. */
export const needsCoordinator = ({ sharding, isDatanode, usesCitus }: GroupSpec): boolean =>
  !usesCitus && (sharding !== undefined || isDatanode === true);

/** Undefined if routers need no way past the group's rules, or if these are not enforced. */
export function routedRules(spec: ClusterSpec, group: GroupSpec): RoutedRules | undefined {
  const front = routerGroupOf(spec, group);
  if (spec.enforceHba !== true || front === undefined) return undefined;
  if (front.hba === undefined && !(spec.strictAccess && needsCoordinator(group))) return undefined;
  return {
    hba: front.hba ?? [],
    ident: front === group || front.hba === undefined ? [] : (front.ident ?? []),
    byCertificate: takeCertificate(groupsBehind(spec, front)),
  };
}

/**
 * Whether the cluster's hosts are exempt where members are closed to applications: on request, or if
 * a coordinator may have neither a certificate nor the Unix socket to get in by.
 */
export const admitsHosts = (spec: ClusterSpec, byCertificate: boolean): boolean =>
  spec.enforceHba === false ||
  (!byCertificate &&
    (Object.keys(spec.hosts).length > 1 ||
      Object.values(spec.groups).some(({ hba = [] }) =>
        hba.some((rule) => parseRule(rule).type === 'local'),
      )));
