/** Finds what a copy lacks of its source, whose place it takes. */
import { hasCode, PgorbitError } from '../system/errors.ts';
import { isAncestor, type TimelineHistory, timelineAt, type WalPoint } from '../wal/history.ts';
import { endOfLastTransaction } from './archive/end.ts';
import { readDescriptions, readTimelines } from './holdings.ts';
import { damaged } from './info.ts';
import type { SystemFolder } from './repository.ts';
import { backupAmong } from './restore/target.ts';
import { chainOf } from './verify.ts';

/** The end of the last transaction that a restore to `latest` gives. */
export type LastTransaction = WalPoint & { systemIdentifier: string };

/** Why a copy with this history may lack commits that the repository has; null if it has them all. */
export async function doubtAbout(
  folder: SystemFolder,
  history: TimelineHistory,
): Promise<string | null> {
  try {
    const last = await lastTransactionIn(folder);
    return last === null || isAncestor(history, last)
      ? null
      : 'the source has later transactions than this copy';
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    return `the source may have later transactions than this copy (${error.message})`;
  }
}

/** Null if there is no backup. Throws as a restore to `latest` does. */
export const lastTransactionIn = (folder: SystemFolder): Promise<LastTransaction | null> =>
  findLast(folder).catch((error: unknown) => {
    if (hasCode(error, 'no-such-backup')) return null;
    throw error;
  });

async function findLast(folder: SystemFolder): Promise<LastTransaction> {
  const system = folder.snapshot();
  const { infos } = await readDescriptions(system);
  const { histories } = await readTimelines(system, infos);
  const info = await backupAmong(infos, histories, { kind: 'latest' }, (one) =>
    chainOf(system, one),
  );
  const chain = await chainOf(system, info);
  if (chain.missing.length > 0) throw damaged(`the archive has a gap at ${chain.missing[0]}`);
  const lsn = await endOfLastTransaction(system, info, chain, chain.end);
  const { systemIdentifier } = info;
  return { systemIdentifier, timeline: timelineAt(chain.history, lsn - 1n), lsn };
}
