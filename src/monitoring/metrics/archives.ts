/** The series about the WAL archives and backups of which this host is in charge. */
import type { BackupStatus, BackupTask } from '../../model/backups.ts';
import type { ArchiveReport } from '../../model/report.ts';
import { restorability, type Restorability } from '../../model/restorable.ts';
import type { MetricFacts } from './facts.ts';
import { family, OF_HOST, position, seconds, timestamp, type Series } from './family.ts';
import { archiversOf, archivesAt, repositoryAt } from '../../contract/repositories.ts';

const TASKS: BackupTask[] = ['backup', 'test', 'prune', 'look'];

/** `repository` is undefined if the group has only one. */
type Archive = ArchiveReport & { to: string; repository: string | undefined };
type Labelled = Pick<Archive, 'group' | 'repository'>;

const OF_GROUP = {
  ...OF_HOST,
  group: ({ group }: Labelled): string => group,
  repository: ({ repository }: Labelled): string | undefined => repository,
};

/** An archiver that is being replaced still reports, but no longer about the present archive. */
const archivesOf = ({ archives, groups, host }: MetricFacts): Archive[] =>
  archives.flatMap((report) => {
    const group = groups.find(({ spec }) => spec.name === report.group);
    const assigned = archiversOf(group?.record)[report.index ?? 0];
    if (assigned?.host !== host || assigned.epoch !== report.epoch) return [];
    const { to } = assigned;
    const isOneOfSeveral = archiversOf(group?.record).filter((one) => one.host !== null).length > 1;
    return { ...report, to, repository: isOneOfSeveral ? to : undefined };
  });

const backupsOf = (facts: MetricFacts): (BackupStatus & Labelled & { archive: Archive })[] =>
  archivesOf(facts).flatMap((archive) => {
    const { backups, group, repository } = archive;
    return backups ? { ...backups, group, repository, archive } : [];
  });

/** Other hosts may archive the datanodes, so only the status tells of those. */
function judge(archive: Archive, { groups, status }: MetricFacts): Restorability {
  const names = groups.find(({ spec }) => spec.name === archive.group)!.spec.sharding?.datanodes;
  const datanodes = names ? archivesAt(status?.groups ?? [], names, archive.to) : null;
  return restorability(
    { archive: { ...archive, lagMs: archive.behindMs }, backups: archive.backups, datanodes },
    Date.now(),
  );
}

export const ARCHIVE_SERIES: Series[] = [
  ...family(archivesOf, OF_GROUP, {
    pgorbit_archive_streaming: [
      '1 if the archiver receives and stores WAL.',
      ({ state, error }) => state === 'streaming' && error === null,
    ],
    pgorbit_archive_position_bytes: [
      'The WAL position up to which the archive is durable.',
      ({ lsn }) => position(lsn),
    ],
    pgorbit_archive_lag_seconds: [
      'An upper bound for the age of the oldest WAL that is not archived.',
      ({ behindMs }) => seconds(behindMs),
    ],
    pgorbit_archive_lag_bytes: [
      "The primary's WAL that is not archived. Needs a leading agent.",
      ({ group, to }, { status }) => {
        const groupStatus = status?.groups.find(({ name }) => name === group);
        return repositoryAt(groupStatus, to)?.archive.lagBytes;
      },
    ],
    pgorbit_archive_gap: [
      '1 if WAL is missing since the last backup.',
      ({ gap, lsn }) => (gap === null && lsn === null ? null : gap !== null),
    ],
  }),
  ...family(backupsOf, OF_GROUP, {
    pgorbit_backup_last_timestamp_seconds: [
      'When the newest complete backup ended.',
      ({ last }) => timestamp(last?.stoppedAt),
    ],
    pgorbit_backup_last_size_bytes: ['Its size.', ({ last }) => last?.bytes],
    pgorbit_backup_next_timestamp_seconds: [
      'When the next backup is due.',
      ({ next }) => timestamp(next?.at),
    ],
    pgorbit_backup_overdue: ['1 if a scheduled backup is overdue.', ({ overdue }) => overdue],
    pgorbit_backup_restorable: [
      '1 if a backup can be restored to the present; absent while that is not known.',
      ({ archive }, facts) => judge(archive, facts).restorable,
    ],
    pgorbit_backup_restorable_from_timestamp_seconds: [
      'The beginning of the range in which every moment can be restored.',
      ({ archive }, facts) => seconds(judge(archive, facts).range?.from),
    ],
    pgorbit_backup_restorable_until_timestamp_seconds: [
      'Its end.',
      ({ archive }, facts) => seconds(judge(archive, facts).range?.until),
    ],
    pgorbit_test_restore_last_timestamp_seconds: [
      'When the last test restore began.',
      ({ test }) => timestamp(test?.startedAt),
    ],
    pgorbit_test_restore_duration_seconds: [
      'How long it took.',
      ({ test }) => seconds(test?.tookMs),
    ],
    pgorbit_test_restore_passed: ['1 if it passed.', ({ test }) => test && test.failure === null],
    pgorbit_test_restore_next_timestamp_seconds: [
      'When the next test restore is due.',
      ({ nextTest }) => timestamp(nextTest),
    ],
  }),
  ...family(
    (facts) => backupsOf(facts).flatMap((backups) => TASKS.map((task) => ({ ...backups, task }))),
    { ...OF_GROUP, task: ({ task }) => task },
    {
      pgorbit_backup_task_failing: [
        '1 if the last attempt has failed. The task is backup, test, prune, or look (reading the repository).',
        ({ errors, task }) => errors.some((one) => one.task === task),
      ],
    },
  ),
];
