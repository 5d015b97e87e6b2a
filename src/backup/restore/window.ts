/**
 * Determines which times a restore accepts, with the functions by which it chooses its backup and
 * judges its target. Pure: the caller reads the repository.
 */
import type { BackupInfo, Complete } from '../../contract/backups.ts';
import type { Obstacle, Span } from '../../model/recovery.ts';
import { hasCode } from '../../system/errors.ts';
import type { TimelineHistory } from '../../wal/history.ts';
import type { Chain } from '../chain.ts';
import { abandonmentIn, type Moment, timelineOf } from './abandoned.ts';
import { backupAmong, certainEnd, parseTarget, refuseTarget } from './target.ts';

export interface WindowInput {
  /** From old to new. */
  infos: readonly BackupInfo[];
  histories: readonly TimelineHistory[];
  complete: Complete | null;
  now: number;
  /** Whether the backups on which this one builds exist. */
  isWhole: (info: BackupInfo) => boolean;
  chainOf: (info: BackupInfo, moment: Moment) => Promise<Chain>;
  /** The time of the last commit or abort that a replay finds, or null. */
  lastTransaction: (info: BackupInfo, chain: Chain) => Promise<number | null>;
}

/** `way` is the backup and the WAL that a restore would use. */
export type Stretch = Omit<Span, 'wal' | 'backup'> & {
  way: { info: BackupInfo; chain: Chain } | null;
};

/** The choice of backup and timeline changes only when a backup ends, and at a restore in place. */
export async function stretchesOf(input: WindowInput): Promise<Stretch[]> {
  const ends = input.infos.map(({ stoppedAt }) => Date.parse(stoppedAt));
  const restores = input.histories.flatMap(({ parents }) =>
    parents.flatMap((entry) => abandonmentIn(entry)?.ms ?? []),
  );
  const first = Math.min(...ends);
  const turns = [...new Set([...ends, ...restores])]
    .filter((ms) => ms >= first)
    .sort((a, b) => a - b);
  const all: Stretch[] = [];
  for (const [i, from] of turns.entries())
    all.push(...(await judge(input, from, (turns[i + 1] ?? Math.max(from, input.now) + 1) - 1)));
  return all;
}

async function judge(input: WindowInput, from: number, to: number): Promise<Stretch[]> {
  const abandoned = timelineOf(input.histories, { ms: from })?.left !== undefined;
  const refused = (obstacle: Obstacle): Stretch[] => [{ from, to, obstacle, abandoned, way: null }];
  const target = parseTarget(new Date(from).toISOString());
  let way: Stretch['way'] = null;
  try {
    const info = await backupAmong(input.infos, input.histories, target, input.chainOf);
    way = { info, chain: await input.chainOf(info, { ms: from }) };
    refuseTarget(info, way.chain, target);
  } catch (error) {
    if (hasCode(error, 'backup-damaged', 'wal-invalid')) return refused('damaged');
    if (!hasCode(error, 'target-unreachable')) throw error;
    return refused(way?.chain.pruned ? 'pruned' : 'timeline');
  }
  const { info, chain } = way;
  if (!input.isWhole(info)) return refused('damaged');
  const certain = certainEnd(chain, input.complete);
  let reach = certain !== null && certain.lsn <= chain.end ? Math.floor(certain.at) : 0;
  // Otherwise recovery has to find a transaction that ended after the target.
  if (reach < to)
    reach = Math.max(reach, Math.ceil((await input.lastTransaction(info, chain)) ?? 0) - 1);
  const mayGrow = chain.missing.length === 0 && chain.closedAt === undefined;
  const known = mayGrow ? Math.max(reach, Math.floor(input.complete?.at ?? 0)) : to;
  const parts: [number, number, Obstacle | null][] = [
    [from, reach, null],
    [reach + 1, known, 'gap'],
    [known + 1, to, 'pending'],
  ];
  return parts
    .map(([start, end, obstacle]) => ({
      from: Math.max(from, start),
      to: Math.min(to, end),
      obstacle,
      abandoned,
      way: obstacle === 'gap' ? null : way,
    }))
    .filter((one) => one.from <= one.to);
}
