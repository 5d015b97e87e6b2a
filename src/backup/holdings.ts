/** Reads what a repository has of one database system, for retention and for the schedule. */
import { PRUNED, type BackupInfo } from '../contract/backups.ts';
import { hasCode, type PgorbitError } from '../system/errors.ts';
import { formatLsn, type Lsn, parseLsn, parseSegmentName } from '../system/lsn.ts';
import {
  parseHistory,
  parseHistoryFileName,
  type TimelineHistory,
  type WalPoint,
} from '../wal/history.ts';
import { generationIn } from './incremental/lineage.ts';
import type { Holdings } from './prune.ts';
import { SystemFolder } from './repository.ts';
import { nameOf } from './store.ts';

export interface Descriptions {
  /** From old to new. */
  infos: BackupInfo[];
  /** The errors of the backups whose description can't be read. */
  unreadable: PgorbitError[];
}

export async function readDescriptions(system: SystemFolder): Promise<Descriptions> {
  const found: Descriptions = { infos: [], unreadable: [] };
  for (const label of await system.labels())
    try {
      found.infos.push(await system.info(label));
    } catch (error) {
      if (hasCode(error, 'backup-damaged', 'newer-release')) found.unreadable.push(error);
      else if (!hasCode(error, 'no-such-backup')) throw error;
    }
  return found;
}

/** The backups of a datanode, of which most are parts of the backups of its sharded cluster. */
export interface Datanode extends Descriptions {
  system: SystemFolder;
}

/** The datanodes that have a part of one of `infos`. None unless these are the backups of a gtm. */
export async function readDatanodes(
  gtm: SystemFolder,
  infos: readonly BackupInfo[],
): Promise<Datanode[]> {
  const whole = infos.filter(isWhole);
  const names = new Set(
    whole.flatMap(({ cluster, sharded }) => sharded!.datanodes.map((one) => `${cluster}-${one}`)),
  );
  const points = new Set(whole.map(({ sharded }) => sharded!.point));
  const found: Datanode[] = [];
  for (const system of names.size === 0 ? [] : await SystemFolder.all(gtm.store)) {
    if (!names.has(system.name.replace(/-\d+$/, ''))) continue;
    const read = await readDescriptions(system);
    // An earlier cluster may have had the same name.
    if (read.infos.some(({ sharded }) => points.has(sharded?.point ?? '')))
      found.push({ system, ...read });
  }
  return found;
}

/** Whether this is the gtm's part, whose label stands for the backup of a sharded cluster. */
export const isWhole = ({ sharded, group }: BackupInfo): boolean => sharded?.gtm === group;

/** The labels of the backups of a sharded cluster that lack the part of a datanode. Pure. */
export function incompleteAmong(
  infos: readonly BackupInfo[],
  datanodes: readonly Descriptions[],
): Set<string> {
  const parts = new Set(
    datanodes.flatMap((one) => one.infos.map(({ group, sharded }) => `${group} ${sharded?.point}`)),
  );
  const lacksPart = ({ sharded }: BackupInfo): boolean =>
    sharded!.datanodes.some((group) => !parts.has(`${group} ${sharded!.point}`));
  return new Set(infos.flatMap((info) => (isWhole(info) && lacksPart(info) ? [info.label] : [])));
}

/** Throws PgorbitError `wal-invalid` for a history file that can't be read. */
export async function readTimelines(
  system: SystemFolder,
  infos: readonly BackupInfo[],
): Promise<Pick<Holdings, 'histories' | 'lastSegment'>> {
  const found = new Map<number, TimelineHistory>();
  const note = async (name: string, read: () => Promise<Buffer | null>): Promise<void> => {
    const timeline = parseHistoryFileName(name);
    const text = timeline === null || found.has(timeline) ? null : await read();
    if (text !== null) found.set(timeline!, parseHistory(timeline!, text.toString('utf8')));
  };
  let last = '';
  for (const name of await system.archived()) {
    if (!/^[0-9A-F]{24}(\.partial)?$/.test(name)) await note(name, () => system.wal(name));
    else if (name > last) last = name;
  }
  for (const info of infos) {
    const { get } = generationIn(system.store, system.key('backups', info.label), info);
    for (const { name } of info.wal) await note(name, () => get(`pg_wal/${name}`));
  }
  const lastSegment = infos[0] ? startOf(last, infos[0].segmentSize) : null;
  return { histories: [...found.values()], lastSegment };
}

/** The timeline and the first position of a segment, complete or not; null for other names. */
export function startOf(name: string, segmentSize: number): WalPoint | null {
  const id = parseSegmentName(name.replace(/\.partial$/, ''), segmentSize);
  return id === null ? null : { timeline: id.timeline, lsn: id.start };
}

/** The pin of a delta restore is `pins/LABEL.restore-ID`. It also keeps all archived WAL. */
export const RESTORE_PIN = '.restore-';
/** A restore whose host is lost can't remove its pin, which must not fill the repository. */
const RESTORE_PIN_MS = 7 * 86_400_000;

export interface Pin {
  key: string;
  label: string;
  /** The id of the restore that has made it; null for a person's. */
  restore: string | null;
}

/** The pins that are in force. */
export async function listPins(system: SystemFolder): Promise<Pin[]> {
  return (await system.store.list(system.key('pins'))).flatMap(({ key, modifiedMs }) => {
    const [label = '', restore = null] = nameOf(key).split(RESTORE_PIN);
    return restore !== null && Date.now() - modifiedMs > RESTORE_PIN_MS
      ? []
      : { key, label, restore };
  });
}

/** Labels of the backups that are pinned. */
export const readPins = async (system: SystemFolder): Promise<Set<string>> =>
  new Set((await listPins(system)).map(({ label }) => label));

const PRUNED_FILE = 'pruned.json';

/** For each timeline, the position before which its archived WAL has been removed on purpose. */
export async function readHorizon(system: SystemFolder): Promise<Map<number, Lsn>> {
  const ends = (await system.document(PRUNED, PRUNED_FILE))?.before ?? [];
  return new Map(ends.map(({ timeline, lsn }) => [timeline, parseLsn(lsn)]));
}

export function writeHorizon(system: SystemFolder, horizon: Map<number, Lsn>): Promise<void> {
  const before = [...horizon].map(([timeline, lsn]) => ({ timeline, lsn: formatLsn(lsn) }));
  return system.store.put(system.key(PRUNED_FILE), Buffer.from(`${JSON.stringify({ before })}\n`));
}
