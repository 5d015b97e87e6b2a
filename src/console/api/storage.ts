/** The answer of `GET /api/storage`, and what a restore to a chosen moment would take. Pure. */
import type {
  Obstacle,
  RecoveryWindow,
  Rehearsal,
  Restorable,
  Span,
} from '../../model/recovery.ts';
import type { RestorableRange } from '../../model/restorable.ts';
import type { BackupSettings } from '../../model/spec.ts';
import { shellCommand } from './shell.ts';

export interface Backups {
  window: RecoveryWindow;
  /** The time since the repository was read, and the host that has read it. */
  ageMs: number;
  host: string;
  cluster: string;
  group: string;
  isSharded: boolean;
  /** Whether the group can be restored in place. */
  inPlace: boolean;
  keyFile: string | null;
  schedule: Pick<BackupSettings, 'full' | 'incremental' | 'timezone' | 'keep'> | null;
}

/** The end of the last span is trusted for this long after the repository was read. */
const GROWS_MS = 90_000;

/**
 * A restore waits for commits that are on their way into the archive, so these moments count too.
 * @param archivedTo the time up to which a working archiver has all WAL; null if none works
 */
export function spansOf({ spans, readAt }: RecoveryWindow, archivedTo: number | null): Span[] {
  if (archivedTo === null) return spans;
  const until = Math.floor(Math.min(archivedTo, readAt + GROWS_MS));
  return spans.flatMap((span, i): Span[] => {
    const isLast = i === spans.length - 1;
    if (span.obstacle !== 'pending' && !(isLast && span.obstacle === null)) return [span];
    if (until >= span.to) return [{ ...span, obstacle: null, to: isLast ? until : span.to }];
    if (span.obstacle === null || until < span.from) return [span];
    return [
      { ...span, obstacle: null, to: until },
      { ...span, from: until + 1 },
    ];
  });
}

/**
 * The spans of a sharded cluster, from the range that its marks cover. The moment of a backup is left
 * out, because it is restored without a mark.
 */
export function markedSpans(
  { backups }: RecoveryWindow,
  range: RestorableRange | null,
  now: number,
): Span[] {
  if (range?.until == null) return [];
  const { until } = range;
  const plain = { abandoned: false, wal: [] };
  const spans = backups
    .filter(({ needs }) => needs !== null)
    .flatMap(({ label, stoppedAt }, i, sound): Span | [] => {
      const from = Math.max(range.from, stoppedAt + 1);
      const to = Math.min(until, (sound[i + 1]?.stoppedAt ?? Infinity) - 1);
      return from > to ? [] : { from, to, obstacle: null, backup: label, ...plain };
    });
  if (spans.length === 0 || now <= until) return spans;
  return [...spans, { from: until + 1, to: now, obstacle: 'pending', backup: null, ...plain }];
}

export type Range = Pick<Span, 'from' | 'to' | 'obstacle'>;

/** Joins neighbours that differ only in their backup. */
export function rangesOf(spans: readonly Span[]): Range[] {
  const ranges: Range[] = [];
  for (const { from, to, obstacle } of spans) {
    const last = ranges.at(-1);
    if (last?.obstacle === obstacle) last.to = to;
    else ranges.push({ from, to, obstacle });
  }
  return ranges;
}

export interface Way {
  /** `backup`: no time can be restored there, but the end of this backup can. */
  to: 'moment' | 'backup';
  at: number;
  backup: Restorable & { needs: object };
  abandoned: boolean;
  /** An estimate. */
  walBytes: number;
}

export interface Refusal {
  to: 'nothing';
  reason: Obstacle | 'early' | 'late';
  /** The nearest moments that can be restored. */
  before: number | null;
  after: number | null;
}

export function planAt(
  backups: readonly Restorable[],
  spans: readonly Span[],
  at: number,
): Way | Refusal {
  const sound = backups.filter((one): one is Way['backup'] => one.needs !== null);
  const span = spans.find(({ from, to }) => from <= at && at <= to);
  const chosen = sound.find(({ label }) => label === span?.backup);
  if (span?.obstacle === null && chosen !== undefined)
    return {
      to: 'moment',
      at,
      backup: chosen,
      abandoned: span.abandoned,
      walBytes: walAt(span, at),
    };
  const backup = sound.find(({ stoppedAt }) => stoppedAt === at);
  if (backup !== undefined)
    return { to: 'backup', at, backup, abandoned: backup.abandoned, walBytes: 0 };
  const moments = [
    ...sound.map(({ stoppedAt }) => stoppedAt),
    ...spans.flatMap(({ from, to, obstacle, wal }) => {
      const second = Math.floor(to / 1000) * 1000;
      // A span without WAL ends with a mark, and an earlier time would mean the mark before it.
      return obstacle === null ? [from, second >= from && wal.length > 0 ? second : to] : [];
    }),
  ].sort((a, b) => a - b);
  return {
    to: 'nothing',
    reason: span?.obstacle ?? (at < (backups[0]?.stoppedAt ?? Infinity) ? 'early' : 'late'),
    before: moments.findLast((one) => one < at) ?? null,
    after: moments.find((one) => one > at) ?? null,
  };
}

