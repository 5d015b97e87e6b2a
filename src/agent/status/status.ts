/**
 * Builds the document that `pgorbit status` shows from the cluster's documents and the agents'
 * reports. Pure.
 */
import { missesRows } from '../../model/sort-order.ts';
import { plannedProxies, type Proxy } from '../../contract/proxies.ts';
import { hostsOf } from '../../manifest/routers.ts';
import type {
  AgentStatus,
  ArchiveStatus,
  RepositoryStatus,
  GroupStatus,
  Endpoints,
  MemberStatus,
  RouterStatus,
  StatusDocument,
} from '../../model/api.ts';
import { lagOf } from '../history/measures.ts';
import { progressOf } from '../../members/archiver/archiving.ts';
import type { AgentAddress } from '../../model/agents.ts';
import { FRESH_MS, isBlank } from '../../decide/group/context.ts';
import { damageProblems } from '../../decide/group/damage.ts';
import { displayName, slotName } from '../../decide/group/goals.ts';
import { patienceMs } from '../../decide/group/news.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { ArchiveReport, Follower, MemberReport } from '../../model/report.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { lsnDiff, parseLsn } from '../../system/lsn.ts';
import { readersAmong } from '../../decide/cluster/readers.ts';
import { clientGroups } from '../../decide/cluster/names.ts';
import { upgradeStatus } from './after-upgrade.ts';
import { pauseStatus, restrictions } from './maintenance.ts';
import { keptDataOf, restoreStatus } from './restore.ts';
import { RELEASE } from '../../contract/release.ts';
import { closedPorts, healthUrl, metricsUrl } from './monitoring.ts';
import { nameTroubles } from './names.ts';
import { byPreference, CONNECT_TIMEOUT } from '../../decide/cluster/routers.ts';
import { NO_ENDPOINTS, blankStatus } from '../../common/blank-status.ts';
import type { StatusInput } from './input.ts';
import { healthOf, reason } from '../../model/health.ts';
import { lostReason } from '../../model/lock-out.ts';
import { judgeGroup } from '../../decide/health/group.ts';
import { unreachedIn } from '../../members/postgres/reach.ts';
import { tenureOf } from '../../members/router/tenure.ts';
import { wrongClock } from '../../decide/health/clocks.ts';
import { pgBouncerReasons } from '../../decide/health/pgbouncer.ts';
import { lockReasons } from '../../decide/health/locks.ts';
import { slotsOf, waitingConsumers } from '../../decide/health/slots.ts';
import {
  archiverIndex,
  archiversOf,
  archivesOf,
  repositoriesOf,
  repositoryStatusFields,
  restorabilityOf,
} from '../../contract/repositories.ts';
import type { DiskReport } from '../../model/disk.ts';
import { hostPort } from '../../system/host-port.ts';

export function statusOf(input: StatusInput): StatusDocument {
  const groups = Object.values(input.document?.spec.groups ?? {})
    .map((spec) => groupStatus(input, spec))
    .map((group, _, all) => withRestorable(all, group));
  const leaving = Object.keys(input.document?.leaving ?? {}).filter((name) =>
    input.records.has(name),
  );
  const served = clientGroups(groups);
  return {
    cluster: input.cluster,
    ...(input.site === null ? {} : { site: input.site }),
    ...(input.adoption && { adoption: input.adoption }),
    ...pauseStatus(input),
    agents: input.agents.map((agent) => ({
      ...agentStatus(input, agent),
      ...(isStopping(input, agent.host) && { stopping: true }),
      ...zoneOf(input, agent.host),
      ...noticesOf(input, agent.host),
      ...metricsUrl(input.document?.spec, agent.host),
    })),
    groups,
    ...(leaving.length === 0 ? {} : { leaving }),
    volumes: input.volumes,
    endpoints: served.length === 1 ? served[0]!.endpoints : NO_ENDPOINTS,
  };
}

