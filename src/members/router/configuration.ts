/** The configuration of a group's proxy on one host, from the cluster's documents. Pure. */
import { parseProxyId, plannedProxies, type Proxy } from '../../contract/proxies.ts';
import type { PgBouncerConfig, ProxyConfig, WaysConfig } from '../../contract/router.ts';
import { hasDefaultConsistency } from '../../decide/cluster/consistency.ts';
import {
  nodeCertificate,
  relayKey,
  routerAuthority,
  pgBouncerCertificate,
} from '../../engine/node-certificate.ts';
import { remoteTlsOf, serverTls, trustsRouters } from '../../engine/server-tls.ts';
import { ROUTER } from '../../manifest/defaults.ts';
import { coordinatorsOf, hostsOf } from '../../manifest/routers.ts';
import { ownAccounts } from '../../model/adoption.ts';
import type {
  ClusterSpec,
  GroupSpec,
  PgBouncerSettings,
  RouterEndpoint,
  SecretsDocument,
} from '../../model/spec.ts';
import { ADMIN_DATABASE } from '../../router/index.ts';
import { isLocal } from '../../wire/remote-tls.ts';
import { type AddressBook, knownIps } from '../../system/addresses.ts';
import { parseRule } from '../../engine/hba-rule.ts';
import { isTrustingTcp, pgBouncerRules } from '../../engine/pgbouncer-rules.ts';
import { pgBouncerConnections } from '../../manifest/connections.ts';
import {
  groupsBehind,
  needsCoordinator,
  routedRules,
  takeCertificate,
} from '../../engine/routed-rules.ts';
import { relaysOf } from '../../manifest/access.ts';

export interface RouterInput {
  /** The text of `spec`. */
  manifest: string;
  spec: ClusterSpec;
  /** True if the cluster is stopped: then no router runs. */
  stopped: boolean;
  /** Such a group has no primary, and so no PgBouncer. */
  isStandbySite?: boolean;
  /** The id of the proxy. */
  id: string;
  /** Whether a datanode has the cluster's definitions, which a new one has to copy first. */
  hasDefinitions: (datanode: string) => boolean;
  host: string;
  /** What the names of the hosts stand for. */
  ips?: AddressBook;
  secrets: SecretsDocument;
  /** The cluster's authorities, PEM. */
  ca: string;
  /** This host's certificate for its servers; null if there is none yet. */
  certificate: { cert: string; key: string } | null;
  /** The version of this agent. */
  version: string;
}

const ENDPOINTS: Record<RouterEndpoint, 'write' | 'read' | 'split'> = {
  rw: 'write',
  ro: 'read',
  split: 'split',
};

/** Null if the proxy has been removed, does not run on this host, or can't run yet. */
export function proxyConfig(input: RouterInput): ProxyConfig | null {
  const { spec, ca } = input;
  // It starts shortly before the end of an adoption, so that clients need not wait for that.
  const phase = input.secrets.adoption?.phase;
  if (phase === 'following' || phase === 'abandoned') return null;
  const secrets = ownAccounts(input.secrets);
  const group = spec.groups[parseProxyId(input.id).group];
  if (input.stopped || group === undefined) return null;
  const proxy = plannedProxies(group).find(({ id }) => id === input.id);
  const listening = proxy && listeningOf(input, group, proxy);
  if (!listening || proxy.settings === null) return null;
  if (proxy.kind === 'pgbouncer') return pgBouncerConfig(input, group, proxy.settings, listening);
  const { endpoints, ...common } = listening;
  const { connections, clients, waitMs, maxLagMs, consistency } = proxy.settings;
  const { workers = ROUTER.workers, certificate, limits, idleMs } = proxy.settings;
  const remoteTls = remoteTlsOf(groupsBehind(spec, group), ca) ?? null;
  return {
    ...common,
    ...(proxy.kind === 'router'
      ? { kind: proxy.kind }
      : {
          kind: proxy.kind,
          datanodes: group.sharding!.datanodes.filter(input.hasDefinitions),
          isShared: coordinatorsOf(group).length > 1,
          ...(group.usesCitus && { usesCitus: true }),
          ...(group.backup && { hasMarks: true }),
        }),
    endpoints,
    workers,
    connections,
    clients,
    waitMs,
    maxLagMs,
    consistency,
    ...(hasDefaultConsistency(input.manifest, group) && { isSplitGlobal: true }),
    ...(certificate && { certificate }),
    ...(limits && { limits }),
    ...(idleMs !== undefined && { idleMs }),
    // To a server, the router's clients seem to come from a cluster host, which may replicate. The
    // router must therefore reject replication itself.
    hba: [
      `host all,replication ${secrets.replication.user} all reject`,
      // The agent logs in to see whether the router works, and to read its figures.
      `host postgres,${ADMIN_DATABASE} ${secrets.monitor.user} samehost scram-sha-256`,
      ...(group.hba ?? []),
      'host replication all all reject',
    ],
    // A Citus node requires the node certificate on connections from any host of the cluster.
    remoteTls: remoteTls && { ...remoteTls, ...(group.usesCitus && nodeCertificate(secrets)) },
    ...(trustsRouters(group) && { loginKey: routerAuthority(secrets).key }),
    ...((group.hba ?? needsCoordinator(group)) && { ways: waysOf(input, group) }),
    ...(spec.monitoring && { monitoring: true }),
  };
}

