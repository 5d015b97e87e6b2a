/**
 * Makes a clone or a twin the old data directory for pg_upgrade. The files of users' logged tables
 * stay as they are, because replicas keep theirs.
 */
import { join } from 'node:path';
import {
  chmod,
  constants,
  copyFile,
  existsSync,
  mkdir,
  readdir,
  readdirSync,
  readFile,
  readFileSync,
  rename,
  rm,
  statSync,
  symlink,
} from '../../system/paths/fs.ts';
import { eachOf } from '../../system/each-of.ts';
import { ifMissing } from '../../system/errors.ts';
import { minLsn, parseLsn, parseSegmentName, type Lsn } from '../../system/lsn.ts';
import { run } from '../../system/programs.ts';
import { CONFIG_FILE } from '../config.ts';
import type { ControlData } from '../control.ts';
import { BLOCK } from '../rewind/paths.ts';
import { databaseFolders, RELATION_FILE } from './carried.ts';
import type { Site } from './job.ts';
import { CARRIES_LOGICAL } from './survey.ts';

/** Smaller numbers belong to the catalogs (FirstNormalObjectId). */
const FIRST_OF_USERS = 16_384;
/** SEQ_MAGIC, in the special space at the end of a sequence's only page. */
const SEQUENCE = { magic: 0x17_17, at: BLOCK - 8 };
/** Offsets in a slot's file `state`: see ReplicationSlotOnDisk in replication/slot.c. */
export const SLOT = { database: 80, restartLsn: 96 };

export const copyInto = (
  folder: string,
  sources: readonly string[],
  site: Site,
): Promise<unknown> =>
  run('cp', ['-a', '--reflink=auto', '-t', folder, '--', ...sources], { cwd: site.run });

const copy = (from: string, to: string): Promise<void> =>
  copyFile(from, to, constants.COPYFILE_FICLONE);

/** Creates the site in `dataDir`. The present contents of that folder become the old side. */
export async function makeSite(dataDir: string, site: Site): Promise<void> {
  const names = await readdir(dataDir);
  for (const folder of [site.top, site.old, site.run, site.spaces, site.trash]) await mkdir(folder);
  await Promise.all(names.map((name) => rename(join(dataDir, name), join(site.old, name))));
}

/** Replaces the old side's WAL by the primary's segments that have the range. */
export async function takeWal(
  from: string,
  site: Site,
  range: { first: Lsn; last: Lsn; segmentSize: number },
): Promise<void> {
  const walDir = join(site.old, 'pg_wal');
  await rename(walDir, join(site.trash, 'pg_wal'));
  await mkdir(join(walDir, 'archive_status'), { recursive: true });
  const names = (await readdir(join(from, 'pg_wal'))).filter((name) => {
    const start = parseSegmentName(name, range.segmentSize)?.start;
    return start === undefined
      ? name.endsWith('.history')
      : start <= range.last && start + BigInt(range.segmentSize) > range.first;
  });
  await eachOf(names, 2, (name) => copy(join(from, 'pg_wal', name), join(walDir, name)));
}

function isSequence(file: string): boolean {
  if (statSync(file, { throwIfNoEntry: false })?.size !== BLOCK) return false;
  const page = readFileSync(file);
  // A running server may just have truncated the file.
  if (page.length !== BLOCK) return false;
  return page.readUInt16LE(16) === SEQUENCE.at && page.readUInt32LE(SEQUENCE.at) === SEQUENCE.magic;
}

/**
 * The files of users' relations that WAL does not reproduce, relative to the data directory:
 * unlogged relations, and sequences, whose WAL is up to 32 values ahead.
 * @param isRunning whether the server may drop tables, databases and tablespaces meanwhile
 */
