/** Formats the state of a group's backups for `pgorbit status`. */
import { formatBytes, formatMs, formatTime } from '../../common/units.ts';
import type { BackupStatus, BackupTask, MarksStatus } from '../../model/backups.ts';
import type { Restorability } from '../../model/restorable.ts';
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
const WITHOUT_RANGE: Partial<Record<Restorability['why'], string>> = {
  'no-backup': 'nothing, until a backup is taken',
  gap: 'not up to the present, until a new backup is taken',
  'cut-off': 'not up to the present, until a new backup is taken',
  unreadable: 'not known',
  unread: 'not known',
  unconfirmed: 'the archives have yet to confirm the first marks',
};
const DAY_MS = 86_400_000;

const timeOf = (iso: string): string => formatTime(iso, 's');

const formatAge = (ms: number): string =>
  ms < 2 * DAY_MS
    ? formatMs(ms)
        .replace(/^0 ms$/, 'a moment')
        .replace('.0 s', ' s')
    : `${Math.floor(ms / DAY_MS)} days`;

/** The range that can be restored, and why it does not reach the present. */
export function describeRange(
  { why, range }: Restorability,
  style: Style,
  marks?: MarksStatus,
): (string | false)[] {
  const from = range && formatTime(Math.ceil(range.from / 1000) * 1000, 's');
  return [
    range === null
      ? (WITHOUT_RANGE[why] ?? 'not up to the present')
      : `from ${from}${range.until === null ? '' : ` to ${formatTime(range.until, 's')}`}`,
    why === 'behind' && style.yellow('this does not grow, because an archive is behind'),
    why === 'not-archiving' && style.yellow('an archive gets no WAL'),
    marks?.problem != null && style.yellow(`no further moment can be marked: ${marks.problem}`),
  ];
}

function describeMarks(
  verdict: Restorability,
  marks: MarksStatus,
  style: Style,
): (string | false)[] {
  const { from, lossyFailover: lossy } = marks;
  return [
    ...describeRange(verdict, style, marks),
    // It is shown for a day, and for as long as a restore can go back behind it.
    lossy !== undefined &&
      (lossy.at > (from ?? '') || Date.now() - Date.parse(lossy.at) < DAY_MS) &&
      style.yellow(
        `the failover of ${lossy.group} at ${timeOf(lossy.at)} may have lost commits, so later moments can hold partial transactions`,
      ),
  ];
}

export function renderSchedule(verdict: Restorability, status: BackupStatus, style: Style): string {
  const { last, ageMs, next, overdue, running, test, nextTest, errors, ofOtherVersions } = status;
  const backups = [
    last === null
      ? errors.some(({ task }) => task === 'look')
        ? 'unknown'
        : 'none yet'
      : `the last ended ${formatAge(ageMs ?? 0)} ago (${last.label}, ${formatBytes(last.bytes)})`,
    verdict.restorable === true &&
      status.marks === undefined &&
      `restorable from ${formatTime(verdict.range.from)}`,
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
    status.marks === undefined
      ? ''
      : line('Restorable', describeMarks(verdict, status.marks, style)),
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
