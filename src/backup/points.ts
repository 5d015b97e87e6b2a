/**
 * The restore points that the archiver has seen, one small file each, so that they can be listed
 * without reading the WAL.
 */
import { RESTORE_POINT, type StoredPoint } from '../contract/backups.ts';
import { eachOf } from '../system/each-of.ts';
import { formatLsn, type Lsn, parseLsn, segmentName } from '../system/lsn.ts';
import type { RestorePoint } from '../wal/restore-points.ts';
import { ifDamaged } from './info.ts';
import type { SystemFolder } from './repository.ts';

const FOLDER = 'points';

/** The file's name begins with that of its segment, with which it is removed. */
export function writePoint(
  system: SystemFolder,
  { timeline, segmentSize }: { timeline: number; segmentSize: number },
  { name, end, at }: RestorePoint,
): Promise<void> {
  const point: StoredPoint = { format: 1, name, timeline, lsn: formatLsn(end), at };
  const file = `${segmentName(timeline, end - 1n, segmentSize)}-${end.toString(16)}.json`;
  return system.store.put(system.key(FOLDER, file), Buffer.from(`${JSON.stringify(point)}\n`));
}

async function filesOf(system: SystemFolder): Promise<string[]> {
  const files: string[] = [];
  for await (const name of system.store.names(system.key(FOLDER)))
    if (name.endsWith('.json')) files.push(name);
  return files;
}

/** From old to new. A damaged file is left out, because the WAL itself still has the point. */
export async function readPoints(system: SystemFolder): Promise<StoredPoint[]> {
  const points: StoredPoint[] = [];
  await eachOf(await filesOf(system), system.store.atOnce, async (file) => {
    const point = await system.document(RESTORE_POINT, FOLDER, file).catch(ifDamaged(null));
    if (point !== null) points.push(point);
  });
  // A new timeline begins with a copy of its parent's last segment.
  points.sort((a, b) => b.timeline - a.timeline);
  const distinct = new Map(points.map((one) => [`${one.lsn} ${one.at}`, one]));
  const position = ({ lsn }: StoredPoint): Lsn => parseLsn(lsn);
  return [...distinct.values()].sort((a, b) => a.at - b.at || Number(position(a) - position(b)));
}

export async function removePoints(
  system: SystemFolder,
  isGone: (segment: string) => boolean,
): Promise<void> {
  for (const file of await filesOf(system))
    if (isGone(file.split('-')[0]!)) await system.store.delete(system.key(FOLDER, file));
}