/** In a sharded cluster this depends on all groups. Only the range depends on the time of day. */
function withRestorable(all: readonly GroupStatus[], group: GroupStatus): GroupStatus {
  const repositories = repositoriesOf(group).map(({ archive, backups }) => ({
    archive,
    ...(backups && { backups }),
    restorable: restorabilityOf(all, group, 0, archive.to).restorable,
  }));
  return { ...group, ...repositoryStatusFields(repositories) };
}

function isStopping({ heard, now }: StatusInput, host: string): boolean {
  const last = heard.get(host);
  return last?.stopping === true && now - last.at <= FRESH_MS;
}

function zoneOf({ document }: StatusInput, host: string): Pick<AgentStatus, 'zone'> {
  const zone = document?.spec.hosts[host]?.zone;
  return zone === undefined ? {} : { zone };
}

function noticesOf({ heard }: StatusInput, host: string): Pick<AgentStatus, 'notices'> {
  const notices = [...(heard.get(host)?.notices ?? []), ...wrongClock(host, heard)];
  return notices.length === 0 ? {} : { notices };
}

function agentStatus(input: StatusInput, agent: AgentAddress): AgentStatus {
  const voter = input.voters.includes(agent.host);
  if (agent.host === input.leader.host)
    return { ...agent, pid: input.leader.pid, state: 'leader', voter, release: RELEASE };
  const heard = input.heard.get(agent.host);
  const alive = heard !== undefined && input.now - heard.at <= FRESH_MS;
  return {
    ...agent,
    pid: alive ? heard.pid : null,
    state: alive ? 'follower' : 'unreachable',
    voter,
    release: input.release(agent.host),
    ...(alive && heard.recovering === true && { recovering: true }),
  };
}

