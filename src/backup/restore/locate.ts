/** Finds the WAL position of a restore point or a transaction, on which the choice of a backup depends. */
import type { BackupInfo, StoredPoint } from '../../contract/backups.ts';
import { parseControlFile } from '../../engine/control.ts';
import { ifCode, PgorbitError } from '../../system/errors.ts';
import { formatLsn, type Lsn, parseLsn } from '../../system/lsn.ts';
import { isAncestor } from '../../wal/history.ts';
import { PointFinder } from '../../wal/restore-points.ts';
import { awaitComplete } from '../archive/complete.ts';
import { endsTransaction, readAsReplayed, timeOfEnd, walk } from '../archive/end.ts';
import { type Chain, type Segment, segmentsOf } from '../chain.ts';
import { pointsRecordedSince, refuseAmbiguousTarget } from '../compat.ts';
import { readDescriptions, readTimelines } from '../holdings.ts';
import { generationIn } from '../incremental/lineage.ts';
import { damaged, ifDamaged } from '../info.ts';
import { readOwner } from '../owner.ts';
import { readPoints } from '../points.ts';
import type { SystemFolder } from '../repository.ts';
import { chainOf } from '../verify.ts';
import { timelineOf } from './abandoned.ts';
import {
  backupAmong,
  describeTarget,
  mayBeName,
  momentOf,
  parseTarget,
  type Target,
} from './target.ts';

export interface Search {
  signal: AbortSignal;
  onProgress?: (detail: string) => void;
}

/** A target that has been found; `at` is its time in milliseconds since 1970. */
interface Place {
  lsn: Lsn;
  at: number;
}

/** The WAL from the end of a backup to that of the next one. */
interface Stretch {
  info: BackupInfo;
  chain: Chain;
  segments: Segment[];
  has: (lsn: Lsn) => boolean;
}

/**
 * What a person means by `text`. A time, a transaction and `end` give way to a restore point of that
 * very name. Throws PgorbitError `usage`.
 */
export async function understand(
  system: SystemFolder,
  text: string,
  timeline: number | undefined,
  search: Search,
): Promise<Target> {
  // A time such as "10 minutes ago" counts from the command, not from the end of a search.
  const clock = { now: Date.now() };
  if (!mayBeName(text)) return parseTarget(text, timeline, clock);
  const on = timeline === undefined ? {} : { timeline };
  const point = { kind: 'name', name: text, ...on } as const;
  if (isOnlyName(text) || (await hasPoint(system, point, search))) return point;
  if ((await system.labels()).includes(text)) return { kind: 'end', backup: text, ...on };
  return parseTarget(text, timeline, clock);
}

/** Whether the text can only be the name of a restore point. */
export function isOnlyName(text: string): boolean {
  try {
    return parseTarget(text).kind === 'name';
  } catch {
    return false;
  }
}

/**
 * The target, on the history that it means. A time before a copy took over means its source.
 * @param wanted the label of a backup, or `latest`
 * @throws `unsafe` if two histories could be meant
 */
export async function targetIn(
  folder: SystemFolder,
  wanted: string,
  target: Target,
): Promise<Target> {
  const system = folder.snapshot();
  const { infos } = await readDescriptions(system);
  await refuseAmbiguousTarget(system, infos, wanted, target);
  if (target.kind !== 'time' || target.timeline !== undefined) return target;
  const from = (await readOwner(system))?.takeovers?.find(({ at }) => at > target.ms)?.from;
  if (from === undefined) return target;
  const { histories } = await readTimelines(system, infos);
  const before = histories.filter(({ timeline }) => timeline <= from);
  return { ...target, timeline: timelineOf(before, { ms: target.ms })?.timeline ?? from };
}

async function hasPoint(
  system: SystemFolder,
  point: Extract<Target, { kind: 'name' }>,
  search: Search,
): Promise<boolean> {
  if ((await readPoints(system)).some(({ name }) => name === point.name)) return true;
  // The WAL after the newest backup is searched if its points may not have been recorded.
  const since = await pointsRecordedSince(system);
  const [newest] = await stretchesOf(system, 'latest', point).catch(
    ifCode([], 'no-such-backup', 'target-unreachable', 'backup-damaged'),
  );
  if (newest === undefined || since <= Date.parse(newest.info.stoppedAt)) return false;
  return (await findPoint(system, newest, point.name, search).catch(ifDamaged(null))) !== null;
}

/** The stretches of the history that the target means, from new to old. */
async function stretchesOf(
  folder: SystemFolder,
  wanted: string,
  target: Target,
): Promise<Stretch[]> {
  const system = folder.snapshot();
  const { infos } = await readDescriptions(system);
  const chain = (info: BackupInfo): Promise<Chain> => chainOf(system, info, momentOf(target));
  const { histories } = await readTimelines(system, infos);
  const newest = await (wanted === 'latest'
    ? backupAmong(infos, histories, target, chain)
    : system.info(wanted));
  const { history } = await chain(newest);
  const end = ({ stopLsn }: BackupInfo): Lsn => parseLsn(stopLsn);
  const earlier = infos
    .filter((one) => end(one) < end(newest) && isAncestor(history, { ...one, lsn: end(one) }))
    .sort((a, b) => Number(end(b) - end(a)));
  const stretches: Stretch[] = [];
  let until: Lsn | null = null;
  for (const info of [newest, ...(wanted === 'latest' ? earlier : [])]) {
    const to: Lsn | null = until;
    const [from, own] = [end(info), await chain(info)];
    const segments = segmentsOf(own, { from, before: to === null ? undefined : to + 1n });
    const has = (lsn: Lsn): boolean => lsn > from && (to === null || lsn <= to);
    stretches.push({ info, chain: own, segments, has });
    until = from;
  }
  return stretches;
}

