/** Where the rules of `pg_hba` do not hold, and where they hinder the routers. Pure. */
import { isIP } from 'node:net';
import { plannedProxies } from '../contract/proxies.ts';
import { hostsOf } from './routers.ts';
import { admitsPlain, coversAddress, keywordOf, parseRule, type Rule } from '../engine/hba-rule.ts';
import {
  admitsHosts,
  groupsBehind,
  hasProxy,
  needsCoordinator,
  routedRules,
  takeCertificate,
} from '../engine/routed-rules.ts';
import { serverTls } from '../engine/server-tls.ts';
import type { ClusterSpec, GroupSpec, MemberSpec } from '../model/spec.ts';
import { PgorbitError } from '../system/errors.ts';
import { isLocal } from '../wire/remote-tls.ts';

const withRoutedRules = ({ groups }: ClusterSpec): GroupSpec[] =>
  Object.values(groups).filter((group) => hasProxy(group) && group.hba !== undefined);

/** The groups whose rules do not hold on the members' ports, although nobody has chosen that. */
export const unenforcedGroups = (spec: ClusterSpec): string[] =>
  spec.enforceHba === undefined ? withRoutedRules(spec).map(({ name }) => name) : [];

export const unenforcedText = (groups: readonly string[]): string =>
  `the \`pg_hba\` rules of ${groups.join(', ')} do not hold for connections from the cluster's hosts to a member's own port until all hosts are upgraded and no client is in the way: \`enforce_pg_hba: true\` in the manifest waits for no client, and \`false\` keeps that access`;

export const tightened = (spec: ClusterSpec): ClusterSpec => ({
  ...spec,
  enforceHba: spec.enforceHba ?? true,
  strictAccess: true,
});

/** Whether the member at this address demands TLS from other machines. */
export const demandsTls = (group: GroupSpec, address: string): boolean =>
  group.requireTls && serverTls(group.settings) !== 'off' && !isLocal(address);

/** The groups that would admit fewer clients if the cluster were tightened. */
export function looseGroups(spec: ClusterSpec): GroupSpec[] {
  if (spec.strictAccess) return [];
  return Object.values(spec.groups).filter((group) => {
    const routed = routedRules(tightened(spec), group)?.hba ?? [];
    return (
      needsCoordinator(group) ||
      (spec.enforceHba === undefined && routed.length > 0) ||
      ([...(group.hba ?? []), ...routed].some(admitsPlain) &&
        Object.values(spec.hosts).some(({ address }) => demandsTls(group, address)))
    );
  });
}

/** Why the routers of this group might not reach its members any more after the tightening. */
export const routersInTheWay = (spec: ClusterSpec, group: GroupSpec): string | null =>
  unenforcedGroups(spec).includes(group.name) ? hindrance(tightened(spec), group) : null;

/**
 * The servers behind the routers of `group`, each with the router that can relay other routers to
 * its Unix socket. A datanode with rules of its own has none, because no coordinator applies them.
 */
export function relaysOf(
  spec: ClusterSpec,
  group: GroupSpec,
): { member: MemberSpec; relay: { host: string; port: number | null } | undefined }[] {
  const routers = plannedProxies(group)
    .filter(({ kind }) => kind !== 'pgbouncer')
    .flatMap((one) =>
      hostsOf(spec.hosts, one).map(({ name }) => ({ host: name, port: one.ports.rw })),
    );
  return groupsBehind(spec, group).flatMap((node) =>
    Object.values(node.members)
      .filter(({ role }) => role !== 'logger')
      .map((member) => ({
        member,
        relay:
          node === group || node.hba === undefined
            ? routers.find(({ host }) => host === member.host)
            : undefined,
      })),
  );
}

/** Whether the rule leaves no client at this address to the default. */
function decidesForAll(rule: Rule, address: string, { settings }: GroupSpec): boolean {
  const type = serverTls(settings) === 'off' ? 'hostnossl' : 'hostssl';
  return (
    (rule.type === 'host' || rule.type === type) &&
    [rule.databases, rule.users].every((field) => field.map(keywordOf).includes('all')) &&
    keywordOf(rule.address) !== 'samehost' &&
    (isIP(address) === 0 || coversAddress(rule, address) !== false)
  );
}