function groupStatus(input: StatusInput, spec: GroupSpec): GroupStatus {
  const record = input.records.get(spec.name) ?? null;
  const reportOf = (member: string): MemberReport | null => {
    const seen = input.seen(spec.name)[member];
    const isFresh = seen !== undefined && input.now - seen.at <= FRESH_MS;
    return isFresh && !isBlank(seen.report) ? seen.report : null;
  };
  const primary = record?.primary == null ? null : reportOf(record.primary);
  const major =
    (record?.engine ?? input.document?.spec.engine)?.version ??
    Number.parseInt(primary?.release?.runs ?? input.engine?.version ?? '', 10);
  const members = Object.values(record?.members ?? {}).map((member): MemberStatus => ({
    ...memberStatus(member, record!, reportOf, primary),
    ...restrictions(member, spec),
    ...keptDataOf(member, reportOf(member.name), record?.systemIdentifier),
  }));
  for (const wanted of Object.values(spec.members)) {
    if (record?.members[wanted.name] === undefined)
      members.push(blankStatus(wanted, input.document!.spec));
  }
  const cluster = input.document!.spec;
  for (const member of members) {
    Object.assign(member, healthUrl(cluster, member.host, spec.members[member.name]?.healthPort));
    if (member.state === 'unknown' && !input.agents.some(({ host }) => host === member.host))
      member.step = `waiting for host ${member.host} to join`;
  }
  const repositories = archivesOf(spec).map(({ to }) =>
    repositoryStatus(to, record, (index) => input.archive?.(spec.name, index), primary),
  );
  // A router needs pgorbit's roles and views, which the copy of a foreign server lacks.
  const { routers = [], pgbouncers = [] } =
    (input.adoption?.phase ?? 'promoting') === 'promoting'
      ? routersOf(input, spec, record, members)
      : {};
  const [pgbouncer] = byPreference(pgbouncers);
  const found = judgeGroup({
    spec,
    routers: [...routers, ...pgbouncers],
    repositories,
    record,
    members,
    reportOf: (name) => (record?.members[name] === undefined ? null : reportOf(name)),
    isAwaited: (host) => (input.silentMs?.(host) ?? Infinity) < patienceMs(spec),
    isHeard: (host) => input.now - (input.heard.get(host)?.at ?? -Infinity) <= FRESH_MS,
    stopped: input.document?.stopped === true,
    settled: input.settled(spec.name),
    site: input.site,
    adoption: input.adoption,
  });
  // These count in every state, because they may be the cause of what else is wrong.
  for (const detail of nameTroubles(cluster.hosts, input.heard))
    found.push(reason('name-problem', '', { detail }));
  for (const detail of closedPorts(cluster, spec.name, input.heard))
    found.push(reason('port-closed', '', { detail }));
  const pooling = plannedProxies(spec)
    .filter(({ kind }) => kind === 'pgbouncer')
    .flatMap(({ id }) => pgbouncers.map(({ host }) => ({ ...input.router?.(id, host), host })));
  found.push(...pgBouncerReasons(input.document!, spec, pooling));
  found.push(...(input.loose?.(spec.name) ?? []));
  found.push(...(input.sharing?.(spec.name) ?? []));
  found.push(...members.flatMap(({ name }) => lockReasons(reportOf(name))));
  const slots = record === null ? [] : slotsOf(spec, record, reportOf);
  found.push(...waitingConsumers(slots));
  return {
    name: spec.name,
    storage: spec.storage,
    commit: spec.commit,
    term: record?.term ?? 0,
    primary: record?.standbySite === true ? null : (record?.primary ?? null),
    ...healthOf(input.lockOut ? [lostReason(input.lockOut)] : found),
    engine: engineOf(
      (record?.engine && input.upgradedEngine?.(spec.name)) ?? input.engine,
      members,
    ),
    operation: operationOf(record),
    ...(!Number.isNaN(major) && { major }),
    ...(record?.lossyFailoverAt !== undefined && { lossyFailoverAt: record.lossyFailoverAt }),
    ...restoreStatus(record, reportOf),
    ...upgradeStatus(record, primary),
    results: record?.results ?? [],
    ...(spec.sharding && { sharding: { datanodes: spec.sharding.datanodes } }),
    ...repositoryStatusFields(repositories),
    ...(slots.length > 0 && { slots }),
    ...(primary?.activity?.oldestXmin && { oldestXmin: primary.activity.oldestXmin }),
    routers,
    ...(pgbouncer && { pgbouncers }),
    endpoints: {
      ...endpointsOf(members, routers),
      ...(pgbouncer && {
        pgbouncer: `postgresql://${hostPort(pgbouncer.address, pgbouncer.ports.rw)}/postgres`,
      }),
    },
    members,
  };
}

/** The release that the primary runs. Another release may have been installed since it started. */
function engineOf(engine: StatusInput['engine'], members: readonly MemberStatus[]): string | null {
  if (engine === null) return null;
  const primary = members.find(({ role }) => role === 'primary');
  return `PostgreSQL ${primary?.release?.runs ?? engine.version} (${engine.source})`;
}

