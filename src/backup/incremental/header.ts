/**
 * Incremental files. A file of an incremental backup that contains only some blocks of a relation's
 * file is named `INCREMENTAL.` and the name of that file (PostgreSQL 17 and later;
 * backend/backup/basebackup.c sends these files, basebackup_incremental.c decides what they
 * contain). Format:
 *
 *   magic number, number of blocks, truncation length    4 bytes each
 *   the number of each block within the relation's file  4 bytes each
 *   zeroes up to a multiple of the block size            only if the file contains blocks
 *   the blocks, in the order of their numbers above
 *
 * Numbers are little-endian, as on all platforms on which pgorbit runs.
 */
import type { FileHandle } from '../../system/paths/fs.ts';
import type { StartCheck } from '../../engine/basebackup/verify.ts';
import { damaged } from '../info.ts';

const PREFIX = 'INCREMENTAL.';
const MAGIC = 0xd3ae1f0d;
/** BLCKSZ of a default build of PostgreSQL. */
export const BLOCK_BYTES = 8192;
/** RELSEG_SIZE of a default build: a file of a relation has at most 1 GB. */
export const SEGMENT_BLOCKS = 131_072;
const FIXED_BYTES = 12;

export interface Header {
  /** Numbers of the contained blocks, in the order in which they are stored. */
  blocks: Uint32Array;
  /**
   * Blocks that the file does not contain are unchanged since the previous backup if their number
   * is lower than this, and zeroes otherwise.
   */
  truncation: number;
  /** Offset of the first block, in bytes. */
  dataAt: number;
}

/**
 * The name of the whole file if `path` is an incremental file, otherwise null. Incremental files
 * exist only in the folders of relations; elsewhere the prefix has no meaning.
 */
export function standsFor(path: string): string | null {
  const slash = path.lastIndexOf('/') + 1;
  return path.startsWith(PREFIX, slash) && /^(base\/|global\/|pg_tblspc\/)/.test(path)
    ? path.slice(0, slash) + path.slice(slash + PREFIX.length)
    : null;
}

/** The name of the incremental file for the whole file `path`. */
export function incrementalOf(path: string): string {
  const slash = path.lastIndexOf('/') + 1;
  return path.slice(0, slash) + PREFIX + path.slice(slash);
}

/** Size of the header for `count` blocks, including the padding. */
export function headerBytes(count: number): number {
  const bytes = FIXED_BYTES + 4 * count;
  return count === 0 ? bytes : Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES;
}

/** The incremental file of a file of `size` bytes that has not changed. */
export function unchangedFile(size: number): Buffer {
  const file = Buffer.alloc(FIXED_BYTES);
  file.writeUInt32LE(MAGIC, 0);
  file.writeUInt32LE(Math.floor(size / BLOCK_BYTES), 8);
  return file;
}

/** No header needs more than this many bytes from the start of its file. */
export const MOST_HEADER_BYTES = FIXED_BYTES + 4 * SEGMENT_BLOCKS;

/**
 * Parses and checks the header of a file of `size` bytes. `start` has its first `HEADERS.bytes()`,
 * or all of a shorter file. Throws PgorbitError `backup-damaged` with `where` in its message. Pure.
 */
export function checkHeader(start: Buffer, size: number, where: string): Header {
  const count = countOf(start, size, where);
  const blocks = Uint32Array.from({ length: count }, (_, index) =>
    start.readUInt32LE(FIXED_BYTES + 4 * index),
  );
  if (blocks.some((block) => block >= SEGMENT_BLOCKS) || new Set(blocks).size !== count)
    throw invalid(where, 'its block numbers are invalid');
  // After a truncation in a later segment, PostgreSQL 17.0 to 17.7 counts the blocks up to there.
  // Later releases limit the length to one segment, too (GetFileBackupMethod()).
  const truncation = Math.min(start.readUInt32LE(8), SEGMENT_BLOCKS);
  return { blocks, truncation, dataAt: headerBytes(count) };
}

/** Like checkHeader, for an open file. */
export async function readHeader(handle: FileHandle, where: string): Promise<Header> {
  const { size } = await handle.stat();
  const fixed = await readExactly(handle, 0, FIXED_BYTES, where);
  const length = FIXED_BYTES + 4 * countOf(fixed, size, where);
  const start = length === FIXED_BYTES ? fixed : await readExactly(handle, 0, length, where);
  return checkHeader(start, size, where);
}

/** The number of blocks in the file, which must agree with its size. */
function countOf(start: Buffer, size: number, where: string): number {
  if (size < FIXED_BYTES) throw invalid(where, `it ends after ${size} bytes`);
  if (start.readUInt32LE(0) !== MAGIC) throw invalid(where, 'its header is invalid');
  const count = start.readUInt32LE(4);
  if (count > SEGMENT_BLOCKS)
    throw invalid(where, `it lists ${count} blocks, and a file has at most ${SEGMENT_BLOCKS}`);
  const expected = headerBytes(count) + count * BLOCK_BYTES;
  if (size !== expected)
    throw invalid(
      where,
      `it has ${size} bytes, and with ${count} blocks it would have ${expected}`,
    );
  return count;
}

/** Makes the verification of a backup check the headers of its incremental files. */
export const HEADERS: StartCheck = {
  bytes: (path) => (standsFor(path) === null ? 0 : MOST_HEADER_BYTES),
  check: checkHeader,
};

/** Reads `length` bytes. Throws PgorbitError `backup-damaged` if the file is too short. */
export async function readExactly(
  handle: FileHandle,
  at: number,
  length: number,
  where: string,
  into = Buffer.allocUnsafe(length),
): Promise<Buffer> {
  for (let done = 0; done < length;) {
    const { bytesRead } = await handle.read(into, done, length - done, at + done);
    if (bytesRead === 0) throw invalid(where, `it ends after ${at + done} bytes`);
    done += bytesRead;
  }
  return into.subarray(0, length);
}

const invalid = (where: string, what: string): Error =>
  damaged(`${where} is not a valid incremental file: ${what}`);