async function* bytesOf(
  system: SystemFolder,
  { info, segments }: Stretch,
  { signal, onProgress }: Search,
): AsyncGenerator<{ start: Lsn; bytes: Buffer }> {
  for (const [i, segment] of segments.entries()) {
    signal.throwIfAborted();
    onProgress?.(`${i} of ${segments.length} segments after backup ${info.label}`);
    const bytes = await readAsReplayed(system, info, segment);
    if (bytes === null) throw damaged(`${system.path('wal', segment.name)} is missing`);
    yield { start: segment.start, bytes };
  }
}

async function findPoint(
  system: SystemFolder,
  stretch: Stretch,
  name: string,
  search: Search,
): Promise<Place | null> {
  const finder = new PointFinder(stretch.info.segmentSize);
  for await (const { start, bytes } of bytesOf(system, stretch, search)) {
    const found = finder
      .feed(start, bytes)
      .find((one) => one.name === name && stretch.has(one.end));
    if (found !== undefined) return { lsn: found.end, at: found.at };
  }
  return null;
}

/** Whether the ID is less than half an epoch away from those at the backup, as all running ones are. */
async function isNear(system: SystemFolder, info: BackupInfo, xid: bigint): Promise<boolean> {
  const key = system.key('backups', info.label);
  const bytes = await generationIn(system.store, key, info).get('global/pg_control');
  if (bytes === null) throw damaged(`backup ${info.label} lacks pg_control`);
  const distance = xid - BigInt(parseControlFile(bytes, `pg_control of ${info.label}`).nextXid);
  return BigInt.asIntN(32, distance) === distance;
}

async function findTransaction(
  system: SystemFolder,
  stretch: Stretch,
  { xid, inclusive }: Extract<Target, { kind: 'xid' }>,
  search: Search,
): Promise<Place | null> {
  // The WAL has the ID without the epoch that pg_current_xact_id() includes.
  const wanted = Number(BigInt(xid) & 0xffff_ffffn);
  if (BigInt(xid) >> 32n > 0n && !(await isNear(system, stretch.info, BigInt(xid)))) return null;
  const found: Place[] = [];
  let before: { start: Lsn; bytes: Buffer } | null = null;
  const read = (start: Lsn, ...parts: Buffer[]): unknown =>
    walk(Buffer.concat(parts), start, stretch.info, stretch.chain.history, (record) => {
      const { head, end } = record;
      if (!endsTransaction(head) || !stretch.has(end)) return;
      if (new DataView(head.buffer, head.byteOffset).getUint32(4, true) === wanted)
        found.push({ lsn: inclusive ? end : record.start, at: timeOfEnd(record) });
    });
  // The last record of a segment may continue in the next one.
  for await (const next of bytesOf(system, stretch, search)) {
    if (before !== null) read(before.start, before.bytes, next.bytes);
    if (found.length > 0) return found[0]!;
    before = next;
  }
  if (before !== null) read(before.start, before.bytes);
  return found[0] ?? null;
}

/**
 * Adds the position to a restore point or a transaction. Like PostgreSQL, it takes the first one after
 * a backup; the newest backup is tried first. Throws PgorbitError `target-unreachable`,
 * `no-such-backup`, `backup-damaged`.
 * @param wanted the label of a backup, or `latest`
 */
export async function locate(
  system: SystemFolder,
  wanted: string,
  target: Target,
  search: Search,
): Promise<Target> {
  if (target.kind !== 'name' && target.kind !== 'xid') return target;
  const points = await readPoints(system);
  const namesakes = points.filter(({ name }) => target.kind === 'name' && name === target.name);
  const began = Date.now();
  const stretches = await stretchesOf(system, wanted, target);
  const isRecorded = ({ has, chain }: Stretch): boolean =>
    namesakes.some(
      ({ timeline, lsn }) =>
        has(parseLsn(lsn)) && isAncestor(chain.history, { timeline, lsn: parseLsn(lsn) }),
    );
  // The records only spare the search. The newest stretch may have a point that they lack yet.
  const likely = stretches.filter((one, i) => i === 0 || isRecorded(one));
  const find = (stretch: Stretch): Promise<Place | null> =>
    target.kind === 'name'
      ? findPoint(system, stretch, target.name, search)
      : findTransaction(system, stretch, target, search);
  let place: Place | null = null;
  for (const stretch of new Set([...likely, ...stretches])) place ??= await find(stretch);
  if (place === null) {
    search.onProgress?.('waiting for the latest WAL');
    if (await awaitComplete(system, began, search.signal))
      place = await find((await stretchesOf(system, wanted, target))[0]!);
  }
  if (place === null) throw notFound(target, stretches, namesakes.at(-1));
  return { ...target, lsn: formatLsn(place.lsn), at: new Date(place.at).toISOString() };
}

function notFound(target: Target, all: Stretch[], known: StoredPoint | undefined): PgorbitError {
  const oldest = all.findLast(({ chain }) => chain.pruned !== true) ?? all[0]!;
  const [missing] = oldest.chain.missing;
  return new PgorbitError(
    'target-unreachable',
    `${describeTarget(target)} is not in the archived WAL after backup ${oldest.info.label}${missing === undefined ? '' : `, of which segment ${missing} is missing`}`,
    {
      hint:
        known !== undefined
          ? `there is one at ${known.lsn} on timeline ${known.timeline}: \`pgorbit backup ls\` shows the backups before it, and --timeline follows another timeline`
          : target.kind === 'xid'
            ? 'it must have changed something, and be neither a subtransaction nor prepared'
            : '`pgorbit backup ls` lists the restore points; a time is written as 2026-11-21 11:30:00. A new point is archived only after the next commit or checkpoint',
    },
  );
}