function memberStatus(
  member: MemberRecord,
  record: GroupRecord,
  reportOf: (member: string) => MemberReport | null,
  primary: MemberReport | null,
): MemberStatus {
  const isPrimary = record.primary === member.name && record.standbySite !== true;
  const report = reportOf(member.name);
  const goal = member.goal.kind === 'follow' ? member.goal : null;
  const followed = goal === null ? null : displayName(goal.upstream);
  // This site has no reports of the other site's members.
  const upstream =
    goal === null
      ? primary
      : goal.upstream.site === undefined
        ? reportOf(goal.upstream.member)
        : null;
  const follower = followerOf(upstream, member.name, record.term);
  // After a change of the primary, a report may still complain that the former one is away.
  const unreached = report?.error && unreachedIn(report.error);
  const isPast = unreached != null && unreached !== goal?.upstream.member;
  const lagMs = report && lagOf(member, report, reportOf);
  return {
    name: member.name,
    role: isPrimary ? 'primary' : member.role,
    host: member.host,
    address: member.address,
    port: member.port,
    pid: report?.pid ?? null,
    // When the slot of a WAL receiver is lost, its server reports `streaming` between two failed
    // attempts. Only the upstream shows that the member does not follow.
    state:
      report?.state === 'streaming' && upstream !== null && follower === undefined
        ? 'catching-up'
        : (report?.state ?? 'unknown'),
    step: report?.step ?? null,
    timeline: report?.timeline ?? null,
    // A logger replays nothing: show the position that it has flushed.
    lsn: report?.lsn ?? report?.received ?? null,
    ...(report?.received != null && { receivedLsn: report.received }),
    // For the leading member of a standby site, the lag is shown with the site.
    lagBytes: isPrimary
      ? 0
      : record.primary === member.name
        ? null
        : lagBytes(
            primary?.lsn ?? null,
            member.role === 'logger'
              ? (follower?.flush ?? report?.received ?? null)
              : (follower?.replay ?? report?.lsn ?? null),
          ),
    lagMs: isPrimary ? 0 : lagMs && Math.ceil(lagMs),
    upstream: followed,
    ...(report?.crash && { crash: report.crash }),
    ...(report?.disk && diskStatus(report.disk)),
    retainedBytes: isPrimary ? null : (upstream?.retained[slotName(member.name)] ?? null),
    // A standby site keeps its record of voters, but they count only when it is the primary site
    // again.
    voter: record.standbySite !== true && record.voters.includes(member.name),
    synchronous: follower?.synchronous ?? false,
    pendingRestart: report?.pendingRestart ?? [],
    ...(report?.derivedSettings && { derivedSettings: report.derivedSettings }),
    ...((report?.reloads ?? Infinity) < member.reloads && { reloading: true }),
    ...(report?.unchecked && { unchecked: true }),
    ...(missesRows(report, primary, Object.keys(record.members).map(reportOf)) && {
      missesRows: true,
    }),
    release: report?.release ?? null,
    problems: [...(report?.problems ?? []), ...damageProblems(record, member)],
    error: isPast ? null : (report?.error ?? null),
  };
}

const diskStatus = ({
  freeBytes,
  totalBytes,
  id,
  wal,
}: DiskReport): Pick<MemberStatus, 'diskFreeBytes' | 'disk'> => ({
  diskFreeBytes: freeBytes,
  disk: { freeBytes, totalBytes, ...(id !== undefined && { id }), ...(wal && { wal }) },
});

function repositoryStatus(
  to: string,
  record: GroupRecord | null,
  reportOf: (index: number) => ArchiveReport | null | undefined,
  primary: MemberReport | null,
): RepositoryStatus {
  const index = archiverIndex(record, to);
  const assigned = archiversOf(record)[index];
  const report = assigned && reportOf(index);
  // After a major upgrade, a report of an earlier epoch is about the former database system.
  const own = report != null && report.epoch === assigned?.epoch ? report : null;
  const lag = lagBytes(primary?.lsn ?? null, own?.lsn ?? null);
  const archive: ArchiveStatus = {
    to,
    host: assigned?.host ?? null,
    pid: own?.pid ?? null,
    state: own?.state ?? 'unknown',
    ...progressOf(own),
    lagBytes: lag,
    lagMs: lag === 0 ? 0 : (own?.behindMs ?? null),
    error: own?.error ?? null,
  };
  const backups = own?.backups;
  return { archive, ...(backups && { backups }) };
}

