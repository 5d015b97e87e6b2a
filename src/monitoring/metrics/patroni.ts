/** Patroni's series for this host's members. They agree with the members' health checks. */
import type { MemberState } from '../../model/report.ts';
import { scopeOf, versionNumber } from '../checks/documents.ts';
import { isInQuorum } from '../checks/view.ts';
import { family, position, timestamp, type Series } from './family.ts';
import { membersOf, type Member } from './members.ts';

/** Patroni's numbers for `state`. */
const STATES: Readonly<Record<MemberState, number>> = {
  creating: 0,
  attaching: 4,
  'catching-up': 5,
  streaming: 5,
  running: 5,
  promoting: 5,
  starting: 6,
  failed: 8,
  suspended: 11,
  stopping: 11,
  removing: 11,
  stopped: 12,
  fenced: 12,
  removed: 12,
};

const isReplica = ({ report, holds }: Member): boolean =>
  report.ready && report.inRecovery === true && !holds;

/** Like Patroni, gives 0 in the other role. */
const location =
  (inRecovery: boolean, field: 'lsn' | 'received') =>
  ({ report }: Member): number | null =>
    !report.ready ? null : report.inRecovery === inRecovery ? position(report[field]) : 0;

/** A logger has none, because alerts that were written for Patroni would take it for a dead server. */
export const PATRONI_SERIES: Series[] = family(
  (facts) => membersOf(facts).filter(({ role }) => role !== 'logger'),
  {
    scope: ({ report }, { cluster }) => scopeOf(cluster, report.group),
    name: ({ report }) => report.member,
  },
  {
    patroni_postgres_running: ['1 if the server accepts SQL.', ({ report }) => report.ready],
    patroni_postgres_state: [
      'Its state: 0 initdb, 4 creating replica, 5 running, 6 starting, 8 start failed, 11 stopping, 12 stopped.',
      ({ report }) => STATES[report.state],
    ],
    patroni_primary: ['1 if it answers /primary with 200.', ({ role }) => role === 'primary'],
    patroni_standby_leader: [
      '1 if it answers /standby-leader with 200.',
      ({ role }) => role === 'standby_leader',
    ],
    patroni_replica: ['1 if it runs in recovery, and is no standby leader.', isReplica],
    patroni_quorum_standby: [
      '1 if it is a replica whose acknowledgements count for commits.',
      (member) =>
        isReplica(member) && isInQuorum({ ...member, status: null }, member.report.member),
    ],
    patroni_sync_standby: ['Always 0, as in the quorum mode of Patroni.', () => 0],
    patroni_postgres_streaming: [
      '1 if it receives WAL from its upstream.',
      ({ report }) => report.streamingFrom !== null,
    ],
    patroni_postgres_in_archive_recovery: ['Always 0: members only stream.', () => 0],
    patroni_xlog_location: ['The WAL position of a primary; otherwise 0.', location(false, 'lsn')],
    patroni_xlog_received_location: [
      'The WAL that a standby has received; otherwise 0.',
      location(true, 'received'),
    ],
    patroni_xlog_replayed_location: [
      'The WAL that a standby has replayed; otherwise 0.',
      location(true, 'lsn'),
    ],
    patroni_xlog_replayed_timestamp: [
      'When the last replayed transaction was committed.',
      ({ report }) => timestamp(report.server?.replayedAt),
    ],
    patroni_xlog_paused: ['1 if replay is paused.', ({ report }) => report.server?.replayPaused],
    patroni_postmaster_start_time: [
      'When the server started.',
      ({ report }) => timestamp(report.server?.startedAt),
    ],
    patroni_postgres_server_version: [
      'The release of PostgreSQL, such as 180004.',
      ({ report }) => report.release && versionNumber(report.release.runs),
    ],
    patroni_postgres_timeline: ['Its timeline.', ({ report }) => report.timeline],
    patroni_pending_restart: [
      '1 if a changed setting waits for a restart.',
      ({ report }) => report.pendingRestart.length > 0,
    ],
    patroni_cluster_unlocked: [
      '1 while the group has no primary, or this host hears from no leading agent.',
      ({ record }, { status }) => record.primary === null || status === null,
    ],
    patroni_is_paused: [
      '1 while the cluster is paused.',
      ({ record }) => record.pausedSince !== undefined,
    ],
    patroni_failover_priority: [
      '0 if it must never become the primary, and otherwise 1.',
      ({ spec, report, role }) =>
        role !== 'standby' && spec.members[report.member]?.promote !== false,
    ],
    patroni_dcs_last_seen: [
      'When the agent last heard from a leading agent.',
      (_, { agent }) => (agent.heardAt === null ? null : Math.floor(agent.heardAt / 1_000)),
    ],
  },
);
