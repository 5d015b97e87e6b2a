/** Finds the transactions that have destroyed data, in the present history of a repository. */
import type { BackupInfo } from '../../contract/backups.ts';
import type { Mistake, MistakeList } from '../../model/mistake.ts';
import { compareLsn, formatLsn, type Lsn } from '../../system/lsn.ts';
import { readComplete } from '../archive/complete.ts';
import type { SystemFolder } from '../repository.ts';
import type { Search } from '../restore/locate.ts';
import { LostTrack } from './catalogs/catalogs.ts';
import type { Commit } from './follower.ts';
import { formatId, parseId } from './id.ts';
import { judge, type Filter } from './judge.ts';
import {
  awaitArchived,
  breakIn,
  endOf,
  goingBack,
  legFor,
  legOf,
  lineOf,
  unknownId,
  type Line,
} from './line.ts';
import { applyMarks } from './mark.ts';
import { readLeg, type Leg } from './pass.ts';

const MOST_LISTED = 1_000;
/** A working archiver confirms four times as often that it has all commits. */
const CONFIRMED_MS = 60_000;

interface Found {
  /** The newest ones, from old to new. */
  mistakes: Mistake[];
  count: number;
  end: Lsn;
}

/**
 * If a transaction has begun before the backup, the search is repeated from the backup before. Without
 * one, only the rows are counted that it has changed since.
 * @param earlier the mistakes before this WAL, which an undo in it may mark
 */
const collect = (
  line: Line,
  first: Leg,
  wanted: Filter & { from?: Lsn; to?: Lsn; has: (commit: Commit) => boolean },
  search: Search,
  earlier: readonly Mistake[] = [],
): Promise<Found> =>
  goingBack(line, first, async (leg, canGoBack) => {
    const mistakes: Mistake[] = [];
    let count = 0;
    const onCommit = (commit: Commit): void => {
      if (commit.marks.length > 0 && wanted.to === undefined)
        applyMarks(commit.marks, [...earlier, ...mistakes]);
      if (!wanted.has(commit)) return;
      if (commit.isPartial && canGoBack) throw new LostTrack();
      const mistake = judge(commit, leg.chain.history, wanted);
      if (mistake === null) return;
      count += 1;
      if (mistakes.push(mistake) > MOST_LISTED) mistakes.shift();
    };
    const pass = { ...wanted, leastRows: wanted.rows, onCommit };
    const end = await readLeg(line.system, leg, pass, search);
    return { mistakes, count, end };
  });

/**
 * @param wanted `since` is in milliseconds since 1970; `flushed` is the primary's position
 * @throws `no-such-backup`, `target-unreachable`, `backup-damaged`, `wal-invalid`
 */
export async function listMistakes(
  system: SystemFolder,
  wanted: Filter & { since: number; flushed?: Lsn | undefined },
  search: Search & { onWarning?: (text: string) => void },
): Promise<MistakeList> {
  const { since, flushed } = wanted;
  const warnings: string[] = [];
  const warn = (text: string): void => {
    warnings.push(text);
    search.onWarning?.(text);
  };
  const live = await lineOf(system);
  if (flushed !== undefined) await awaitArchived(live, flushed, search);
  const line = { ...live, system: system.snapshot() };
  const { infos } = line;
  const complete = await readComplete(system).catch(() => null);
  const isStale = complete === null || Date.now() - complete.at > CONFIRMED_MS;

  const legs: Leg[] = [];
  let info = infos.findLast(({ stoppedAt }) => Date.parse(stoppedAt) <= since) ?? infos[0];
  while (info !== undefined) {
    const leg: Leg = await legOf(line, info);
    const why = breakIn(leg);
    const later: BackupInfo[] = why === null ? [] : infos.slice(infos.indexOf(info) + 1);
    info = later.find((one) => endOf(one) > leg.chain.end);
    // Retention keeps old backups without their WAL. The search then begins later.
    if (leg.chain.pruned && legs.length === 0 && info !== undefined) continue;
    legs.push(leg);
    if (why !== null)
      warn(
        `transactions from ${formatLsn(leg.chain.end)} ${info ? `until ${info.stoppedAt}` : 'on'} can't be listed or undone: ${why}`,
      );
  }

  const all: Found[] = [];
  for (const leg of legs) {
    const earlier = all.flatMap((one) => one.mistakes);
    all.push(
      await collect(line, leg, { ...wanted, has: ({ at }) => at >= since }, search, earlier),
    );
  }
  const { end } = all.at(-1)!;
  if (breakIn(legs.at(-1)!) === null && (flushed === undefined ? isStale : end < flushed))
    warn(
      `the latest transactions may be missing: the archive ends at ${formatLsn(end)}${complete === null ? '' : `, and has all commits up to ${new Date(complete.at).toISOString()}`}`,
    );
  const mistakes = all
    .flatMap((one) => one.mistakes)
    .slice(-MOST_LISTED)
    .toReversed();
  return {
    mistakes,
    omitted: all.reduce((sum, { count }) => sum + count, 0) - mistakes.length,
    since: new Date(Math.max(since, Date.parse(legs[0]!.info.stoppedAt))).toISOString(),
    warnings,
  };
}

/**
 * Finds any transactions that have destroyed data, however few rows, in one pass over the WAL.
 * @returns them from new to old, and by how many bytes a copy grows on its way from the backup
 * @throws `usage` if there is none with one of these IDs, and the errors of listMistakes()
 */
export async function findMistakes(
  system: SystemFolder,
  typed: readonly string[],
  search: Search,
): Promise<Mistake[]> {
  const points = typed.map(parseId).sort((a, b) => compareLsn(a.lsn, b.lsn));
  const ids = [...new Set(points.map(formatId))];
  const line = await lineOf(system.snapshot());
  const positions = new Set(points.map(({ lsn }) => lsn));
  const { mistakes } = await collect(
    line,
    await legFor(line, ids),
    { rows: 1, from: points[0]!.lsn, to: points.at(-1)!.lsn, has: ({ lsn }) => positions.has(lsn) },
    search,
  );
  const unknown = ids.find((id) => !mistakes.some((one) => one.id === id));
  if (unknown !== undefined) throw unknownId(unknown);
  return mistakes.toReversed();
}

export const findMistake = async (
  system: SystemFolder,
  id: string,
  search: Search,
): Promise<Mistake> => (await findMistakes(system, [id], search))[0]!;
