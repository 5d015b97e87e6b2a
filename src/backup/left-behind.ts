/** Finds what a copy lacks of its source, whose place it takes. */
import { isAncestor, type TimelineHistory, timelineAt } from '../wal/history.ts';
import { endOfLastTransaction } from './archive/end.ts';
import { readDescriptions, readTimelines } from './holdings.ts';
import type { SystemFolder } from './repository.ts';
import { backupAmong } from './restore/target.ts';
import { chainOf } from './verify.ts';

/** Whether `history` lacks the last transaction that a restore to `latest` gives. Throws as that does. */
export async function leavesBehind(
  folder: SystemFolder,
  history: TimelineHistory,
): Promise<boolean> {
  const system = folder.snapshot();
  const { infos } = await readDescriptions(system);
  const { histories } = await readTimelines(system, infos);
  const info = await backupAmong(infos, histories, { kind: 'latest' }, (one) =>
    chainOf(system, one),
  );
  const chain = await chainOf(system, info);
  const lsn = await endOfLastTransaction(system, info, chain, chain.end);
  return !isAncestor(history, { timeline: timelineAt(chain.history, lsn - 1n), lsn });
}
