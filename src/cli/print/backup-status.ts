/** Formats the state of a group's backups for `pgorbit status`. */
import { formatBytes, formatMs, formatTime } from '../../common/units.ts';
import type { GroupStatus } from '../../model/api.ts';
import type { BackupStatus, BackupTask, MarksStatus } from '../../model/backups.ts';
import { restorability } from '../../model/restorable.ts';
import type { Style } from './style.ts';

const RUNNING = {
  full: 'a full backup',
  incremental: 'an incremental backup',
  test: 'a test restore',
  prune: 'retention',
};
const TASKS: Record<BackupTask, string> = {
  backup: 'backup',
  test: 'test restore',
  prune: 'retention',
  look: 'backups',
};
const DAY_MS = 86_400_000;

const timeOf = (iso: string): string => formatTime(iso, 's');

const formatAge = (ms: number): string =>
  ms < 2 * DAY_MS
    ? formatMs(ms)
        .replace(/^0 ms$/, 'a moment')
        .replace('.0 s', ' s')
    : `${Math.floor(ms / DAY_MS)} days`;

/** The archivers record how far they have come every 15 s, and may upload once a minute. */
const GROWS_MS = 120_000;

function describeMarks(marks: MarksStatus, style: Style): (string | false)[] {
  const { from, until, problem, lossyFailover: lossy } = marks;
  const hasStopped = until !== null && Date.now() - Date.parse(until) > GROWS_MS;
  const start = from === null ? null : Math.ceil(Date.parse(from) / 1000) * 1000;
  return [
    start === null
      ? 'not up to the present, until a backup of all datanodes is followed by archived marks'
      : until === null || Date.parse(until) < start
        ? 'the archives have yet to confirm the first marks'
        : `from ${formatTime(start, 's')} to ${timeOf(until)}`,
    problem !== null
      ? style.yellow(`no further moment can be marked: ${problem}`)
      : hasStopped && style.yellow('this does not grow, because an archive is behind'),
    // It is shown for a day, and for as long as a restore can go back behind it.
    lossy !== undefined &&
      (lossy.at > (from ?? '') || Date.now() - Date.parse(lossy.at) < DAY_MS) &&
      style.yellow(
        `the failover of ${lossy.group} at ${timeOf(lossy.at)} may have lost commits, so later moments can hold partial transactions`,
      ),
  ];
}

export function renderSchedule(
  { sharding, archive }: Pick<GroupStatus, 'sharding' | 'archive'>,
  status: BackupStatus,
  style: Style,
): string {
  const { last, ageMs, next, overdue, running, test, nextTest, errors, ofOtherVersions } = status;
  const verdict = restorability([archive], status);
  const backups = [
    last === null
      ? errors.some(({ task }) => task === 'look')
        ? 'unknown'
        : 'none yet'
      : `the last ended ${formatAge(ageMs ?? 0)} ago (${last.label}, ${formatBytes(last.bytes)})`,
    verdict.restorable === true &&
      status.marks?.from == null &&
      `${sharding === undefined ? 'restorable from' : 'the oldest is of'} ${formatTime(verdict.from)}`,
    verdict.restorable === false &&
      (last !== null
        ? style.red('none can be restored to the present')
        : next === null && style.yellow('nothing can be restored before `pgorbit backup`')),
    next !== null &&
      `the next (${next.kind}) is ${overdue ? style.red('overdue since') : 'due at'} ${timeOf(next.at)}`,
  ];
  const tests = [
    test !== null &&
      `${test.backup} ${test.failure === null ? style.green('passed') : style.red('failed')} at ${timeOf(test.startedAt)}, in ${formatMs(test.tookMs)}`,
    nextTest !== null && `the next is due at ${timeOf(nextTest)}`,
  ];
  const line = (title: string, parts: (string | false)[]): string =>
    parts.some(Boolean) ? `  ${title}: ${parts.filter(Boolean).join('; ')}\n` : '';
  return [
    line('Backups', backups),
    status.marks === undefined ? '' : line('Restorable', describeMarks(status.marks, style)),
    line('Test restore', tests),
    line('Running', [
      running !== null && `${RUNNING[running.task]}, since ${timeOf(running.startedAt)}`,
      running?.progress || false,
    ]),
    ofOtherVersions === undefined
      ? ''
      : `  ${style.yellow('!')} retention does not remove the ${ofOtherVersions === 1 ? 'backup' : `${ofOtherVersions} backups`} of another major version (\`pgorbit backup ls\`, \`pgorbit backup rm BACKUP\`)\n`,
    ...errors.map(
      ({ task, error: { message, hint } }) =>
        `  ${style.red('!')} ${TASKS[task]}: ${message}\n${hint === undefined ? '' : `    ${hint}\n`}`,
    ),
  ].join('');
}
