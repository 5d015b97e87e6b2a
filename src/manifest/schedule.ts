/** Reads the schedules of a manifest, and computes their times. Times are milliseconds since 1970. */
import { Cron } from 'croner';
import type { BackupSettings } from '../model/spec.ts';
import { BACKUP } from './defaults.ts';
import { parseDuration } from './units.ts';

export const SCHEDULE_FORMS =
  '`daily 02:30`, `sunday 2am`, `weekdays 22:00`, `every 6h`, `"@daily"`, or five fields as in a crontab: `"30 2 1 * *"`';

const SHORTEST_MS = 1000;
const DAYS = ['sunday', 'monday', 'tuesday', 'wednesday', 'thursday', 'friday', 'saturday'];

/** An interval in milliseconds, or a cron expression. */
type Schedule = { everyMs: number } | { cron: string };

const NICKNAMES: Record<string, string> = {
  '@hourly': '0 * * * *',
  '@daily': '0 0 * * *',
  '@midnight': '0 0 * * *',
  '@weekly': '0 0 * * 0',
  '@monthly': '0 0 1 * *',
  '@yearly': '0 0 1 1 *',
  '@annually': '0 0 1 1 *',
};

const tidy = (text: string): string => text.trim().toLowerCase().replaceAll(/\s+/g, ' ');

/** The same schedule in a form that the agents of all releases read. */
export function plainSchedule(written: string): string {
  const text = tidy(written);
  const plain = text.startsWith('@')
    ? (NICKNAMES[text] ?? text)
    : text
        .replace(/\bweekdays?\b/, 'mon-fri')
        .replace(/\bweekends?\b/, 'sat,sun')
        .replace(/ noon$/, ' 12:00')
        .replace(/ midnight$/, ' 0:00')
        .replace(
          / (1[0-2]|0?[1-9])(:\d\d)? ?([ap])m$/,
          (_, hour: string, minute = ':00', half: string) =>
            ` ${(Number(hour) % 12) + (half === 'p' ? 12 : 0)}${minute}`,
        );
  return plain === text ? written : plain;
}

function parse(written: string): Schedule | null {
  const text = tidy(plainSchedule(written));
  const interval = /^every (.+)$/.exec(text)?.[1] ?? '';
  const everyMs = parseDuration(
    interval.replace(/(second|minute|hour|day)s?$/, (unit) => unit[0]!),
  );
  if (everyMs !== null) return everyMs >= SHORTEST_MS ? { everyMs } : null;
  const [, days, hour, minute] = /^(?:every )?(.+?) (?:at )?(\d\d?):(\d\d)$/.exec(text) ?? [];
  if (days === undefined) return /^[\w*,/#-]+( [\w*,/#-]+){4}$/.test(text) ? { cron: text } : null;
  const weekdays = days === 'daily' || days === 'day' ? '*' : weekdaysIn(days);
  return weekdays === null ? null : { cron: `${Number(minute)} ${Number(hour)} * * ${weekdays}` };
}

/** Converts `sunday`, `mon, thu` or `fri-mon` to the list of their numbers. */
function weekdaysIn(text: string): string | null {
  const numberOf = (name: string): number =>
    name.length < 3 ? -1 : DAYS.findIndex((day) => `${day}s`.startsWith(name));
  const found = new Set<number>();
  for (const range of text.split(/ ?, ?/)) {
    const [from = -1, to = from, ...more] = range.split(/ ?- ?/).map(numberOf);
    if (from < 0 || to < 0 || more.length > 0) return null;
    for (let i = 0; i <= (to - from + 7) % 7; i += 1) found.add((from + i) % 7);
  }
  return [...found].join(',');
}

/**
 * Returns the first time of the schedule that is later than `after`; null if the schedule is not
 * valid or has no such time. Intervals count from midnight UTC of 1970-01-01. A time that a change
 * to summer time skips comes right after it, and one that occurs twice comes once.
 */
export function nextTime(schedule: string, timezone: string, after: number): number | null {
  const found = parse(schedule);
  if (found === null) return null;
  if ('everyMs' in found) return (Math.floor(after / found.everyMs) + 1) * found.everyMs;
  try {
    const zone = timezone === 'UTC' ? { utcOffset: 0 } : { timezone };
    const cron = new Cron(found.cron, { ...zone, fixedTimeRule: 'no-wildcard' });
    return cron.nextRun(new Date(after))?.getTime() ?? null;
  } catch {
    return null;
  }
}

/** False also for a date that never comes, such as February 30. */
export const isSchedule = (text: string): boolean => nextTime(text, 'UTC', 0) !== null;

/**
 * If both day fields are restricted, a day has to match one of them, as POSIX says. Vixie cron and
 * cronie need both if one begins with `*` (DOM_STAR in their entry.c). Following them would take
 * backups away from existing schedules.
 */
export function differsFromCron(schedule: string): boolean {
  const found = parse(schedule);
  if (found === null || 'everyMs' in found) return false;
  const [, , day = '', , weekday = ''] = found.cron.split(' ');
  return day !== '*' && weekday !== '*' && (day.startsWith('*') || weekday.startsWith('*'));
}

/** Whether the IANA time zone database has this name. */
export function isTimezone(name: string): boolean {
  try {
    return /^[A-Za-z]/.test(name) && Intl.DateTimeFormat('en', { timeZone: name }) !== null;
  } catch {
    return false;
  }
}

/** Names of three letters that mean what everybody expects. */
const PLAIN_ZONES = /^(UTC|UCT|GMT|CET|MET|EET|WET|JST|HST|PRC|ROC|ROK)$/i;

/** Says what an abbreviation such as BST is taken for; null for a proper name. */
export function doubtAbout(timezone: string): string | null {
  if (!/^[a-z]{3}$/i.test(timezone) || PLAIN_ZONES.test(timezone)) return null;
  const { timeZone } = new Intl.DateTimeFormat('en', { timeZone: timezone }).resolvedOptions();
  return `\`timezone: ${timezone}\` is ambiguous, and is read as ${timeZone}`;
}

/** When full backups are taken; null if only by hand. */
export const fullSchedule = ({ full, byHand }: BackupSettings): string | null =>
  byHand === true ? null : (full ?? BACKUP.full);

export const hasDefaultSchedule = ({ full, byHand }: BackupSettings): boolean =>
  full === null && byHand !== true;
