/** The present history of a repository, and the WAL that follows each of its backups. */
import type { BackupInfo } from '../../contract/backups.ts';
import { PgorbitError } from '../../system/errors.ts';
import { compareLsn, type Lsn, parseLsn } from '../../system/lsn.ts';
import { until } from '../../system/wait.ts';
import { isAncestor, timelineAt, type TimelineHistory } from '../../wal/history.ts';
import { withExactEnd } from '../archive/end.ts';
import { readDescriptions, readTimelines } from '../holdings.ts';
import type { SystemFolder } from '../repository.ts';
import { targetIn, type Search } from '../restore/locate.ts';
import { backupAmong } from '../restore/target.ts';
import { refuseBeforeFirstBackup } from '../succession.ts';
import { chainOf } from '../verify.ts';
import { LostTrack } from './catalogs/catalogs.ts';
import { parseId } from './id.ts';
import type { Leg } from './pass.ts';

/** Twice the time after which the unfinished segment reaches S3 by default. */
const WAIT_MS = 20_000;

export const endOf = ({ stopLsn }: BackupInfo): Lsn => parseLsn(stopLsn);

/** The present history, and the backups on it from old to new. */
export interface Line {
  system: SystemFolder;
  history: TimelineHistory;
  infos: BackupInfo[];
}

export async function lineOf(folder: SystemFolder): Promise<Line> {
  const system = folder.snapshot();
  await refuseBeforeFirstBackup(system);
  const { infos, unreadable } = await readDescriptions(system);
  if (infos.length === 0)
    throw (
      unreadable[0] ??
      new PgorbitError('no-such-backup', `${system.path()} has no backup yet`, {
        hint: 'only what happens after a backup can be undone: `pgorbit backup` takes one',
      })
    );
  const target = await targetIn(system, 'latest', { kind: 'latest' });
  const { histories, lastSegment } = await readTimelines(system, infos);
  if (lastSegment === null)
    throw new PgorbitError(
      'target-unreachable',
      `${system.path()} has backups, but no archived WAL`,
      {
        hint: '`pgorbit restore --as NAME` gives what the last backup has; `pgorbit add backup REPOSITORY` archives WAL from now on',
      },
    );
  const newest = await backupAmong(infos, histories, target, (info) => chainOf(system, info));
  const { history } = await chainOf(system, newest);
  const own = infos.filter((info) => isAncestor(history, { ...info, lsn: endOf(info) }));
  return { system: folder, history, infos: own.sort((a, b) => compareLsn(endOf(a), endOf(b))) };
}

export const legOf = async ({ system }: Line, info: BackupInfo): Promise<Leg> => ({
  info,
  chain: await chainOf(system, info),
});

/** Why the WAL after a backup does not lead to the present; null if it does. */
export function breakIn({ chain: { missing, pruned } }: Leg): string | null {
  if (missing.length > 0) return `the archive has a gap, where segment ${missing[0]} is missing`;
  return pruned ? 'that WAL was removed as too old' : null;
}

export async function awaitArchived(
  line: Line,
  lsn: Lsn,
  { signal, onProgress }: Search,
): Promise<void> {
  const isThere = async (): Promise<boolean> => {
    const leg = await legOf(line, line.infos.at(-1)!);
    const { end } = await withExactEnd(line.system, leg.info, leg.chain);
    if (end >= lsn || breakIn(leg) !== null) return true;
    onProgress?.('waiting for the latest WAL to be archived');
    return false;
  };
  await until(isThere, WAIT_MS, 250, signal);
}

export const unknownId = (id: string): PgorbitError =>
  new PgorbitError('usage', `the archived WAL has no mistake with the ID ${id}`, {
    hint: '`pgorbit undo ls` shows the IDs',
  });

/**
 * The last backup before the first of these transactions, with WAL that reaches all of them.
 * @param ids from old to new
 * @throws `usage`, `target-unreachable`
 */
export async function legFor(line: Line, ids: readonly string[]): Promise<Leg> {
  let leg: Leg | undefined;
  for (const id of ids) {
    const { timeline, lsn } = parseId(id);
    const refusal = (why: string): PgorbitError =>
      new PgorbitError('target-unreachable', `the moment before ${id} can't be reached: ${why}`, {
        hint: '`pgorbit undo ls` shows what can be undone, and `pgorbit backup ls` what can be restored',
      });
    if (timeline > timelineAt(line.history, lsn) && isAncestor(line.history, { timeline, lsn }))
      throw unknownId(id);
    if (timeline > line.history.timeline) throw unknownId(id);
    if (timeline !== timelineAt(line.history, lsn))
      throw refusal(`a restore or a failover has abandoned that part of timeline ${timeline}`);
    const info = line.infos.findLast((one) => endOf(one) <= lsn);
    if (info === undefined)
      throw refusal(`no backup is old enough; the first one ended at ${line.infos[0]!.stoppedAt}`);
    leg ??= await legOf(line, info);
    const why = breakIn(leg);
    if (lsn >= leg.chain.end) throw why === null ? unknownId(id) : refusal(why);
  }
  return leg!;
}

/**
 * Repeats `read` from the backup before while it throws LostTrack, as it may when a transaction has
 * begun before the backup. Its second argument says whether there is such a backup.
 */
export async function goingBack<T>(
  line: Line,
  leg: Leg,
  read: (leg: Leg, canGoBack: boolean) => Promise<T>,
): Promise<T> {
  const before = line.infos[line.infos.indexOf(leg.info) - 1];
  const earlier = before && (await legOf(line, before).catch(() => undefined));
  const canGoBack = earlier !== undefined && earlier.chain.end >= leg.chain.end;
  try {
    return await read(leg, canGoBack);
  } catch (error) {
    if (!(error instanceof LostTrack)) throw error;
    if (canGoBack) return goingBack(line, earlier, read);
    throw new PgorbitError(
      'wal-invalid',
      `the catalogs can't be followed from backup ${leg.info.label}: ${error.message}`,
      { hint: '`pgorbit branch create NAME --at TIME` restores a moment without this search' },
    );
  }
}
