/** The series about this host's members, under pgorbit's names and under Patroni's. */
import { slotName } from '../../decide/group/goals.ts';
import type { MemberStatus } from '../../model/api.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { Role } from '../../model/spec.ts';
import type { GroupFacts, MemberFacts, MetricFacts } from './facts.ts';
import { family, OF_HOST, position, seconds, type Series } from './family.ts';

export interface Member extends MemberFacts, GroupFacts {
  role: Role | 'standby_leader' | 'demoted';
  /** Undefined without a leading agent. */
  status: MemberStatus | undefined;
}

/** As in the health checks, a server that accepts writes without the lease is not the primary. */
function roleOf({ holds, report }: MemberFacts, record: GroupRecord): Member['role'] {
  if (holds && record.standbySite === true) return 'standby_leader';
  if (holds && report.inRecovery !== true) return 'primary';
  const { role } = record.members[report.member]!;
  return report.inRecovery === false && role !== 'logger' ? 'demoted' : role;
}

/** A member that has left its group's record is left out, even if it is still being stopped. */
export const membersOf = ({ members, groups, status }: MetricFacts): Member[] =>
  members.flatMap((facts) => {
    const { group, member } = facts.report;
    const known = groups.find(({ spec }) => spec.name === group);
    if (known?.record.members[member] === undefined) return [];
    const shown = status?.groups.find(({ name }) => name === group)?.members;
    return {
      ...facts,
      ...known,
      role: roleOf(facts, known.record),
      status: shown?.find(({ name }) => name === member),
    };
  });

export const OF_MEMBER = {
  ...OF_HOST,
  group: ({ report }: MemberFacts): string => report.group,
  member: ({ report }: MemberFacts): string => report.member,
};

/** The members for which each member has a replication slot. */
const followersOf = (facts: MetricFacts): (MemberFacts & { follower: string })[] =>
  membersOf(facts).flatMap((member) =>
    Object.keys(member.record.members)
      .filter((follower) => slotName(follower) in member.report.retained)
      .map((follower) => ({ ...member, follower })),
  );

/** As for a commit, only an acknowledgement under the present term counts. */
const acknowledging = ({ record, report }: Member): number =>
  record.voters.filter((voter) =>
    report.followers.some(
      ({ name, term, flush }) => name === voter && term === record.term && flush !== null,
    ),
  ).length;

