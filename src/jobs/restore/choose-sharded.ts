/** Decides to which moment a sharded cluster is restored, and says so. */
import { findBarrier, hasMarks } from '../../backup/marks.ts';
import { targetIn } from '../../backup/restore/locate.ts';
import { refuseFuture } from '../../backup/restore/restore.ts';
import { describeTarget, parseTarget, type Target } from '../../backup/restore/target.ts';
import type { Control, Progress } from '../../common/control.ts';
import { formatMs, formatTime } from '../../common/units.ts';
import type { Mark } from '../../contract/backups.ts';
import { PgorbitError } from '../../system/errors.ts';
import { awaitMark, findMark, withLaterCommits, type Part, type Search } from './marked.ts';
import type { Parts } from './sharded.ts';

interface Choice {
  parts: Part[];
  target: Target;
  asked?: Target;
  doubts?: string[];
}
type Time = Extract<Target, { kind: 'time' }>;

/** The WAL of the newest marks may still be on its way. */
const ARCHIVING_MS = 30_000;
/** Even an idle cluster gets a mark every five minutes. */
const UNMARKED_MS = 330_000;

const timeOf = ({ at }: Mark): Time => parseTarget(new Date(at).toISOString()) as Time;

const whySkipped = ({ mark, why }: NonNullable<Search['skipped']>): string =>
  `the moment ${formatTime(mark.at)} can't be restored: ${why}`;

const unreachable = (message: string): PgorbitError =>
  new PgorbitError('target-unreachable', message, {
    hint: '`pgorbit status` shows what can be restored; `--at end` restores a backup to its own moment',
  });

/**
 * Throws `usage`, `target-unreachable`, `backup-damaged`.
 * @param parts a result of findSharded()
 * @param plain the target, unless it may be the name of a barrier
 */
export async function chooseSharded(
  control: Control,
  parts: Parts,
  {
    backup,
    to = 'latest',
    timeline,
  }: { backup: string; to?: string | undefined; timeline?: number | undefined },
  plain: Target | null,
): Promise<Choice> {
  const [gtm] = parts;
  const isNamed = backup !== 'latest';
  const isMarked = timeline === undefined && (await hasMarks(gtm.system));
  const barrier = isMarked && plain === null ? await findBarrier(gtm.system, to) : null;
  if (barrier !== null) return atTime(control, parts, isNamed, timeOf(barrier), barrier);
  const target = plain ?? parseTarget(to, timeline);
  if (target.kind === 'latest' || target.kind === 'end')
    return atEnd(control, parts, isNamed, target);
  if (isMarked && target.kind === 'time') return atTime(control, parts, isNamed, target);
  if (isMarked && target.kind === 'name')
    throw unreachable(`${gtm.system.store.where} has no barrier "${target.name}" with a mark`);
  throw new PgorbitError(
    'usage',
    isMarked
      ? 'a sharded cluster can be restored only to a time, a barrier or the moment of a backup'
      : 'a sharded cluster can be restored only to the moment of a backup, or to a time or a barrier if its manifest has `backup`',
    {
      hint: 'leave out --at and --timeline; with --group, a single group is restored to any moment',
    },
  );
}

/** @param barrier the only mark that will do */
async function atTime(
  { progress, signal }: Control,
  parts: Parts,
  isNamed: boolean,
  target: Time,
  barrier?: Mark,
): Promise<Choice> {
  if (barrier === undefined) await refuseFuture(parts[0].system, target);
  let search = await findMark(parts, isNamed, target, barrier);
  if (search.skipped !== null) {
    progress.step('wait for the latest WAL');
    await awaitMark(parts[0], search.skipped.mark, signal);
    progress.done();
    search = await findMark(parts, isNamed, target, barrier);
  }
  const { found, skipped } = search;
  const { label, stoppedAt } = parts[0].info;
  if (found === null && skipped === null && Date.parse(stoppedAt) <= target.ms) {
    progress.warn(
      `nothing was marked before the target, so this is the moment of backup ${label}, ${formatMs(target.ms - Date.parse(stoppedAt))} earlier`,
    );
    return atBackup(parts);
  }
  if (found === null)
    throw unreachable(
      skipped === null
        ? `no consistent moment was marked before ${describeTarget(target)}`
        : whySkipped(skipped),
    );
  if (skipped !== null) progress.warn(whySkipped(skipped));
  const { at } = found.mark;
  progress.note(
    barrier === undefined
      ? `the last consistent moment is ${formatTime(at)}, ${formatMs(target.ms - at)} before the target; whatever was committed in between is left out`
      : `the last barrier of this name is at ${formatTime(at)}`,
  );
  if (skipped === null && target.ms - at > UNMARKED_MS)
    progress.warn(
      'nothing was marked from then until the target, so the commits of that time are missing; `pgorbit backup ls` shows whether a backup is later',
    );
  return { ...atMark(progress, found), asked: target };
}

async function atEnd(
  { progress }: Control,
  parts: Parts,
  isNamed: boolean,
  target: Extract<Target, { kind: 'latest' | 'end' }>,
): Promise<Choice> {
  const ofBackup = atBackup(parts);
  // A backup that is named has all its WAL.
  if (!isNamed) for (const { system } of parts) await targetIn(system, 'latest', target);
  if (target.kind === 'end' || target.timeline !== undefined) return ofBackup;
  const { found, skipped, beyondGap } = await findMark(parts, isNamed, target);
  const isLongAgo = skipped !== null && skipped.mark.at - (found?.mark.at ?? 0) > ARCHIVING_MS;
  const missed = beyondGap ?? (isLongAgo ? skipped : null);
  const later = await withLaterCommits(
    found?.parts ?? parts,
    found && found.mark.at + ARCHIVING_MS,
  );
  const doubts =
    missed !== null
      ? [whySkipped(missed)]
      : later.map(
          (group) =>
            `${group} has archived later commits, but no consistent moment was marked after them`,
        );
  for (const one of doubts) progress.warn(one);
  if (found === null) return { ...ofBackup, doubts };
  progress.note(
    `the last consistent moment that all archives have is ${formatTime(found.mark.at)}`,
  );
  return { ...atMark(progress, found), doubts };
}

const atBackup = (parts: Parts): Choice => ({
  parts,
  target: { kind: 'name', name: parts[0].info.sharded!.point },
});

function atMark(progress: Progress, { mark, parts }: NonNullable<Search['found']>): Choice {
  const { lossyFailover: lossy } = mark;
  if (lossy !== undefined)
    progress.warn(
      `the failover of ${lossy.group} at ${formatTime(Date.parse(lossy.at))} may have lost commits, so this moment can hold partial transactions`,
    );
  if (mark.unfinished === true)
    progress.warn(
      'a statement such as CREATE INDEX CONCURRENTLY was running at this moment, and may have taken effect on only some nodes: drop its index or tablespace, and create it again',
    );
  return { parts, target: timeOf(mark) };
}
