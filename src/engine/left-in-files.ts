/**
 * Finds the unlogged contents and the logical slots of a stopped primary in its files. A search of
 * the running server can't be the last word, because clients write until the shutdown.
 * The layouts are those of bufpage.h, htup_details.h, sequence.h and slot.c in PostgreSQL 15 to 19.
 */
import { join } from 'node:path';
import { task } from '../system/account.ts';
import { ifMissing } from '../system/errors.ts';
import { open, readdir, readFile } from '../system/paths/fs.ts';
import { NAMED, type Known } from './unlogged-contents.ts';
import { majorOf } from './upgrade/carried.ts';

const BLOCK = 8192;
const CHUNK = 128 * BLOCK;
const [LOWER, SPECIAL, ITEMS] = [12, 16, 24];
const ITEM_NORMAL = 1;
const [INFOMASK, DATA_OFFSET] = [20, 22];
const [XMAX_LOCK_ONLY, XMIN_COMMITTED, XMIN_INVALID, XMAX_COMMITTED] = [0x80, 0x100, 0x200, 0x400];
const SEQUENCE = { at: BLOCK - 8, magic: 0x1717, isCalled: 16 };
/** The offset of the database in a slot's file. A physical slot has none. */
const SLOT_DATABASE = 80;

/** The search has read every table that it found empty, which has marked all its rows as dead. */
const isDead = (infomask: number): boolean =>
  (infomask & (XMIN_COMMITTED | XMIN_INVALID)) === XMIN_INVALID ||
  (infomask & (XMAX_COMMITTED | XMAX_LOCK_ONLY)) === XMAX_COMMITTED;

function* tuplesOf(page: Buffer): Generator<number> {
  for (let at = ITEMS; at < page.readUInt16LE(LOWER); at += 4) {
    const item = page.readUInt32LE(at);
    if (((item >>> 15) & 3) === ITEM_NORMAL) yield item & 0x7fff;
  }
}

/** Null if the page leaves open whether its relation has contents. */
function verdictOf(page: Buffer): boolean | null {
  const special = page.readUInt16LE(SPECIAL);
  if (special === 0 || special === BLOCK)
    return tuplesOf(page).some((at) => !isDead(page.readUInt16LE(at + INFOMASK))) || null;
  const isSequence = special === SEQUENCE.at && page.readUInt32LE(special) === SEQUENCE.magic;
  return (
    isSequence &&
    tuplesOf(page).some((at) => page[at + page[at + DATA_OFFSET]! + SEQUENCE.isCalled] !== 0)
  );
}

async function hasContents(file: string, signal: AbortSignal): Promise<boolean> {
  const chunk = Buffer.allocUnsafe(CHUNK);
  for (let segment = 0; ; segment++) {
    await using handle = await open(segment === 0 ? file : `${file}.${segment}`).catch(
      ifMissing(null),
    );
    if (handle === null) return false;
    for (let length = CHUNK; length > 0;) {
      signal.throwIfAborted();
      length = (await handle.read(chunk, 0, CHUNK, null)).bytesRead;
      for (let at = 0; at + BLOCK <= length; at += BLOCK) {
        const verdict = verdictOf(chunk.subarray(at, at + BLOCK));
        if (verdict !== null) return verdict;
      }
    }
  }
}

/** The main forks of all unlogged relations, as pg_relation_filepath() names them. */
async function unloggedFiles(dataDir: string): Promise<string[]> {
  const below = async (folders: string[], pattern: RegExp): Promise<string[]> => {
    const lists = folders.map(async (folder) =>
      (await readdir(join(dataDir, folder)))
        .filter((name) => pattern.test(name))
        .map((name) => join(folder, name)),
    );
    return (await Promise.all(lists)).flat();
  };
  const version = new RegExp(`^PG_${await majorOf(dataDir)}_`);
  const tablespaces = await below(await below(['pg_tblspc'], /^\d+$/), version);
  const forks = await below(await below(['base', ...tablespaces], /^\d+$/), /^\d+_init$/);
  return forks.map((fork) => fork.replace(/_init$/, ''));
}

export interface LeftInFiles {
  unlogged: string[];
  slots: string[];
}

/** @param known.files null leaves the unlogged relations out */
export async function leftInFiles(
  dataDir: string,
  known: Known,
  signal: AbortSignal,
): Promise<LeftInFiles> {
  const left: LeftInFiles = { unlogged: [], slots: [] };
  for (const name of await readdir(join(dataDir, 'pg_replslot'))) {
    if (!/^\w+$/.test(name) || known.slots.includes(name)) continue;
    const state = await readFile(join(dataDir, 'pg_replslot', name, 'state'));
    if (state.readUInt32LE(SLOT_DATABASE) !== 0) left.slots.push(name);
  }
  for (const file of known.files === null ? [] : await unloggedFiles(dataDir)) {
    const name = known.files?.[file];
    if (name === null || !(await hasContents(join(dataDir, file), signal))) continue;
    if (left.unlogged.length === NAMED)
      return { ...left, unlogged: [...left.unlogged, 'and more'] };
    left.unlogged.push(name ?? `with the file ${file}`);
  }
  return left;
}

export const leftInFilesTask = task(
  'left-in-files',
  ({ dataDir, known }: { dataDir: string; known: Known }, { signal }) =>
    leftInFiles(dataDir, known, signal),
);
