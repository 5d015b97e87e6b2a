/**
 * What repositories need because of earlier releases. Up to 0.2.0, a restored copy could write to the
 * folder of its source. The highest timeline of such a folder need not be the cluster's present, so
 * neither a restore nor retention may assume that.
 */
import type { BackupInfo } from '../contract/backups.ts';
import { PgorbitError } from '../system/errors.ts';
import { parseLsn } from '../system/lsn.ts';
import {
  historyFileName,
  isAncestor,
  parseHistory,
  type TimelineHistory,
  type WalPoint,
} from '../wal/history.ts';
import { readComplete } from './archive/complete.ts';
import { withExactEnd } from './archive/end.ts';
import { readTimelines } from './holdings.ts';
import { generationIn } from './incremental/lineage.ts';
import { ifDamaged } from './info.ts';
import { foreignAmong, readOrigin, recordedTimelines } from './origins.ts';
import { readOwner } from './owner.ts';
import type { SystemFolder } from './repository.ts';
import { abandonmentIn } from './restore/abandoned.ts';
import { isSameHistory } from './restore/copy-note.ts';
import type { Target } from './restore/target.ts';
import { segmentsOf } from './chain.ts';
import { chainOf } from './verify.ts';

/** A position that a primary has reached; `at` is a time at which it certainly was one. */
type Trace = WalPoint & { at?: number };

interface Evidence {
  present: TimelineHistory;
  histories: readonly TimelineHistory[];
  /** The timelines whose history is in the WAL archive, and timeline 1. */
  archived: ReadonlySet<number>;
  traces: readonly Trace[];
  /** A person has said that this timeline takes the place of all lower ones. */
  confirmed: number;
}

/**
 * The timelines that go on outside the present history, unless a restore in place or a failover
 * explains that. After a failover the archive follows the new timeline, and the old one stops. Pure.
 */
function rivalsAmong({ present, histories, archived, traces, confirmed }: Evidence): number[] {
  const left = histories.flatMap(({ parents }) => parents.flatMap((e) => abandonmentIn(e) ?? []));
  const isRival = (trace: Trace): boolean =>
    !isAncestor(present, trace) &&
    trace.timeline >= confirmed &&
    !left.some(({ timeline }) => timeline >= trace.timeline) &&
    (!archived.has(present.timeline) ||
      !archived.has(trace.timeline) ||
      traces.some(
        ({ timeline, at = Infinity }) => timeline > trace.timeline && at < (trace.at ?? 0),
      ));
  return [...new Set(traces.filter(isRival).map(({ timeline }) => timeline))];
}

interface Rivalry {
  /** Names the histories, and the backups of each. */
  text: string;
  /** The backups on a timeline whose number stands for another history in the WAL archive. */
  misfits: string[];
  /** Whether two histories have the same timeline number. */
  sharesNumber: boolean;
}

/** Null if the folder has one history. Damage is left to those who need the damaged file. */
async function readRivalry(
  folder: SystemFolder,
  infos: readonly BackupInfo[],
): Promise<Rivalry | null> {
  const system = folder.snapshot();
  const { histories } = await readTimelines(system, infos).catch(ifDamaged({ histories: [] }));
  const [present] = histories
    .filter(({ parents }) => parents.length > 0)
    .sort((a, b) => b.timeline - a.timeline);
  if (present === undefined) return null;
  const names = new Set(await system.archived());
  const numbers = histories.map(({ timeline }) => timeline);
  const archived = new Set([1, ...numbers.filter((one) => names.has(historyFileName(one)))]);
  const differing: BackupInfo[] = [];
  for (const info of infos) {
    const known = histories.find(({ timeline }) => timeline === info.timeline);
    const own = known && (await historyOf(system, info).catch(ifDamaged(null)));
    if (own && !isSameHistory(own, known)) differing.push(info);
  }
  const traces: Trace[] = infos.map(({ timeline, stopLsn, startedAt }) => ({
    timeline,
    lsn: parseLsn(stopLsn),
    at: Date.parse(startedAt),
  }));
  // Verification reports a damaged complete.json.
  const complete = await readComplete(system).catch(() => null);
  if (complete !== null) traces.push({ ...complete, lsn: parseLsn(complete.lsn) });
  if (!archived.has(present.timeline)) {
    const timeline = Math.max(...archived);
    const end = await archiveEnd(system, infos, timeline).catch(ifDamaged(null));
    if (end !== null) traces.push(end);
  }
  const confirmed = (await readOwner(system))?.confirmed ?? 0;
  const rivals = rivalsAmong({ present, histories, archived, traces, confirmed });
  const recorded = await recordedTimelines(system);
  if (foreignAmong(histories, recorded).has(present.timeline)) rivals.push(Math.max(...recorded));
  if (rivals.length + differing.length === 0) return null;
  const line = (what: string, backups: readonly BackupInfo[]): string =>
    `${what} (${backups.map(({ label }) => label).join(', ') || 'no backup'})`;
  const on = (timeline: number): BackupInfo[] =>
    infos.filter((info) => info.timeline === timeline && !differing.includes(info));
  const all = new Set([...rivals, ...differing.map(({ timeline }) => timeline), present.timeline]);
  return {
    text: `${system.path()} holds the histories of more than one cluster, as if a restored copy had written there: ${[
      ...[...all].map((timeline) => line(`timeline ${timeline}`, on(timeline))),
      ...differing.map((info) => line(`another timeline ${info.timeline}`, [info])),
    ].join('; ')}`,
    misfits: differing.flatMap(({ label, timeline }) => (archived.has(timeline) ? label : [])),
    sharesNumber: differing.length > 0,
  };
}