export const MEMBER_SERIES: Series[] = [
  ...family(
    membersOf,
    {
      ...OF_MEMBER,
      role: ({ role }) => role,
      state: ({ report }) => report.state,
      version: ({ report }) => report.release?.runs ?? '',
    },
    {
      pgorbit_member_info: [
        'Always 1. The role is primary, replica, logger, standby, standby_leader, or demoted (a primary without the lease).',
        () => 1,
      ],
    },
  ),
  ...family(membersOf, OF_MEMBER, {
    pgorbit_member_running: [
      '1 if the server accepts SQL, or the logger runs.',
      ({ report, role }) => (role === 'logger' ? report.pid !== null : report.ready),
    ],
    pgorbit_member_leader: [
      '1 if it answers /leader with 200: it is the primary, or follows the primary site.',
      ({ holds }) => holds,
    ],
    pgorbit_member_streaming: [
      '1 if it receives WAL from its upstream.',
      ({ report }) => report.streamingFrom !== null,
    ],
    pgorbit_member_voter: [
      '1 if it is a voter. Needs a leading agent.',
      ({ status }) => status?.voter,
    ],
    pgorbit_member_acknowledging_voters: [
      'On a primary with voters: how many of the others acknowledge its WAL.',
      (member) =>
        member.report.inRecovery === false && member.record.voters.length > 0
          ? acknowledging(member)
          : null,
    ],
    pgorbit_member_overlay_bytes: [
      'On Ceph: what its overlay takes on its own machine.',
      ({ report }) => report.overlay?.bytes,
    ],
    pgorbit_member_timeline: ['Its timeline.', ({ report }) => report.timeline],
    pgorbit_member_wal_position_bytes: [
      'The WAL that a primary has written, a standby has replayed, or a logger has flushed.',
      ({ report }) => position(report.lsn ?? report.received),
    ],
    pgorbit_member_wal_written_bytes_total: [
      'The position of a primary, for rate().',
      ({ report }) => (report.inRecovery === false ? position(report.lsn) : null),
    ],
    pgorbit_member_lag_bytes: [
      "The primary's WAL that it has not replayed, or flushed if it is a logger. Needs a leading agent.",
      ({ status }) => (status?.role === 'primary' ? null : status?.lagBytes),
    ],
    pgorbit_member_lag_seconds: [
      'While it streams: the lag in `pgorbit status`. Without a leading agent, the age of the last replayed commit, or 0 if it has replayed all that it received.',
      ({ report, status }) =>
        report.streamingFrom === null ? null : seconds(status?.lagMs ?? report.lagMs),
    ],
    pgorbit_member_commits_total: [
      'Committed transactions, including those that have only read.',
      ({ report }) => report.activity?.commits,
    ],
    pgorbit_member_rollbacks_total: [
      'Transactions that were rolled back.',
      ({ report }) => report.activity?.rollbacks,
    ],
    pgorbit_member_write_transactions_total: [
      'On a primary: transactions and subtransactions that have written.',
      ({ report }) => (report.inRecovery === false ? report.activity?.writes : null),
    ],
    pgorbit_member_connections: [
      "Client connections, without pgorbit's own.",
      ({ report }) => report.sessions,
    ],
    pgorbit_member_backends: [
      "The connections that count against max_connections, with pgorbit's own.",
      ({ report }) => report.activity?.backends,
    ],
    pgorbit_member_max_connections: [
      'The setting max_connections.',
      ({ report }) => report.activity?.maxConnections,
    ],
    pgorbit_member_lock_waiting_sessions: [
      'Clients that wait for a lock.',
      ({ report }) => report.activity?.waiting,
    ],
    pgorbit_member_longest_lock_wait_seconds: [
      'The longest of their waits; 0 below 5 s.',
      ({ report }) =>
        report.activity?.waiting === undefined
          ? null
          : seconds(report.activity.longWaits?.longestMs ?? 0),
    ],
    pgorbit_member_oldest_transaction_age_seconds: [
      'The age of the oldest open transaction of a client.',
      ({ report }) => seconds(report.activity?.transactionMs ?? null),
    ],
    pgorbit_member_xid_age: [
      'On a primary: the age of the oldest unfrozen transaction ID.',
      ({ report }) => report.activity?.xidAge,
    ],
    pgorbit_member_multixact_age: [
      'The same for multixact IDs, at the last checkpoint.',
      ({ report }) => report.activity?.multixactAge,
    ],
    pgorbit_member_pending_restart_settings: [
      'How many changed settings wait for a restart.',
      ({ report }) => (report.ready ? report.pendingRestart.length : null),
    ],
    pgorbit_member_prepared_transactions: [
      'On a primary that allows them, as in a sharded cluster: prepared transactions.',
      ({ prepared }) => prepared?.count,
    ],
    pgorbit_member_oldest_prepared_transaction_age_seconds: [
      'The age of the oldest of them; 0 if there is none.',
      ({ prepared }) => prepared?.oldestSeconds,
    ],
    pgorbit_member_disk_size_bytes: [
      'The size of the file system of its data, unless that is a shared volume.',
      ({ space }) => space?.total,
    ],
    pgorbit_member_disk_free_bytes: [
      'The free space of that file system.',
      ({ space }) => space?.free,
    ],
  }),
  ...family(
    (facts) =>
      membersOf(facts).flatMap((member) =>
        Object.entries<number>(member.report.disk?.usage ?? {}).map(([kind, bytes]) => ({
          ...member,
          kind,
          bytes,
        })),
      ),
    { ...OF_MEMBER, kind: ({ kind }) => kind },
    {
      pgorbit_member_disk_used_bytes: [
        'The size of its files, measured every few minutes: tables, wal, temporary, logs or aside.',
        ({ bytes }) => bytes,
      ],
    },
  ),
  ...family(
    followersOf,
    { ...OF_MEMBER, follower: ({ follower }) => follower },
    {
      pgorbit_member_retained_wal_bytes: [
        'The WAL that it keeps for the replication slot of another member.',
        ({ report, follower }) => report.retained[slotName(follower)],
      ],
    },
  ),
  ...family(
    (facts) =>
      membersOf(facts).flatMap((member) =>
        (member.status ?? member.report).problems.map((problem) => ({ ...member, problem })),
      ),
    { ...OF_MEMBER, code: ({ problem }) => problem.code, level: ({ problem }) => problem.level },
    { pgorbit_member_problem: ['1 for each problem that the status lists for it.', () => 1] },
  ),
];
