/** The certificates in a member's orders. */
import type { RoutedRules } from '../../engine/routed-rules.ts';
import {
  hasTlsRule,
  needsCertificate,
  remoteTlsOf,
  serverRoots,
  serverTls,
  siteTlsOf,
  trustsRouters,
} from '../../engine/server-tls.ts';
import type { MemberTls } from '../../members/orders.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { isLocal } from '../../wire/remote-tls.ts';
import type { HostOptions } from './options.ts';

export function memberTls(
  { view, ca, serverCertificate }: HostOptions,
  group: GroupSpec,
  address: string,
  major: number,
  routed?: RoutedRules,
): MemberTls {
  const peer = view.site?.document.peer;
  const kind = serverTls(group.settings);
  // A datanode copies its gtm, and the nodes of Citus connect to each other.
  const nodes =
    (group.sharding ?? group.isDatanode)
      ? Object.values(view.cluster?.document.spec.groups ?? {})
      : [];
  const all = [group, ...nodes.filter(({ settings }) => serverTls(settings) !== 'off')];
  const trusted = `${ca()}${[...new Set(all.map(serverRoots))].join('')}`;
  return {
    ca: trusted,
    remote: kind === 'cluster' ? { ca: trusted } : remoteTlsOf(all, ca()),
    site: siteTlsOf(group, `${ca()}${peer?.ca ?? ''}`, peer?.roots?.[group.name]),
    server:
      group.usesCitus ||
      trustsRouters(group) ||
      hasTlsRule(group) ||
      (routed !== undefined && (routed.byCertificate || hasTlsRule(routed))) ||
      needsCertificate(address, major)
        ? serverCertificate()
        : null,
    required: group.requireTls && kind !== 'off' && !isLocal(address),
  };
}