function walAt({ wal }: Span, at: number): number {
  const left = wal.findLast((one) => one.at <= at) ?? wal[0];
  const right = wal.find((one) => one.at > at);
  if (left === undefined || right === undefined || right === left) return left?.bytes ?? 0;
  return Math.round(
    left.bytes + ((right.bytes - left.bytes) * (at - left.at)) / (right.at - left.at),
  );
}

/** With less WAL than this, a replay takes about as long as the start of its server. */
const LITTLE_WAL = 64 * 1024 ** 2;

/** Scales the last test restore to this one. Null if there is none that has passed. */
export function estimateMs({ backup, walBytes }: Way, test: Rehearsal | null): number | null {
  if (test?.failure !== null || test.bytes === null || test.walBytes === null) return null;
  const replays = Math.max(walBytes, LITTLE_WAL) / Math.max(test.walBytes, LITTLE_WAL);
  return Math.round((test.copyMs * backup.needs.bytes) / test.bytes + test.replayMs * replays);
}

/** The WAL that a server keeps while it replays, by default. */
const KEPT_WAL = 1024 ** 3;

/** An estimate of the free space. A restore itself checks only for that of the backup. */
export const estimateRoom = ({ backup, walBytes }: Way): number =>
  backup.needs.room + Math.min(walBytes, KEPT_WAL);

const pad = (value: number): string => String(value).padStart(2, '0');

/**
 * `2026-12-15 09:41:07+08`, as `--at` takes it.
 * @param east the zone, in minutes; by default that of this machine at that time
 */
export function writeMoment(at: number, east = -new Date(at).getTimezoneOffset()): string {
  const local = new Date(at + east * 60_000).toISOString().replace('T', ' ');
  const [hours, minutes] = [Math.floor(Math.abs(east) / 60), Math.abs(east) % 60];
  return `${local.replace(/(\.000)?Z$/, '')}${east < 0 ? '-' : '+'}${pad(hours)}${minutes ? `:${pad(minutes)}` : ''}`;
}

const MOMENT =
  /^([2-8]\d{3}-\d\d-\d\d)[ T]+(\d\d:\d\d(?::\d\d(?:\.\d{1,6})?)?)\s*(Z|UTC|(?:UTC)?([+-])(\d\d?)(?::?(\d\d))?)?$/i;

/**
 * Null unless the text is a time. One without a zone is in that of this machine.
 * @param near gives the day to a text that has only a time of day
 */
export function readMoment(text: string, near?: number): number | null {
  const isBare = near !== undefined && /^\d\d:\d\d[\d:.]*$/.test(text.trim());
  const whole = isBare ? `${writeMoment(near).slice(0, 10)} ${text.trim()}` : text.trim();
  const [, day, time, named, sign, hours = '0', minutes = '00'] = MOMENT.exec(whole) ?? [];
  const zone = named === undefined ? '' : `${sign ?? '+'}${pad(Number(hours))}:${minutes}`;
  const at = Date.parse(`${day}T${time}${zone}`);
  // Date takes February 31 for a day in March.
  return !Number.isNaN(at) && new Date(day!).toISOString().startsWith(day!) ? at : null;
}

/**
 * The name of the new cluster, and the commands. The first needs no running cluster, so that it
 * works on any machine that reaches the repository.
 */
export function commandsFor(
  { window, cluster, group, isSharded, inPlace, keyFile }: Backups,
  { to, at, backup }: Way,
): { name: string; asNew: string; inPlace: string | null } {
  const moment = writeMoment(at);
  const name = `${cluster.slice(0, 20)}-${moment.slice(5, 16).replaceAll(/[-:]/g, '').replace(' ', '-')}`;
  const restore = [
    'pgorbit',
    'restore',
    (to === 'backup' || window.damaged.length > 0) && backup.label,
  ];
  // Without a target, a sharded cluster would be restored to its last mark.
  const end = isSharded ? 'end' : backup.stopLsn;
  const target = [...(isSharded ? [] : ['--group', group]), '--at', to === 'moment' ? moment : end];
  const source = [
    '--repo',
    window.repository,
    ...(keyFile === null ? [] : ['--key-file', keyFile]),
  ];
  return {
    name,
    asNew: shellCommand([
      ...restore,
      '--as',
      name,
      ...source,
      '--cluster',
      window.selector,
      ...target,
    ]),
    inPlace: inPlace
      ? shellCommand([...restore, '--in-place', '--cluster', cluster, ...target])
      : null,
  };
}