async function historyOf(system: SystemFolder, info: BackupInfo): Promise<TimelineHistory | null> {
  const file = historyFileName(info.timeline);
  if (!info.wal.some(({ name }) => name === file)) return null;
  const { get } = generationIn(system.store, system.key('backups', info.label), info);
  const text = await get(`pg_wal/${file}`);
  return text && parseHistory(info.timeline, text.toString('utf8'));
}

/** How far the archived WAL of `timeline` leads from the newest backup before it. */
async function archiveEnd(
  system: SystemFolder,
  infos: readonly BackupInfo[],
  timeline: number,
): Promise<WalPoint | null> {
  const info = infos.findLast((one) => one.timeline <= timeline);
  if (info === undefined) return null;
  const chain = await chainOf(system, info, { timeline });
  if (chain.abandoned) return null;
  const beyondGap = chain.missing.length > 0 ? segmentsOf(chain, { last: 1 })[0]?.start : undefined;
  return { timeline, lsn: beyondGap ?? (await withExactEnd(system, info, chain)).end };
}

const SETTLE =
  "`pgorbit backup rm BACKUP` removes the copy's backups; if the newest timeline is the cluster's own, run `pgorbit backup --take-over` there";

/** Needed for folders that copies of releases up to 0.2.0 have written to: whether this is one. */
export const hasRivals = async (
  system: SystemFolder,
  infos: readonly BackupInfo[],
): Promise<boolean> => (await readRivalry(system, infos)) !== null;

/**
 * Needed for folders that copies of releases up to 0.2.0 have written to.
 * @throws `unsafe` if it is not known which history is the cluster's
 */
export async function refusePruningRivals(
  system: SystemFolder,
  infos: readonly BackupInfo[],
): Promise<void> {
  const found = await readRivalry(system, infos);
  if (found !== null)
    throw new PgorbitError('unsafe', `nothing is removed, because ${found.text}`, { hint: SETTLE });
}

/**
 * Needed for folders that copies of releases up to 0.2.0 have written to.
 * @param wanted the label of a backup, or `latest`
 * @throws `unsafe` if the target could mean two histories
 */
export async function refuseAmbiguousTarget(
  system: SystemFolder,
  infos: readonly BackupInfo[],
  wanted: string,
  { timeline }: Target,
): Promise<void> {
  const found = await readRivalry(system, infos);
  if (found === null) return;
  const isNamed = wanted !== 'latest' && !found.misfits.includes(wanted);
  if (timeline === undefined || (found.sharesNumber && !isNamed))
    throw new PgorbitError('unsafe', found.text, {
      hint: `name the one that you mean: \`pgorbit restore BACKUP --timeline NUMBER\`. ${SETTLE}`,
    });
}

/**
 * Needed for archivers up to 0.2.0, which record neither restore points nor origins: since when both
 * are recorded, in milliseconds since 1970.
 */
export async function pointsRecordedSince(system: SystemFolder): Promise<number> {
  const recorded = await recordedTimelines(system);
  const first = recorded.size === 0 ? null : await readOrigin(system, Math.min(...recorded));
  return first?.at ?? Infinity;
}
