/** The sentence with which the view begins. Pure. */
import { archivesOf, repositoriesOf, restorabilityOf } from '../../../../contract/repositories.ts';
import { clusterReasons, groupReasons } from '../../../../decide/health/compat.ts';
import type { GroupStatus, StatusDocument } from '../../../../model/api.ts';
import type { Span } from '../../../../model/recovery.ts';
import type { Restorability } from '../../../../model/restorable.ts';
import { rangesOf, type Backups } from '../../../api/storage.ts';
import type { Level } from '../../common/marks.tsx';
import { duration, moment } from '../../format.ts';
import { t } from './texts.ts';

export interface Verdict {
  level: Level;
  head: string;
  text: string;
}

interface Facts {
  status: StatusDocument;
  /** It is no datanode. */
  group: GroupStatus;
  /** `failed` if the repository could not be read. */
  backups: Backups | 'failed' | null;
  spans: readonly Span[];
  now: number;
}

/** The worst news comes first. What can still be restored then moves to the second line. */
export function verdictOf(facts: Facts): Verdict {
  const { status, group, backups, now } = facts;
  const judged = restorabilityOf(status.groups, group, now);
  const base = restorable(facts, judged);
  const all = repositoriesOf(group);
  const archives = status.groups
    .filter(({ name }) => name === group.name || group.sharding?.datanodes.includes(name))
    .flatMap((one) => archivesOf(one));
  const window = typeof backups === 'object' ? backups?.window : undefined;
  const volume = clusterReasons(status).find(({ code }) => code === 'volume-full');
  const trouble = [
    (judged.why === 'not-archiving' ||
      archives.some(({ state }) => !['streaming', 'starting', 'unknown'].includes(state))) &&
      t().notArchiving,
    judged.why === 'not-marking' && t().notMarking,
    judged.why === 'behind' && t().isBehind,
    (window?.test?.failure != null || all.some((one) => one.backups?.test?.failure != null)) &&
      t().testFailed,
    (window?.damaged.length ?? 0) > 0 && t().someDamaged,
    all.some((one) => one.backups?.overdue === true) && t().isOverdue,
    (all.some((one) => (one.backups?.errors.length ?? 0) > 0) ||
      (base.level === 'ok' && groupReasons(group).some(({ code }) => code === 'backup-problem'))) &&
      t().taskFailed,
    volume !== undefined && t().volumeWarns(volume.subject),
  ].find((one) => one !== false);
  if (base.level === 'bad') return base;
  const text = t().both(base.head, base.text);
  if (trouble !== undefined) return { level: 'warn', head: trouble, text };
  return base.level === 'ok' && archives.some(({ state }) => state === 'unknown')
    ? { level: 'unknown', head: t().archiveUnknown, text }
    : base;
}

function restorable({ group, backups, spans, now }: Facts, { why, range }: Restorability): Verdict {
  const { archive, backups: status } = repositoriesOf(group)[0] ?? {};
  if (archive === undefined) return { level: 'warn', head: t().noArchive, text: t().noArchiveText };
  if (backups === null) return { level: 'work', head: t().reading, text: archive.to };
  if (backups === 'failed' || why === 'unreadable')
    return { level: 'bad', head: t().unreadable, text: '' };
  const all = backups.window.backups;
  if ((why === 'no-backup' || all.length === 0) && backups.window.damaged.length === 0)
    return status?.running
      ? { level: 'work', head: t().firstRuns, text: status.running.progress }
      : { level: 'warn', head: t().noBackup, text: t().noBackupText };
  const sound = all.filter(({ needs }) => needs !== null);
  const newest = sound.at(-1)?.stoppedAt;
  if (newest === undefined) return { level: 'bad', head: t().noneSound, text: t().takeOne };
  // The page may have read the repository more recently than the agent, and found WAL missing.
  const stretches = rangesOf(spans.filter(({ obstacle }) => obstacle !== 'pending'));
  const last = stretches.findLast(({ obstacle }) => obstacle === null);
  const isBroken = (stretches.at(-1)?.obstacle ?? null) !== null;
  if (isBroken || why === 'gap' || (why === 'cut-off' && status?.awaitsBackup !== true))
    return {
      level: 'bad',
      head: isBroken && last ? t().until(moment(last.to)) : t().cutOff,
      text: t().takeOne,
    };
  const loses = (until: number | null): string =>
    until === null
      ? ''
      : now - until < 1
        ? t().wouldLoseNothing
        : t().wouldLose(duration(now - until));
  if (range === null) {
    if (!group.sharding) return { level: 'unknown', head: t().unread, text: '' };
    const ends = t().sharded(sound.length, moment(newest, 'min'));
    return why === 'unconfirmed'
      ? { level: 'work', head: t().unconfirmed, text: t().both(ends, loses(newest)) }
      : { level: 'warn', head: ends, text: loses(newest) };
  }
  const { from, until } = range;
  if (group.sharding)
    return { level: 'ok', head: t().between(moment(from), moment(until!)), text: loses(until) };
  const gaps = stretches.filter((one) => one.obstacle !== null && one.from > from).length;
  const since = moment(Math.ceil(from / 1000) * 1000);
  return { level: 'ok', head: t().since(since, gaps), text: loses(until) };
}
