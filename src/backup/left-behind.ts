/** Finds what a copy lacks of its source, whose place it takes. */
import type { BackupInfo } from '../contract/backups.ts';
import { OWN_MARK } from '../engine/own-transaction.ts';
import { hasCode, PgorbitError } from '../system/errors.ts';
import { type Lsn, parseLsn } from '../system/lsn.ts';
import { isAncestor, type TimelineHistory, timelineAt, type WalPoint } from '../wal/history.ts';
import { ClientCommits } from '../wal/writes.ts';
import { endOfLastTransaction, readAsReplayed, walk } from './archive/end.ts';
import { type Chain, segmentsOf } from './chain.ts';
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
    return (await leavesBehind(folder, history))
      ? 'the source has later transactions than this copy'
      : null;
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    if (error.code === 'no-such-backup') return null;
    return `the source may have later transactions than this copy (${error.message})`;
  }
}

/** Whether `history` lacks a client's commit that a restore to `latest` gives. Throws as that does. */
async function leavesBehind(folder: SystemFolder, history: TimelineHistory): Promise<boolean> {
  const { system, info, chain } = await latestIn(folder);
  const lacks = (lsn: Lsn): boolean =>
    !isAncestor(history, { timeline: timelineAt(chain.history, lsn - 1n), lsn });
  if (lacks(parseLsn(info.stopLsn))) return true;
  const size = BigInt(info.segmentSize);
  // The segment before the fork may have the start of a record, and shows which transactions are open.
  const segments = segmentsOf(chain, { before: chain.end }).filter(({ start }) =>
    lacks(start + 2n * size),
  );
  const read = async (index: number): Promise<Buffer> => {
    const segment = segments[index];
    const bytes = segment ? await readAsReplayed(system, info, segment) : Buffer.alloc(0);
    if (bytes === null) throw damaged(`${system.path('wal', segment!.name)} is missing`);
    return bytes;
  };
  // The marks of a sharded cluster are commits too, and one follows each position that is restored.
  const commits = new ClientCommits(OWN_MARK);
  let isFound = false;
  let bytes = await read(0);
  for (const [index, { start }] of segments.entries()) {
    // The last record may continue in the next segment.
    const next = await read(index + 1);
    walk(Buffer.concat([bytes, next]), start, info, chain.history, (record) => {
      if (record.start < start + size && commits.take(record) !== null)
        isFound ||= lacks(record.end);
    });
    if (isFound) return true;
    bytes = next;
  }
  return false;
}

/** Null if there is no backup. Throws as a restore to `latest` does. */
export const lastTransactionIn = (folder: SystemFolder): Promise<LastTransaction | null> =>
  findLast(folder).catch((error: unknown) => {
    if (hasCode(error, 'no-such-backup')) return null;
    throw error;
  });

async function findLast(folder: SystemFolder): Promise<LastTransaction> {
  const { system, info, chain } = await latestIn(folder);
  const lsn = await endOfLastTransaction(system, info, chain, chain.end);
  const { systemIdentifier } = info;
  return { systemIdentifier, timeline: timelineAt(chain.history, lsn - 1n), lsn };
}

async function latestIn(
  folder: SystemFolder,
): Promise<{ system: SystemFolder; info: BackupInfo; chain: Chain }> {
  const system = folder.snapshot();
  const { infos } = await readDescriptions(system);
  const { histories } = await readTimelines(system, infos);
  const info = await backupAmong(infos, histories, { kind: 'latest' }, (one) =>
    chainOf(system, one),
  );
  const chain = await chainOf(system, info);
  if (chain.missing.length > 0) throw damaged(`the archive has a gap at ${chain.missing[0]}`);
  return { system, info, chain };
}
