/**
 * Finds the unlogged contents and the logical slots of a stopped primary in its files. A search of
 * the running server can't be the last word, because clients write until the shutdown.
 * The layouts are those of bufpage.h, htup_details.h, sequence.h and slot.c in PostgreSQL 15 to 19.
 */
import { join } from 'node:path';
import { bulkTask } from '../system/account.ts';
import { open, readdir, readFile, statSync } from '../system/paths/fs.ts';
import { NAMED, type Known } from './unlogged-contents.ts';
import { majorOf } from './upgrade/carried.ts';

const BLOCK = 8192;
const CHUNK = 128 * BLOCK;
const [LOWER, SPECIAL, ITEMS] = [12, 16, 24];
const ITEM_NORMAL = 1;
const [XMAX, INFOMASK, DATA_OFFSET] = [4, 20, 22];
const [XMAX_LOCK_ONLY, XMIN_COMMITTED, XMIN_INVALID, XMAX_COMMITTED] = [0x80, 0x100, 0x200, 0x400];
const SEQUENCE = { at: BLOCK - 8, magic: 0x1717, isCalled: 16 };
/** The offset of the database in a slot's file. A physical slot has none. */
const SLOT_DATABASE = 80;

/**
 * The search has read every table that it found empty, which has marked its rows as dead, except those
 * that a multixact has deleted. But it would have seen any live row from before its horizon.
 */
function isDead(page: Buffer, at: number, horizon: number | undefined): boolean {
  const infomask = page.readUInt16LE(at + INFOMASK);
  return (
    (infomask & (XMIN_COMMITTED | XMIN_INVALID)) === XMIN_INVALID ||
    (infomask & (XMAX_COMMITTED | XMAX_LOCK_ONLY)) === XMAX_COMMITTED ||
    (horizon !== undefined && ((page.readUInt32LE(at) - horizon) | 0) < 0)
  );
}

function* tuplesOf(page: Buffer): Generator<number> {
  for (let at = ITEMS; at < page.readUInt16LE(LOWER); at += 4) {
    const item = page.readUInt32LE(at);
    if (((item >>> 15) & 3) === ITEM_NORMAL) yield item & 0x7fff;
  }
}

/** The last value of a sequence, and whether it has been drawn. */
function stateOf(page: Buffer): string {
  const [at = 0] = tuplesOf(page);
  const data = at + page[at + DATA_OFFSET]!;
  return `${page.readBigInt64LE(data)} ${page[data + SEQUENCE.isCalled]}`;
}

const isSequence = (page: Buffer): boolean =>
  page.readUInt16LE(SPECIAL) === SEQUENCE.at && page.readUInt32LE(SEQUENCE.at) === SEQUENCE.magic;

/**
 * The pages of a table or sequence; an index has none. Each is valid until the next one is taken.
 * @param chunk a buffer of whole pages
 */
async function* pagesOf(file: string, chunk: Buffer, signal: AbortSignal): AsyncGenerator<Buffer> {
  for (let segment = 0; ; segment++) {
    const path = segment === 0 ? file : `${file}.${segment}`;
    if (!statSync(path, { throwIfNoEntry: false })?.size) return;
    await using handle = await open(path);
    for (let length = chunk.length; length === chunk.length;) {
      signal.throwIfAborted();
      length = (await handle.read(chunk, 0, chunk.length, null)).bytesRead;
      for (let at = 0; at + BLOCK <= length; at += BLOCK) {
        const page = chunk.subarray(at, at + BLOCK);
        const special = page.readUInt16LE(SPECIAL);
        if (special !== 0 && special !== BLOCK && !isSequence(page)) return;
        yield page;
      }
    }
  }
}

async function hasContents(
  file: string,
  horizon: number | undefined,
  chunk: Buffer,
  signal: AbortSignal,
): Promise<boolean> {
  for await (const page of pagesOf(file, chunk, signal)) {
    if (isSequence(page)) return stateOf(page) !== stateOf(await readFile(`${file}_init`));
    if (tuplesOf(page).some((tuple) => !isDead(page, tuple, horizon))) return true;
  }
  return false;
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

/** One of these transactions that has inserted, updated or deleted a row of an unlogged table. */
export async function unloggedWriter(
  dataDir: string,
  xids: Pick<ReadonlySet<number>, 'has' | 'size'>,
  signal: AbortSignal,
): Promise<number | null> {
  const chunk = Buffer.allocUnsafe(CHUNK);
  for (const file of xids.size === 0 ? [] : await unloggedFiles(dataDir))
    for await (const page of pagesOf(join(dataDir, file), chunk, signal))
      for (const tuple of tuplesOf(page))
        for (const xid of [page.readUInt32LE(tuple), page.readUInt32LE(tuple + XMAX)])
          if (xids.has(xid)) return xid;
  return null;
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
  const chunk = Buffer.allocUnsafe(CHUNK);
  for (const file of known.files === null ? [] : await unloggedFiles(dataDir)) {
    const name = known.files?.[file];
    // A table that is rewritten gets a new file, and keeps its old rows.
    const horizon = name === undefined ? undefined : known.horizon;
    if (name === null || !(await hasContents(join(dataDir, file), horizon, chunk, signal)))
      continue;
    if (left.unlogged.length === NAMED)
      return { ...left, unlogged: [...left.unlogged, 'and more'] };
    left.unlogged.push(name ?? `with the file ${file}`);
  }
  return left;
}

export const leftInFilesTask = bulkTask(
  'left-in-files',
  ({ dataDir, known }: { dataDir: string; known: Known }, { signal }) =>
    leftInFiles(dataDir, known, signal),
);
