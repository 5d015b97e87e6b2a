/**
 * The topology: the facts about the cluster that a router needs to send clients to the right
 * server. An agent derives it from the cluster's documents. Pure.
 */
import type { GroupTopology, Topology } from '../contract/topology.ts';
import type { ClusterDocument, StatusDocument } from '../model/api.ts';
import { beingRecloned, type GroupRecord, type MemberRecord } from '../model/record.ts';
import { writeObstacle } from '../model/writes.ts';
import { purposeOf } from '../model/upgrade.ts';

export type { GroupTopology, MemberTopology, Topology } from '../contract/topology.ts';

/**
 * The states in which a replica may get queries. `unknown` is included because an agent that has
 * just started knows no states yet; the router checks for itself which replicas answer.
 */
export const READABLE_STATES: ReadonlySet<string> = new Set([
  'streaming',
  'catching-up',
  'unknown',
]);

export interface TopologyInput {
  cluster: string;
  /** The zone of this host. */
  zone?: string | undefined;
  document: ClusterDocument | null;
  records: Iterable<GroupRecord>;
  /** The last status that the leading agent has sent; null if there is none yet. */
  status: StatusDocument | null;
  informed: boolean;
  /** The groups whose primary is suspended on this host. */
  suspended?: readonly string[];
  /** By `GROUP/MEMBER`: the process IDs of this host's postmasters that have a watchdog. */
  guarded?: Readonly<Record<string, number>>;
  /** The hosts that this agent reaches only through another one. */
  cutLinks?: readonly string[];
  /** The folder of the member's Unix socket on this host, or null. */
  socketDirOf: (group: string, member: string) => string | null;
}

export function topologyOf(input: TopologyInput): Topology {
  const { cluster, document, records, informed } = input;
  return {
    cluster,
    informed,
    groups: [...records].map((record) => groupOf(input, record, document?.stopped !== false)),
  };
}

function groupOf(
  { status, document, socketDirOf, suspended = [], guarded = {}, cutLinks, zone }: TopologyInput,
  record: GroupRecord,
  stopped: boolean,
): GroupTopology {
  const wanted = document?.spec.groups[record.group]?.members;
  const told = status?.groups.find(({ name }) => name === record.group);
  const seen = told?.members ?? [];
  // An agent whose disk hangs can't store newer records, but still receives the status.
  const newer = told !== undefined && told.term > record.term && !record.standbySite ? told : null;
  const recorded = record.primary ?? record.promotion?.primary ?? null;
  const primary = record.standbySite === true ? null : (newer?.primary ?? recorded);
  const own = suspended.includes(record.group) && primary === recorded ? 'paused' : null;
  const writes =
    own ?? (newer === null ? writesIn(record) : newer.primary === null ? 'paused' : 'open');
  const problems = told?.members.find(({ name }) => name === primary)?.problems ?? [];
  const isCurrent = writes === 'open' && told?.term === (newer ?? record).term;
  const obstacle = isCurrent ? writeObstacle(problems) : undefined;
  const guardedPid = guarded[`${record.group}/${primary ?? ''}`];
  const { restore, restores } = record;
  // Reads leave the replicas early, so that those in progress can end before the replicas stop.
  const isUpgrading =
    restore !== undefined && restore.step !== 'prepare' && purposeOf(restore.source) !== 'restore';
  const reads = ({ name, host, joined }: MemberRecord): boolean =>
    (name === primary || !status?.agents.some((agent) => agent.host === host && agent.stopping)) &&
    wanted?.[name]?.reads !== false &&
    (name === primary || !seen.some((one) => one.name === name && one.missesRows)) &&
    name !== beingRecloned(record) &&
    !isUpgrading &&
    (joined || restores === undefined);
  return {
    name: record.group,
    term: (newer ?? record).term,
    writes: stopped || record.standbySite === true ? 'closed' : writes,
    ...(record.standbySite === true && { isStandbySite: true }),
    primary,
    next: newer === null ? nextOf(record) : null,
    ...(restores !== undefined && { restores }),
    ...(isUpgrading && { isUpgrading }),
    ...(obstacle && { obstacle: obstacle.code }),
    ...(guardedPid !== undefined && { guardedPid }),
    members: Object.values(record.members).map((member) => {
      const { name, role, host, address, port, goal } = member;
      const { state, lsn, lagBytes, lagMs } = seen.find((one) => one.name === name) ?? UNKNOWN;
      return {
        name,
        role: name === primary ? 'primary' : role === 'primary' ? 'replica' : role,
        host,
        address,
        port,
        socketDir: socketDirOf(record.group, name),
        follows: goal.kind === 'follow' ? goal.upstream.member : null,
        ...(!reads(member) && { reads: false }),
        ...(cutLinks?.includes(host) && { isLinkCut: true }),
        ...(zone !== undefined && document?.spec.hosts[host]?.zone === zone && { isInZone: true }),
        state,
        lsn,
        lagBytes,
        lagMs,
      };
    }),
  };
}

const UNKNOWN = { state: 'unknown', lsn: null, lagBytes: null, lagMs: null } as const;

function writesIn({
  members,
  operation,
  primary,
  promotion,
  restore,
}: GroupRecord): GroupTopology['writes'] {
  if (promotion !== null) return 'paused';
  if (restore?.step === 'switch' && purposeOf(restore.source) !== 'restore') return 'paused';
  const goal = primary === null ? undefined : members[primary]?.goal.kind;
  if (primary === null || goal === undefined || goal === 'create') return 'closed';
  if (members[primary]?.stoppedSince !== undefined) return 'closed';
  const restarts = operation?.kind === 'restart' && operation.current === primary;
  return goal === 'stop' || restarts ? 'paused' : 'open';
}

function nextOf({ operation, promotion }: GroupRecord): string | null {
  // Before the phase `promote`, the election may still choose another candidate.
  if (promotion !== null) return promotion.phase === 'promote' ? promotion.candidate : null;
  return operation?.kind === 'switchover' ? operation.to : null;
}
