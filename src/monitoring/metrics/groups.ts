/**
 * The series about the cluster and its groups. Every host repeats them, so that they outlast the
 * loss of a host. What comes from the host's copy of the agents' state may be behind on a host that
 * is cut off, so only values that never change, or only grow, are taken from there.
 */
import { onlyFollows } from '../../decide/adoption/view.ts';
import { isUp } from '../../decide/cluster/health.ts';
import { acknowledgementsOf } from '../../decide/group/quorum.ts';
import type { GroupStatus } from '../../model/api.ts';
import type { GroupFacts, MetricFacts } from './facts.ts';
import { family, OF_CLUSTER, seconds, timestamp, type Series } from './family.ts';
import { groupReasons } from '../../decide/health/compat.ts';
import { isArchived } from '../../contract/repositories.ts';

/** How many changes of a group's primary have series of their own. */
const LATEST_CHANGES = 5;

const OF_GROUP = { ...OF_CLUSTER, group: ({ spec }: GroupFacts): string => spec.name };

const statusesOf = ({ status }: MetricFacts): GroupStatus[] => status?.groups ?? [];

const votersOf = ({ members }: GroupStatus): number => members.filter(({ voter }) => voter).length;

export const CLUSTER_SERIES: Series[] = [
  ...family(({ status }) => (status === null ? [] : [status]), OF_CLUSTER, {
    pgorbit_cluster_paused: [
      '1 while the cluster is paused.',
      ({ paused }) => paused !== undefined,
    ],
    pgorbit_cluster_site_primary: [
      'With two sites: 1 on the primary site, 0 on the standby site.',
      ({ site }) => site && site.role === 'primary',
    ],
    pgorbit_cluster_peer_site_reachable: [
      'With two sites: 1 if the other site answers.',
      ({ site }) => site?.peer.answers,
    ],
  }),
  ...family(
    ({ status }) => status?.agents ?? [],
    { ...OF_CLUSTER, host: ({ host }) => host },
    {
      pgorbit_cluster_host_reachable: [
        'Whether the leading agent hears from the agent of the host.',
        ({ state }) => state !== 'unreachable',
      ],
    },
  ),
];

export const GROUP_SERIES: Series[] = [
  ...family(
    ({ groups }) => groups,
    {
      ...OF_GROUP,
      kind: ({ spec }) => (spec.sharding ? 'gtm' : spec.isDatanode ? 'datanode' : 'plain'),
      storage: ({ spec }) => spec.storage,
      commit: ({ spec }) => spec.commit,
    },
    { pgorbit_group_info: ['Always 1. The kind is plain, gtm or datanode.', () => 1] },
  ),
  ...family(({ groups }) => groups, OF_GROUP, {
    pgorbit_group_term: ['The term, which each promotion increases.', ({ record }) => record.term],
    pgorbit_group_failovers_total: [
      'Completed failovers.',
      ({ changes }) => changes?.counts.failover ?? 0,
    ],
    pgorbit_group_switchovers_total: [
      'Completed switchovers.',
      ({ changes }) => changes?.counts.switchover ?? 0,
    ],
  }),
  ...family(
    ({ groups }) => groups.flatMap(({ changes }) => changes?.latest.slice(-LATEST_CHANGES) ?? []),
    {
      ...OF_CLUSTER,
      group: ({ group }) => group,
      kind: ({ kind }) => kind,
      term: ({ term }) => String(term),
      from: ({ from }) => from ?? '',
      to: ({ to }) => to,
    },
    {
      pgorbit_group_primary_change_timestamp_seconds: [
        'When each of the last five failovers and switchovers ended.',
        ({ time }) => timestamp(time),
      ],
      pgorbit_group_primary_change_duration_seconds: [
        'For how long the group accepted no writes in each of them, if one leading agent has seen all of it.',
        ({ waitedMs }) => seconds(waitedMs),
      ],
    },
  ),
  ...family(
    statusesOf,
    { ...OF_CLUSTER, group: ({ name }) => name },
    {
      pgorbit_group_healthy: ['1 if the group is healthy.', ({ state }) => state === 'healthy'],
      pgorbit_group_available: [
        '1 if the group is healthy or degraded, 0 if it is down.',
        ({ state }) => state !== 'down',
      ],
      pgorbit_group_members: ['The number of members.', ({ members }) => members.length],
      pgorbit_group_voters: ['The number of voters, including the primary.', votersOf],
      pgorbit_group_acknowledgements_needed: [
        'How many voters besides the primary have to acknowledge a commit.',
        (group) => acknowledgementsOf(votersOf(group)),
      ],
      pgorbit_group_archive_wanted: [
        '1 if a host of this site has to archive the WAL.',
        (group, { status }) => isArchived(group) && !(status && onlyFollows(status)),
      ],
      pgorbit_group_site_lag_bytes: [
        'With two sites: the WAL that the standby site lacks.',
        ({ name }, { status }) => status?.site?.groups.find((one) => one.name === name)?.lagBytes,
      ],
      pgorbit_group_datanodes: [
        'The number of datanodes of a gtm.',
        ({ sharding }) => sharding?.datanodes.length,
      ],
      pgorbit_group_datanodes_available: [
        'How many datanodes of a gtm are not down.',
        ({ sharding }, facts) =>
          sharding &&
          statusesOf(facts).filter(
            ({ name, state }) => sharding.datanodes.includes(name) && state !== 'down',
          ).length,
      ],
    },
  ),
  ...family(
    (facts) =>
      statusesOf(facts).flatMap((group) => groupReasons(group).map((one) => ({ group, ...one }))),
    { ...OF_CLUSTER, group: ({ group }) => group.name, code: ({ code }) => code },
    { pgorbit_group_reason: ['1 for each code among the reasons of its state.', () => 1] },
  ),
  ...family(
    (facts) =>
      statusesOf(facts).flatMap(({ name, members }) =>
        members.map((member) => ({ group: name, member })),
      ),
    { ...OF_CLUSTER, group: ({ group }) => group, member: ({ member }) => member.name },
    {
      pgorbit_group_member_up: [
        '1 if the member runs as the primary or streams; also 0 if its host is silent.',
        ({ member }) => isUp(member),
      ],
      pgorbit_group_member_stopped: [
        '1 if the member is stopped on request.',
        ({ member }) => member.stoppedSince !== undefined,
      ],
    },
  ),
];
