/**
 * Whose history each timeline is. Before a cluster stores anything of a timeline, it records that in
 * timelines/. So a timeline without a record was written by somebody else, or before the first record.
 */
import { TIMELINE_ORIGIN, type TimelineOrigin } from '../contract/backups.ts';
import { decodeText } from '../contract/format.ts';
import { PgorbitError } from '../system/errors.ts';
import {
  historyFileName,
  parseHistory,
  type TimelineHistory,
  withAncestors,
} from '../wal/history.ts';
import { ifDamaged } from './info.ts';
import type { SystemFolder } from './repository.ts';
import { abandonmentIn } from './restore/abandoned.ts';
import { copyNoteIn, isSameHistory } from './restore/copy-note.ts';

const keyOf = (system: SystemFolder, timeline: number): string =>
  system.key('timelines', `${timeline}.json`);

export async function recordedTimelines(system: SystemFolder): Promise<Set<number>> {
  const found = new Set<number>();
  for await (const name of system.store.names(system.key('timelines')))
    if (/^\d+\.json$/.test(name)) found.add(Number.parseInt(name, 10));
  return found;
}

/** Null if there is no record, or it is damaged. */
export async function readOrigin(
  system: SystemFolder,
  timeline: number,
): Promise<TimelineOrigin | null> {
  const key = keyOf(system, timeline);
  const read = async (): Promise<TimelineOrigin | null> => {
    const text = await system.store.get(key);
    return text && decodeText(TIMELINE_ORIGIN, text, system.store.path(key));
  };
  return read().catch(ifDamaged(null));
}

/**
 * Records the timelines of the owner's history, except those that it has from the cluster of which it
 * is a copy. Throws PgorbitError `unsafe` if the archive has another timeline with such a number.
 */
export async function noteTimelines(
  system: SystemFolder,
  clusterId: string,
  history: TimelineHistory,
): Promise<void> {
  const all = withAncestors(history);
  const first = all.findLastIndex(({ parents }) => copyNoteIn(parents.at(-1)) !== undefined);
  const recorded = await recordedTimelines(system);
  const own = all.slice(Math.max(0, first));
  const isNew = ({ timeline }: TimelineHistory): boolean => !recorded.has(timeline);
  for (const one of own) if (one === history || isNew(one)) await refuseNamesake(system, one);
  const origin: TimelineOrigin = { format: 1, clusterId, at: Date.now() };
  for (const { timeline } of own.filter(isNew))
    await system.store.create(keyOf(system, timeline), Buffer.from(`${JSON.stringify(origin)}\n`));
}

async function refuseNamesake(system: SystemFolder, history: TimelineHistory): Promise<void> {
  const { timeline } = history;
  const read = async (): Promise<TimelineHistory | null> => {
    const text = timeline === 1 ? null : await system.wal(historyFileName(timeline));
    return text?.length ? parseHistory(timeline, text.toString('utf8')) : null;
  };
  // The archiver replaces a damaged file.
  const stored = await read().catch(ifDamaged(null));
  if (stored !== null && !isSameHistory(stored, history))
    throw new PgorbitError(
      'unsafe',
      `${system.path()} has a timeline ${timeline} of another cluster, whose files this cluster's would replace`,
      { hint: 'name a new repository, and take a backup; the old one stays readable with --repo' },
    );
}

/**
 * The timelines that are in the history of no recorded one, and that no restore in place has left.
 * None if there are no records at all. Pure.
 */
export function foreignAmong(
  histories: readonly TimelineHistory[],
  recorded: ReadonlySet<number>,
): Set<number> {
  if (recorded.size === 0) return new Set();
  const all = histories.flatMap(withAncestors);
  const known = new Set([1, ...recorded]);
  // Each timeline only vouches for lower ones.
  for (const { timeline, parents } of all.sort((a, b) => b.timeline - a.timeline))
    for (const entry of known.has(timeline) ? parents : [])
      known.add(entry.timeline).add(abandonmentIn(entry)?.timeline ?? 1);
  return new Set(all.map(({ timeline }) => timeline).filter((one) => !known.has(one)));
}

export type Cause = 'creation' | 'promotion' | 'restore-in-place' | 'restore-as-copy';

/** Why a timeline was begun, and when, if its history says that. Pure. */
export function causeOf({ parents }: TimelineHistory): { cause: Cause; at: number | null } {
  const entry = parents.at(-1);
  if (entry === undefined) return { cause: 'creation', at: null };
  const [left, copied] = [abandonmentIn(entry), copyNoteIn(entry)];
  if (left !== null) return { cause: 'restore-in-place', at: left.ms };
  if (copied !== undefined) return { cause: 'restore-as-copy', at: Date.parse(copied) };
  return { cause: 'promotion', at: null };
}