/** A host that has not joined has no router yet. It is listed only if no other host has one. */
function routersOf(
  { document, router, agents }: StatusInput,
  group: GroupSpec,
  record: GroupRecord | null,
  members: MemberStatus[],
): Partial<Pick<GroupStatus, 'routers' | 'pgbouncers'>> {
  if (document === null) return {};
  const tenure = tenureOf({ term: record?.term ?? 0, members });
  const stateOf = ({ kind, id, name, ports }: Proxy, host: string): RouterStatus => {
    const report = router?.(id, host);
    const closed = Object.values(ports).find(
      (port) => port !== null && report?.ports?.includes(port) === false,
    );
    const late: RouterStatus['error'] =
      closed === undefined
        ? null
        : { code: 'operation-failed', message: `it does not listen on port ${closed} yet` };
    const { address } = document.spec.hosts[host]!;
    const isUnchecked = report?.unchecked === true || (report?.tenure ?? tenure) !== tenure;
    return {
      ...(name !== undefined && { name }),
      host,
      address,
      pid: report?.pid ?? null,
      error: report?.error ?? late,
      ...(isUnchecked && { unchecked: true as const }),
      ports,
      ...(kind !== 'pgbouncer' && healthUrl(document.spec, host, ports.rw)),
      ...(report?.lockedRoles && { lockedRoles: report.lockedRoles }),
    };
  };
  const listed = (...kinds: Proxy['kind'][]): RouterStatus[] => {
    const all = plannedProxies(group)
      .filter(({ kind }) => kinds.includes(kind))
      .flatMap((one) => hostsOf(document.spec.hosts, one).map(({ name }) => stateOf(one, name)));
    const joined = all.filter(({ host }) => agents.some((agent) => agent.host === host));
    return joined.length > 0 ? joined : all;
  };
  const pgbouncers = record?.standbySite ? [] : listed('pgbouncer');
  return { routers: listed('router', 'coordinator'), pgbouncers };
}

function endpointsOf(members: MemberStatus[], routers: RouterStatus[]): Endpoints {
  const [router] = byPreference(routers);
  if (router === undefined)
    return {
      rw: endpoint(members, 'read-write'),
      ro: endpoint(readersAmong(members), 'prefer-standby'),
      split: null,
    };
  const uri = (port: number | null): string | null =>
    port === null ? null : `postgresql://${hostPort(router.address, port)}/postgres`;
  const { rw, ro, split } = router.ports;
  return { rw: uri(rw), ro: uri(ro), split: uri(split) };
}

function lagBytes(primary: string | null, member: string | null): number | null {
  if (primary === null || member === null) return null;
  return Math.max(0, lsnDiff(parseLsn(primary), parseLsn(member)));
}

/**
 * What the upstream reports about the member. If the member streams under several terms, the
 * current term is preferred.
 */
function followerOf(
  upstream: MemberReport | null,
  name: string,
  term: number,
): Follower | undefined {
  const all = upstream?.followers.filter((one) => one.name === name) ?? [];
  return all.find((one) => one.term === term) ?? all[0];
}

function operationOf(record: GroupRecord | null): string | null {
  const operation = record?.operation ?? null;
  if (operation === null) return null;
  switch (operation.kind) {
    case 'switchover':
      return `switchover from ${operation.from} to ${operation.to}: ${operation.step}`;
    case 'promote':
      return `promotion of ${operation.to}`;
    case 'restart':
      return `restart: ${operation.current ?? 'next member'}${operation.left.length === 0 ? '' : `, then ${operation.left.join(', ')}`}`;
    case 'reclone':
      if (operation.reinit !== undefined) return `reinit: ${operation.current}`;
      return `reclone: ${operation.current ?? 'next member'} (${operation.step})${operation.left.length === 0 ? '' : `, then ${operation.left.join(', ')}`}`;
  }
}

/**
 * A connection URI with several hosts ("Connection URIs" in the manual of libpq), without user and
 * password.
 */
function endpoint(all: readonly MemberStatus[], target: string): string | null {
  const members = all.filter(
    (member) => member.port > 0 && (member.role === 'primary' || member.role === 'replica'),
  );
  if (members.length === 0) return null;
  return `postgresql://${members.map((member) => hostPort(member.address, member.port)).join(',')}/postgres?target_session_attrs=${target}${members.length > 1 ? `&connect_timeout=${CONNECT_TIMEOUT}` : ''}`;
}