type Listening = Pick<
  ProxyConfig,
  'group' | 'account' | 'tls' | 'requireTls' | 'version' | 'endpoints'
>;

/** Null if the proxy does not run on this host, or if the host still lacks its certificate. */
function listeningOf(input: RouterInput, group: GroupSpec, proxy: Proxy): Listening | null {
  const { certificate, version } = input;
  const host = hostsOf(input.spec.hosts, proxy).find((one) => one.name === input.host);
  if (host === undefined) return null;
  const known = knownIps(host.address, input.ips ?? {});
  const ips = known.length > 0 ? known : [host.address];
  const offersTls = serverTls(group.settings) !== 'off';
  const needsTls = offersTls && !isLocal(host.address);
  if (needsTls && certificate === null) return null;
  return {
    group: group.name,
    account: ownAccounts(input.secrets).monitor,
    tls: offersTls ? certificate : null,
    requireTls: needsTls && group.requireTls,
    version,
    endpoints: proxy.endpoints.flatMap((name) => {
      const port = proxy.ports[name];
      return port === null ? [] : ips.map((ip) => ({ endpoint: ENDPOINTS[name], host: ip, port }));
    }),
  };
}

function pgBouncerConfig(
  input: RouterInput,
  group: GroupSpec,
  { port, mode, settings, clients, waitMs, certificate }: PgBouncerSettings,
  listening: Listening,
): PgBouncerConfig | null {
  const { spec } = input;
  if (port === null || input.isStandbySite === true) return null;
  const tls = serverTls(group.settings);
  // On a loopback address, the certificate comes a moment later, and would need a restart.
  if (tls !== 'off' && listening.tls === null) return null;
  const secrets = ownAccounts(input.secrets);
  const remoteTls = remoteTlsOf(group, input.ca) ?? null;
  const rules = group.hba ?? [];
  const showsCertificate = routedRules(spec, group)?.byCertificate === true;
  return {
    kind: 'pgbouncer',
    ...listening,
    workers: ROUTER.workers,
    maxLagMs: ROUTER.maxLagMs,
    consistency: ROUTER.consistency,
    connections: pgBouncerConnections(spec, group),
    clients,
    waitMs,
    ...(certificate && { certificate }),
    // The manifest's check has refused the rules that can't be translated.
    hba: rules.flatMap((line) => pgBouncerRules(line) as string[]),
    remoteTls,
    pgbouncer: {
      ...(showsCertificate && { clientCertificate: pgBouncerCertificate(secrets) }),
      mode,
      settings,
      avoidsSocket: rules
        .map(parseRule)
        .some(({ type, method }) => type === 'local' && !/^(scram|md5)/.test(method)),
      prefersTls: rules.length > 0,
      ...(rules.some(isTrustingTcp) && { mayBeTrusted: true }),
      replicationUser: secrets.replication.user,
    },
  };
}

/** The certificate does not depend on `enforceHba`, so that routers have it before they need it. */
function waysOf({ spec, ca, secrets }: RouterInput, group: GroupSpec): WaysConfig {
  const accounts = ownAccounts(secrets);
  const routers = relaysOf(spec, group).flatMap(({ member, relay }) =>
    relay?.port == null
      ? []
      : [[member.name, { host: spec.hosts[relay.host]!.address, port: relay.port }] as const],
  );
  return {
    ...(takeCertificate(groupsBehind(spec, group)) && {
      certificateKey: routerAuthority(accounts).key,
    }),
    ...(spec.enforceHba === true &&
      group.hba && {
        relay: {
          key: relayKey(accounts),
          ca: serverTls(group.settings) === 'off' ? null : ca,
          routers: Object.fromEntries(routers),
        },
      }),
  };
}