/** Says why the members of this gtm and its datanodes admit applications, although nobody chose that. */
export function openMembers(spec: ClusterSpec, gtm: GroupSpec): string | null {
  if (gtm.sharding === undefined || gtm.usesCitus || spec.enforceHba === false) return null;
  const nodes = groupsBehind(spec, gtm);
  if (!admitsHosts(spec, takeCertificate(nodes))) return null;
  const isDecided = nodes.every((node) => {
    const rules = [...(node.hba ?? []), ...(gtm.hba ?? [])].map(parseRule);
    return Object.values(spec.hosts).every(({ address }) =>
      rules.some((rule) => decidesForAll(rule, address, node)),
    );
  });
  return isDecided
    ? null
    : `with \`ssl: off\` or \`ssl_ca_file\`, the members of group ${gtm.name} and its datanodes can't tell coordinators from applications on the cluster's hosts, which would see only some of the rows there`;
}

export const OPEN_MEMBERS_HINT =
  "remove that setting, or admit both: with a rule `host all all ADDRESS scram-sha-256` for the hosts in the gtm's `pg_hba`, or with `enforce_pg_hba: false`";

/** A cluster that has such members already keeps them, and is degraded. @throws `setting-refused` */
export function refuseOpenMembers(before: ClusterSpec | null, after: ClusterSpec): void {
  const enforceHba = after.enforceHba ?? before?.enforceHba ?? true;
  for (const group of Object.values(after.groups)) {
    const [why, old] = [openMembers({ ...after, enforceHba }, group), before?.groups[group.name]];
    if (why !== null && (old === undefined || openMembers(before!, old) === null))
      throw new PgorbitError('setting-refused', why, { hint: OPEN_MEMBERS_HINT });
  }
}

export function accessWarnings(spec: ClusterSpec): string[] {
  if (spec.enforceHba === true)
    return withRoutedRules(spec).flatMap((group) => hindrance(spec, group) ?? []);
  const open = unenforcedGroups(spec);
  return open.length === 0 ? [] : [unenforcedText(open)];
}

export const asksPassword = ({ method, options }: Rule): boolean =>
  /^(scram-sha-256|md5|password)$/.test(method) && options.length === 0;

/** Says why routers may be unable to log in for a client whom they have admitted. */
function hindrance(spec: ClusterSpec, group: GroupSpec): string | null {
  if (group.usesCitus) return null;
  const passed = takeCertificate(groupsBehind(spec, group))
    ? ['reject', ...(serverTls(group.settings) === 'cluster' ? ['trust'] : [])]
    : [];
  const addresses = Object.values(spec.hosts).map(({ address }) =>
    isLocal(address) && address !== '::1' ? '127.0.0.1' : address,
  );
  const find = (test: (rule: Rule) => boolean): string | undefined =>
    group.hba?.find((line) => test(parseRule(line)));
  const remote = find(
    (rule) =>
      rule.type !== 'local' &&
      !asksPassword(rule) &&
      !(passed.includes(rule.method) && rule.options.length === 0) &&
      addresses.some((address) => isIP(address) === 0 || coversAddress(rule, address) !== false),
  );
  if (remote === undefined) return null;
  if (group.pgbouncer !== undefined && parseRule(remote).method === 'reject')
    return `in group ${group.name}, the rule \`${remote}\` also applies to PgBouncer's own connections, so it may refuse clients that an earlier rule admits: admit these roles from the cluster's hosts, too`;
  if (!group.router) return null;
  const trouble = `in group ${group.name}, the rule \`${remote}\` also applies to the routers' own connections`;
  const local = find(({ type, method }) => type === 'local' && !/^(scram|md5)/.test(method));
  if (local !== undefined)
    return `${trouble}, and \`${local}\` keeps them from the Unix sockets, so they refuse the roles that both rules match: change one of them`;
  const cutOff = relaysOf(spec, group)
    .filter(({ member, relay }) => relay === undefined && member.role !== 'standby')
    .map(({ member }) => member.name);
  if (cutOff.length === 0) return null;
  const remedy = group.sharding
    ? 'a coordinator on the host of each member, and give the datanodes no `pg_hba`'
    : 'a router on the host of each member';
  return `${trouble} to ${cutOff.join(', ')}, so they may refuse clients that an earlier rule admits: admit these roles from the cluster's hosts, too, or run ${remedy}`;
}