export function filesBeyondWal(
  dataDir: string,
  major: number,
  sequences: boolean,
  isRunning = false,
): string[] {
  const unlessDropped = <T>(read: () => T, otherwise: T): T => {
    try {
      return read();
    } catch (error) {
      if (!isRunning) throw error;
      return ifMissing(otherwise)(error);
    }
  };
  const list = (folder: string): string[] => unlessDropped(() => readdirSync(folder), []);
  return [...databaseFolders(dataDir, String(major), list).values()].flatMap((folder) => {
    const names = new Set(list(join(dataDir, folder)));
    return [...names]
      .filter((name) => {
        const [, relation, fork] = RELATION_FILE.exec(name) ?? [];
        if (relation === undefined || Number(relation) < FIRST_OF_USERS) return false;
        if (names.has(`${relation}_init`)) return fork !== 'init';
        return (
          sequences &&
          name === relation &&
          unlessDropped(() => isSequence(join(dataDir, folder, name)), false)
        );
      })
      .map((name) => join(folder, name));
  });
}

/** Copies the logical slots. @returns the positions from which they need WAL */
async function takeSlots(from: string, site: Site): Promise<Lsn[]> {
  const needed: Lsn[] = [];
  for (const name of await readdir(join(from, 'pg_replslot'))) {
    if (name.endsWith('.tmp')) continue;
    const folder = join(from, 'pg_replslot', name);
    const state = await readFile(join(folder, 'state'));
    if (state.readUInt32LE(SLOT.database) === 0) continue;
    needed.push(state.readBigUInt64LE(SLOT.restartLsn));
    await copyInto(join(site.old, 'pg_replslot'), [folder], site);
  }
  return needed;
}

/** What a standby has in another state than its primary, apart from relations and WAL. */
const PRIMARYS_OWN = ['pg_xact', 'pg_multixact', 'pg_twophase', 'pg_logical'];

/** Gives the old side everything that it lacks to be equal to the stopped primary in `from`. */
export async function equalize(
  from: string,
  site: Site,
  primary: { control: ControlData; end: Lsn; major: number },
  isTwin: boolean,
): Promise<void> {
  const { control, end, major } = primary;
  const slots = major >= CARRIES_LOGICAL ? await takeSlots(from, site) : [];
  const first = slots.reduce(minLsn, parseLsn(control.redo));
  await takeWal(from, site, { first, last: end, segmentSize: control.walSegmentSize });
  const files = filesBeyondWal(from, major, isTwin).filter(
    (file) => isTwin || !existsSync(join(site.old, file)),
  );
  if (isTwin) {
    files.push('global/pg_control', 'postgresql.conf', CONFIG_FILE);
    for (const name of [...PRIMARYS_OWN, 'standby.signal'])
      await rename(join(site.old, name), join(site.trash, name));
    const folders = PRIMARYS_OWN.map((name) => join(from, name));
    await copyInto(site.old, folders, site);
  }
  await eachOf(files, 4, (file) => copy(join(from, file), join(site.old, file)));
}

/**
 * Before version 19, pg_upgrade can't handle tablespaces in the data directory, where a clone and a
 * twin have all of theirs. They get locations of their own for that time.
 */
export async function moveTablespacesOut(site: Site): Promise<void> {
  const folder = join(site.old, 'pg_tblspc');
  await chmod(folder, 0o700);
  for (const oid of await readdir(folder)) {
    await rename(join(folder, oid), join(site.spaces, oid));
    await symlink(join(site.spaces, oid), join(folder, oid));
  }
}

/** Moves the new system with its tablespaces into `dataDir`, and deletes everything else there. */
export async function leaveSite(dataDir: string, site: Site, major: number): Promise<void> {
  for (const oid of await readdir(join(site.new, 'pg_tblspc'))) {
    const place = join(site.new, 'pg_tblspc', oid);
    await rm(place);
    await mkdir(place);
    for (const name of await readdir(join(site.spaces, oid)))
      if (name.startsWith(`PG_${major}_`))
        await rename(join(site.spaces, oid, name), join(place, name));
  }
  const names = await readdir(site.new);
  await Promise.all(names.map((name) => rename(join(site.new, name), join(dataDir, name))));
  await run('rm', ['-rf', '--', site.top], { cwd: site.top });
}
