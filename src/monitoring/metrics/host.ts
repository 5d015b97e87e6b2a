/** The series about this host's agent, certificates and volumes. */
import type { VolumeStatus } from '../../model/api.ts';
import type { MetricFacts } from './facts.ts';
import { family, OF_CLUSTER, OF_HOST, seconds, type Series } from './family.ts';

const measured = (name: string, { status }: MetricFacts): VolumeStatus | undefined =>
  status?.volumes.find((one) => one.name === name);

export const AGENT_SERIES: Series[] = [
  ...family(
    ({ agent }) => [agent],
    { ...OF_HOST, release: ({ release }) => release },
    { pgorbit_agent_info: ["Always 1. The release is pgorbit's.", () => 1] },
  ),
  ...family(({ agent }) => [agent], OF_HOST, {
    pgorbit_agent_leader: ['1 on the leading agent.', ({ leads }) => leads],
    pgorbit_agent_voter: ["1 if it votes in the agents' consensus.", ({ votes }) => votes],
    pgorbit_agent_in_touch: [
      '1 if it has a fresh status from a leading agent.',
      (_, { status }) => status !== null,
    ],
    pgorbit_agent_start_time_seconds: ['When it started.', ({ startedAt }) => seconds(startedAt)],
    pgorbit_agent_cpu_seconds_total: ['Its processor time.', ({ cpuSeconds }) => cpuSeconds],
    pgorbit_agent_resident_memory_bytes: ['Its memory.', ({ residentBytes }) => residentBytes],
    pgorbit_agent_longest_stall_seconds: [
      'The longest stall of its event loop in the last five minutes, to within 0.1 s. If the leading agent stalls for 0.5 s, the others may elect a new one.',
      ({ longestStallMs }) => seconds(longestStallMs),
    ],
  }),
  ...family(
    ({ certificates }) => certificates,
    { ...OF_HOST, kind: ({ kind }) => kind },
    {
      pgorbit_certificate_expiry_timestamp_seconds: [
        'When a certificate expires. The kind is agent, server, authority, or own for the first of those that you gave to routers.',
        ({ expires }) => seconds(expires),
      ],
    },
  ),
];

const OF_FOLDERS = family(
  ({ volumes }) => volumes,
  { ...OF_HOST, volume: ({ name }) => name },
  {
    pgorbit_volume_up: [
      '1 if its file system has told its size in time.',
      ({ space }) => space !== null,
    ],
    pgorbit_volume_size_bytes: ['The size of its file system.', ({ space }) => space?.total],
    pgorbit_volume_free_bytes: ['The free space.', ({ space }) => space?.free],
    pgorbit_volume_logical_bytes: [
      "The sum of the members' sizes at the last measurement. Needs a leading agent.",
      ({ name }, facts) => measured(name, facts)?.bytes.logical,
    ],
    pgorbit_volume_shared_bytes: [
      'The blocks that members shared at the last measurement. Needs a leading agent.',
      ({ name }, facts) => measured(name, facts)?.bytes.shared,
    ],
  },
);

const OF_IMAGES = family(
  ({ status }) => status?.volumes.flatMap(({ images = [] }) => images) ?? [],
  { ...OF_CLUSTER, group: ({ group }) => group, image: ({ name }) => name },
  {
    pgorbit_group_image_size_bytes: [
      'On Ceph: the size of the file system in the image.',
      ({ total }) => total,
    ],
    pgorbit_group_image_free_bytes: ['The free space there.', ({ free }) => free],
    pgorbit_group_image_snapshots: [
      'The snapshots of the image that replicas hold.',
      ({ snapshots }) => snapshots.length,
    ],
  },
);

export const VOLUME_SERIES: Series[] = [...OF_FOLDERS, ...OF_IMAGES];
