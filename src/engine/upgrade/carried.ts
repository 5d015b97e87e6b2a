/**
 * Records which files pg_upgrade has carried over unchanged. A member that has replayed all WAL of
 * the old system has the same files, and need not copy them.
 *
 * The record says what was true at one checkpoint of one database system, and is used only together
 * with all WAL since that checkpoint. It therefore never becomes wrong, also not in a copy.
 */
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import {
  closeSync,
  fstatSync,
  openSync,
  readdirSync,
  readFile,
  readSync,
  rm,
  statSync,
} from '../../system/paths/fs.ts';
import { decodeIfSound } from '../../contract/format.ts';
import { CARRIED, type Carried } from '../../contract/member-files.ts';
import { exists, readText } from '../../system/durable.ts';
import { replaceFile } from '../../system/files.ts';
import { parseLsn, segmentName } from '../../system/lsn.ts';
import { readControlFile } from '../control.ts';
import { BLOCK } from '../rewind/paths.ts';

export const CARRIED_FILE = 'pgorbit.carried.json';

/** The name of a relation's file: the relfilenode, the fork unless it is the main one, a segment. */
export const RELATION_FILE = /^(\d+)(?:_(fsm|vm|init))?(\.\d+)?$/;

const PAGE_HEADER = 24;

export interface UpgradedPair {
  /** The result of `pg_upgrade --link`. Its server has not been started since. */
  newDataDir: string;
  /** The data directory that pg_upgrade has read, with the links to its tablespaces. */
  oldDataDir: string;
  oldSystemIdentifier: string;
  /** The end of the old primary's shutdown checkpoint, `X/Y`. */
  oldEnd: string;
}

/**
 * Writes the record into the new data directory. Must run as PostgreSQL's account. From now on, the
 * new data may be changed only by a server with `wal_level = replica` or higher, and their WAL must
 * not be reset. Otherwise the other members notice it, and take base backups.
 * @returns the number of files that were carried over
 */
export async function recordCarried(pair: UpgradedPair): Promise<number> {
  const { newDataDir, oldDataDir } = pair;
  const { systemIdentifier, checkpoint, redo, timeline, walLevel } =
    await readControlFile(newDataDir);
  if (walLevel === 'minimal') return 0;
  const [oldMajor, newMajor] = await Promise.all([majorOf(oldDataDir), majorOf(newDataDir)]);
  const oldFolders = databaseFolders(oldDataDir, oldMajor);
  const folders: Carried['folders'] = {};
  let count = 0;
  for (const [key, folder] of databaseFolders(newDataDir, newMajor)) {
    const old = oldFolders.get(key);
    if (old === undefined) continue;
    const files = await sameFiles(join(oldDataDir, old), join(newDataDir, folder));
    if (files.length > 0) folders[folder] = Object.fromEntries(files);
    count += files.length;
  }
  const carried: Carried = {
    format: 1,
    systemIdentifier,
    start: { checkpoint, redo, timeline },
    old: { systemIdentifier: pair.oldSystemIdentifier, lsn: pair.oldEnd },
    folders,
  };
  await replaceFile(join(newDataDir, CARRIED_FILE), JSON.stringify(carried));
  return count;
}

/** Deletes the record once it is useless, because the WAL since its checkpoint has been removed. */
export async function forgetCarried(dataDir: string): Promise<void> {
  const file = join(dataDir, CARRIED_FILE);
  const text = await readText(file);
  if (text === null) return;
  const start = decodeIfSound(CARRIED, text, file)?.start;
  const { walSegmentSize } = await readControlFile(dataDir);
  const first = start && segmentName(start.timeline, parseLsn(start.redo), walSegmentSize);
  if (first === undefined || !(await exists(join(dataDir, 'pg_wal', first)))) await rm(file);
}

export const majorOf = async (dataDir: string): Promise<string> =>
  (await readFile(join(dataDir, 'PG_VERSION'), 'utf8')).trim();

/** The path of a database's folder, without the part that depends on the version. */
export const versionless = (folder: string): string => folder.replace(/\/PG_\d+_\d+\//, '/');

/** The folders of all databases in all tablespaces, by their versionless() paths. */
export function databaseFolders(
  dataDir: string,
  major: string,
  list: (folder: string) => string[] = readdirSync,
): Map<string, string> {
  const below = (folder: string, name: RegExp): string[] =>
    list(join(dataDir, folder))
      .filter((one) => name.test(one))
      .map((one) => `${folder}/${one}`);
  const tablespaces = below('pg_tblspc', /^\d+$/).flatMap((folder) =>
    below(folder, new RegExp(`^PG_${major}_\\d+$`)),
  );
  const folders = ['base', ...tablespaces].flatMap((folder) => below(folder, /^\d+$/));
  return new Map(folders.map((folder) => [versionless(folder), folder]));
}

/** The files of logged relations that both folders share, each with its usedSize(). */
async function sameFiles(oldFolder: string, newFolder: string): Promise<[string, number][]> {
  const oldNames = new Set(readdirSync(oldFolder));
  const files: [string, number][] = [];
  for (const [index, name] of readdirSync(newFolder).entries()) {
    // Clients wait meanwhile, and asynchronous calls would take several times as long.
    if (index % 500 === 499) await setImmediate();
    const [, relation, fork] = RELATION_FILE.exec(name) ?? [];
    if (relation === undefined || !oldNames.has(name) || oldNames.has(`${relation}_init`)) continue;
    const file = join(newFolder, name);
    const now = statSync(file, { bigint: true });
    const before = statSync(join(oldFolder, name), { bigint: true });
    if (now.ino === before.ino && now.dev === before.dev)
      files.push([name, fork === undefined ? usedSize(file) : 0]);
  }
  return files;
}

/**
 * The size of a relation's file without the blank pages at its end. A primary adds such pages in
 * advance and writes no WAL for them, so its replicas may lack them.
 */
export function usedSize(file: string): number {
  const fd = openSync(file, 'r');
  try {
    const header = Buffer.alloc(PAGE_HEADER);
    let { size } = fstatSync(fd);
    for (; size > 0 && size % BLOCK === 0; size -= BLOCK) {
      readSync(fd, header, 0, PAGE_HEADER, size - BLOCK);
      // pd_lsn and pd_lower: the page was never logged, and has no items.
      if (header.readBigUInt64LE(0) !== 0n || header.readUInt16LE(12) > PAGE_HEADER) break;
    }
    return size;
  } finally {
    closeSync(fd);
  }
}
