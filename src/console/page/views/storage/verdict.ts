/** The sentence with which the view begins. Pure. */
import type { GroupStatus, VolumeStatus } from '../../../../model/api.ts';
import type { Span } from '../../../../model/recovery.ts';
import { rangesOf, type Backups } from '../../../api/storage.ts';
import type { Level } from '../../common/marks.tsx';
import { duration, moment } from '../../format.ts';
import { t } from './texts.ts';
import { repositoriesOf } from '../../../../contract/repositories.ts';

export interface Verdict {
  level: Level;
  head: string;
  text: string;
}

interface Facts {
  group: Pick<GroupStatus, 'archive' | 'backups' | 'repositories'>;
  volumes: readonly VolumeStatus[];
  /** `failed` if the repository could not be read. */
  backups: Backups | 'failed' | null;
  spans: readonly Span[];
  now: number;
  /** Null unless the archiver is known to work at present. */
  lagMs: number | null;
}

/** The worst news comes first. What can still be restored then moves to the second line. */
export function verdictOf(facts: Facts): Verdict {
  const base = restorable(facts);
  const all = repositoriesOf(facts.group);
  const window = typeof facts.backups === 'object' ? facts.backups?.window : undefined;
  const volume = facts.volumes.find(({ warning }) => warning !== null);
  const trouble = [
    all.some((one) => !['streaming', 'starting', 'unknown'].includes(one.archive.state)) &&
      t().notArchiving,
    (window?.test?.failure != null ||
      all.slice(1).some((one) => one.backups?.test?.failure != null)) &&
      t().testFailed,
    (window?.damaged.length ?? 0) > 0 && t().someDamaged,
    all.some(({ backups }) => backups?.overdue === true) && t().isOverdue,
    all.some(({ backups }) => (backups?.errors.length ?? 0) > 0) && t().taskFailed,
    volume !== undefined && t().volumeWarns(volume.name),
  ].find((one) => one !== false);
  if (trouble === undefined && base.level === 'ok' && all[0]?.archive.state === 'unknown')
    return { level: 'unknown', head: t().archiveUnknown, text: t().both(base.head, base.text) };
  if (trouble === undefined || base.level === 'bad') return base;
  return { level: 'warn', head: trouble, text: t().both(base.head, base.text) };
}

function restorable({ group, backups, spans, now, lagMs }: Facts): Verdict {
  const { archive, backups: status } = repositoriesOf(group)[0] ?? {};
  if (archive === undefined) return { level: 'warn', head: t().noArchive, text: t().noArchiveText };
  if (backups === null) return { level: 'work', head: t().reading, text: archive.to };
  if (backups === 'failed') return { level: 'bad', head: t().unreadable, text: '' };
  const all = backups.window.backups;
  if (all.length === 0 && backups.window.damaged.length === 0)
    return status?.running
      ? { level: 'work', head: t().firstRuns, text: status.running.progress }
      : { level: 'warn', head: t().noBackup, text: t().noBackupText };
  const sound = all.filter(({ needs }) => needs !== null);
  const newest = sound.at(-1)?.stoppedAt;
  if (newest === undefined) return { level: 'bad', head: t().noneSound, text: t().takeOne };
  const loses = (ms: number): string =>
    ms < 1 ? t().wouldLoseNothing : t().wouldLose(duration(ms));
  if (backups.isSharded) {
    if (status?.restorableFrom === null && status.last !== null && status.awaitsBackup !== true)
      return { level: 'bad', head: t().cutOff, text: t().takeOne };
    const { from, until } = status?.marks ?? {};
    const marked = from != null && until != null ? Date.parse(until) : 0;
    return {
      level: 'ok',
      head: t().sharded(sound.length, moment(newest, 'min')),
      text: loses(now - Math.max(newest, marked)),
    };
  }
  const ranges = rangesOf(spans.filter(({ obstacle }) => obstacle !== 'pending'));
  const good = ranges.filter(({ obstacle }) => obstacle === null);
  const isCutOff = archive.gap !== null || (ranges.at(-1)?.obstacle ?? null) !== null;
  const [first, last] = [good[0], good.at(-1)];
  if (first === undefined || last === undefined)
    return {
      level: isCutOff ? 'bad' : 'warn',
      head: t().onlyEnds,
      text: isCutOff ? t().takeOne : '',
    };
  if (isCutOff) return { level: 'bad', head: t().until(moment(last.to)), text: t().takeOne };
  // The minute that is named has to be restorable itself.
  const minute = Math.ceil(first.from / 60_000) * 60_000;
  const since =
    minute <= first.to ? moment(minute, 'min') : moment(Math.ceil(first.from / 1000) * 1000);
  return {
    level: 'ok',
    head: t().since(since, good.length - 1),
    text: loses(lagMs ?? now - last.to),
  };
}
