/**
 * Decides which of a group's repositories a restore may use, and in which order. One that was away
 * looks whole by itself, although it lacks the last commits, or has a history that the cluster has
 * left since. Only the comparison with the others shows that. Pure.
 */
import { PgorbitError } from '../../system/errors.ts';
import { formatLsn, type Lsn } from '../../system/lsn.ts';
import { type TimelineHistory, withAncestors } from '../../wal/history.ts';
import { isSameHistory } from './copy-note.ts';

/** What a repository has of the group's newest database system. */
export interface Extent {
  where: string;
  /** The name of that system's folder, and those of the systems before or after a major upgrade. */
  system: string;
  relatives: string[];
  /** When that system took the place of another one; 0 if the repository does not tell. */
  since: number;
  owner: string | null;
  histories: readonly TimelineHistory[];
  /** Where its WAL ends. */
  end: Lsn;
  /** It has all commits up to this time, which had ended at this position. */
  complete: { at: number; lsn: Lsn } | null;
}

export interface Aim {
  /** `latest`, a time in milliseconds since 1970, or `point` for a target that is looked up in the WAL. */
  target: 'latest' | 'point' | number;
  /** Whether a person has named the backup or the timeline, and so the history. */
  isNamed?: boolean;
}

export interface Ranking<E> {
  /** The best first. */
  usable: E[];
  /** Why a repository has less than another one, by its name. */
  behind: Map<string, string>;
}

const timelineOf = ({ histories }: Extent): number =>
  Math.max(1, ...histories.map(({ timeline }) => timeline));

/** Positive if `b` has a later system or timeline. */
const byHistory = (a: Extent, b: Extent): number =>
  a.system === b.system ? timelineOf(b) - timelineOf(a) : b.since - a.since;

const byEnd = (a: Extent, b: Extent): number => byHistory(a, b) || Number(b.end - a.end);

function areRivals(a: Extent, b: Extent): boolean {
  if (a.system !== b.system)
    return !a.relatives.includes(b.system) && !b.relatives.includes(a.system);
  const theirs = b.histories.flatMap(withAncestors);
  return a.histories
    .flatMap(withAncestors)
    .some((one) =>
      theirs.some((other) => other.timeline === one.timeline && !isSameHistory(one, other)),
    );
}

/**
 * @param all at least one, in the order of the manifest
 * @throws `unsafe` if they have the histories of different clusters
 */
export function rankRepositories<E extends Extent>(all: readonly E[], aim: Aim): Ranking<E> {
  for (const a of all) {
    const b = all.find((one) => areRivals(a, one));
    if (b !== undefined)
      throw new PgorbitError(
        'unsafe',
        `the repositories ${a.where} and ${b.where} hold the histories of different clusters`,
        {
          hint: 'name the one that you mean with --repo; `pgorbit backup ls --repo REPOSITORY` shows what each has',
        },
      );
  }
  const furthest = all.toSorted(byEnd);
  const best = furthest[0]!;
  const isPresent = (one: Extent): boolean => byHistory(one, best) === 0;
  // The archivers store WAL at different intervals, so a small distance is normal.
  const isUpToDate = (one: Extent): boolean =>
    isPresent(one) &&
    all.filter(isPresent).every(({ complete }) => one.end >= (complete?.lsn ?? 0n));
  const { target } = aim;
  const hasTime = ({ complete, owner }: Extent): boolean =>
    typeof target === 'number' && target <= (complete?.at ?? 0) && owner === best.owner;
  const usable =
    target === 'latest'
      ? furthest.filter(isUpToDate)
      : target === 'point'
        ? [...all.filter(isUpToDate), ...furthest.filter(isPresent)]
        : [
            ...all.filter(isPresent).filter(hasTime),
            ...all.filter(hasTime),
            ...furthest.filter(isUpToDate),
          ];
  const lack = (one: Extent): string =>
    one.system !== best.system
      ? `it lacks the major upgrade or rollback that ${best.where} has`
      : isPresent(one)
        ? `its WAL ends at ${formatLsn(one.end)}, and that of ${best.where} at ${formatLsn(best.end)}`
        : `it lacks timeline ${timelineOf(best)}, which ${best.where} has`;
  return {
    usable: [...new Set([...usable, ...(aim.isNamed === true ? furthest : [])])],
    behind: new Map(all.filter((one) => byEnd(one, best) > 0).map((one) => [one.where, lack(one)])),
  };
}

/** Each repository has its own marks, so they differ by some seconds. */
const SAME_MOMENT_MS = 5_000;

/**
 * The order for a sharded cluster, after rankRepositories() has found no rivals.
 * @param moments for each of `all`, the time to which it would restore the cluster; null if to none
 */
export function rankByMoment<E extends Pick<Extent, 'where'>>(
  all: readonly E[],
  moments: readonly (number | null)[],
  { target }: Aim,
): Ranking<E> {
  const momentOf = (one: E): number => moments[all.indexOf(one)] ?? 0;
  const latest = all.toSorted((a, b) => momentOf(b) - momentOf(a));
  const best = latest[0]!;
  const isNear = (one: E): boolean => momentOf(best) - momentOf(one) <= SAME_MOMENT_MS;
  const lack = (one: E): string =>
    momentOf(one) === 0
      ? `it lacks the moment that ${best.where} has`
      : `its moment is ${Math.round((momentOf(best) - momentOf(one)) / 1000)} s before that of ${best.where}`;
  return {
    usable: [...new Set([...(typeof target === 'number' ? all.filter(isNear) : []), ...latest])],
    behind: new Map(all.filter((one) => !isNear(one)).map((one) => [one.where, lack(one)])),
  };
}
