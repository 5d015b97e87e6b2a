/** Chooses the mark (backup/marks.ts) to which a sharded cluster is restored, and a backup of each group. */
import { awaitComplete } from '../../backup/archive/complete.ts';
import {
  endOfLastTransaction,
  lastTransactionTime,
  withExactEnd,
} from '../../backup/archive/end.ts';
import type { Chain } from '../../backup/chain.ts';
import { readDescriptions, readTimelines } from '../../backup/holdings.ts';
import { ifDamaged } from '../../backup/info.ts';
import { marksUpTo } from '../../backup/marks.ts';
import { usableAmong } from '../../backup/prune.ts';
import { SystemFolder } from '../../backup/repository.ts';
import { targetIn } from '../../backup/restore/locate.ts';
import type { Target } from '../../backup/restore/target.ts';
import { chainOf } from '../../backup/verify.ts';
import type { BackupInfo, Mark } from '../../contract/backups.ts';
import { type Lsn, parseLsn } from '../../system/lsn.ts';
import { isAncestor } from '../../wal/history.ts';
import type { StoredBackup } from '../stored.ts';

export type Part = StoredBackup & { target?: Target };

type Goal = Extract<Target, { kind: 'time' | 'latest' }>;
type Obstacle = 'backup' | 'wal' | 'gap' | 'lost';

const OBSTACLES: Record<Obstacle, string> = {
  backup: 'has no backup from before it',
  wal: 'has not archived all its WAL up to there, or its archive has a gap',
  gap: 'has a gap in its archive, which `pgorbit backup verify` shows',
  lost: 'has lost it in a failover',
};

export interface Search {
  /** The last mark that can be restored, with the part of the gtm and then those of the datanodes. */
  found: { mark: Mark; parts: Part[] } | null;
  /** The last mark of all, if that can't be restored. */
  skipped: { mark: Mark; why: string } | null;
  /** The last mark after `found` that lies beyond a missing segment. */
  beyondGap: Search['skipped'];
}

/** What one group can be restored to, on the history that the goal means. */
class Reach {
  readonly #system: SystemFolder;
  readonly #infos: readonly BackupInfo[];
  readonly #timeline: number;
  readonly #ends = new Map<string, Lsn | null>();

  private constructor(system: SystemFolder, infos: readonly BackupInfo[], timeline: number) {
    this.#system = system;
    this.#infos = infos;
    this.#timeline = timeline;
  }

  /** @param only the backups that may be used; null for all */
  static async of(folder: SystemFolder, goal: Goal, only: readonly Part[] | null): Promise<Reach> {
    const system = folder.snapshot();
    const { infos } = await readDescriptions(system);
    const { histories } = await readTimelines(system, infos);
    const { timeline } = await targetIn(system, 'latest', goal);
    const isAllowed = ({ label }: BackupInfo): boolean =>
      only?.some((one) => one.system.name === system.name && one.info.label === label) ?? true;
    return new Reach(
      system,
      usableAmong(infos, new Set()).filter(isAllowed).toReversed(),
      timeline ?? Math.max(1, ...histories.map((one) => one.timeline)),
    );
  }

  async partFor(position: Mark['groups'][string]): Promise<Part | Obstacle> {
    const point = { timeline: position.timeline, lsn: parseLsn(position.lsn) };
    for (const info of this.#infos) {
      const chain = parseLsn(info.stopLsn) <= point.lsn ? await this.#chainOf(info) : null;
      if (chain === null || chain.abandoned) continue;
      if (point.timeline > this.#timeline) return 'wal';
      if (!isAncestor(chain.history, point)) return 'lost';
      if (chain.end < point.lsn) return chain.missing.length > 0 ? 'gap' : 'wal';
      // A snapshot of the folder would hide the WAL that arrives later.
      const system = new SystemFolder(this.#system.store, this.#system.name);
      return { system, info, target: { kind: 'lsn', lsn: position.lsn, timeline: this.#timeline } };
    }
    return 'backup';
  }

  #chainOf(info: BackupInfo): Promise<Chain | null> {
    const system = this.#system;
    return system.once(`exact chain ${info.label}`, async () => {
      const chain = await chainOf(system, info, { timeline: this.#timeline }).catch(
        ifDamaged(null),
      );
      return chain && withExactEnd(system, info, chain, this.#ends);
    });
  }
}

const folderOf = ({ system, info }: StoredBackup, group: string, mark: Mark): SystemFolder =>
  SystemFolder.of(system.store, info.cluster, group, mark.groups[group]!.systemIdentifier);

/**
 * @param parts those of a backup of the cluster
 * @param isNamed whether no other backup may be used
 * @param only the one mark that will do
 */
export async function findMark(
  parts: readonly StoredBackup[],
  isNamed: boolean,
  goal: Goal,
  only?: Mark,
): Promise<Search> {
  const gtm = parts[0]!;
  const reaches = new Map<string, Reach>();
  let beyondGap: Search['skipped'] = null;
  const partsFor = async (mark: Mark): Promise<Part[] | string> => {
    const found: Part[] = [];
    for (const [group, position] of Object.entries(mark.groups)) {
      const folder = folderOf(gtm, group, mark);
      if (!reaches.has(folder.name))
        reaches.set(folder.name, await Reach.of(folder, goal, isNamed ? parts : null));
      const part = await reaches.get(folder.name)!.partFor(position);
      if (part === 'gap') beyondGap ??= { mark, why: `${group} ${OBSTACLES.gap}` };
      if (typeof part === 'string') return `${group} ${OBSTACLES[part]}`;
      found.splice(group === gtm.info.group ? 0 : found.length, 0, part);
    }
    return found;
  };
  // The moment of the newest backup is later than any mark from before its end.
  const oldest = isNamed || goal.kind === 'latest' ? Date.parse(gtm.info.stoppedAt) : 0;
  let skipped: Search['skipped'] = null;
  const until = goal.kind === 'time' ? goal.ms : Infinity;
  for await (const mark of only ? [only] : marksUpTo(gtm.system, until)) {
    if (mark.at < oldest && mark !== only) break;
    const found = await partsFor(mark);
    if (typeof found !== 'string') return { found: { mark, parts: found }, skipped, beyondGap };
    skipped ??= { mark, why: found };
  }
  return { found: null, skipped, beyondGap };
}

/** Waits for the WAL of a mark, as long as the archivers are at work. */
export async function awaitMark(gtm: StoredBackup, mark: Mark, signal: AbortSignal): Promise<void> {
  const folders = Object.keys(mark.groups).map((group) => folderOf(gtm, group, mark));
  await Promise.all(folders.map((one) => awaitComplete(one, mark.at, signal)));
}

/**
 * The groups whose archives have commits that a restore leaves out, or may have them beyond damage.
 * @param time null for the end of these backups
 */
export async function withLaterCommits(
  parts: readonly StoredBackup[],
  time: number | null,
): Promise<string[]> {
  const hasLater = async ({ system, info }: StoredBackup): Promise<boolean> => {
    const chain = await chainOf(system, info);
    if (chain.missing.length > 0) return true;
    // The backup's own last segment can go on beyond its restore point.
    if (!chain.runs.some(({ archived }) => archived)) return false;
    return time === null
      ? (await endOfLastTransaction(system, info, chain, chain.end)) > parseLsn(info.stopLsn)
      : ((await lastTransactionTime(system, info, chain, new Map())) ?? 0) > time;
  };
  const groups: string[] = [];
  for (const part of parts)
    if (await hasLater(part).catch(ifDamaged(true))) groups.push(part.info.group);
  return groups;
}
