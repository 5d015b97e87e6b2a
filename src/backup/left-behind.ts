/** Finds what a copy lacks of its source, whose place it takes. */
import { PgorbitError } from '../system/errors.ts';
import { isAncestor, type TimelineHistory, timelineAt } from '../wal/history.ts';
import { endOfLastTransaction } from './archive/end.ts';
import { readDescriptions, readTimelines } from './holdings.ts';
import { damaged } from './info.ts';
import type { SystemFolder } from './repository.ts';
import { backupAmong } from './restore/target.ts';
import { chainOf } from './verify.ts';

/** Why a copy with this history may lack commits that the repository has; null if it has them all. */
export async function doubtAbout(
  folder: SystemFolder,
  history: TimelineHistory,
): Promise<string | null> {
  try {
    return (await leavesBehind(folder, history))
      ? 'the source has later transactions than this copy'
      : null;
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    if (error.code === 'no-such-backup') return null;
    return `the source may have later transactions than this copy (${error.message})`;
  }
}

/** Whether `history` lacks the last transaction that a restore to `latest` gives. Throws as that does. */
async function leavesBehind(folder: SystemFolder, history: TimelineHistory): Promise<boolean> {
  const system = folder.snapshot();
  const { infos } = await readDescriptions(system);
  const { histories } = await readTimelines(system, infos);
  const info = await backupAmong(infos, histories, { kind: 'latest' }, (one) =>
    chainOf(system, one),
  );
  const chain = await chainOf(system, info);
  if (chain.missing.length > 0) throw damaged(`the archive has a gap at ${chain.missing[0]}`);
  const lsn = await endOfLastTransaction(system, info, chain, chain.end);
  return !isAncestor(history, { timeline: timelineAt(chain.history, lsn - 1n), lsn });
}
