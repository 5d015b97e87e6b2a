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
import type { FileHandle } from 'node:fs/promises';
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

/**
 * Reads the header of an open file. Throws PgorbitError `backup-damaged` with `where` in its
 * message.
 */
export async function readHeader(handle: FileHandle, where: string): Promise<Header> {
  const { size } = await handle.stat();
  const fixed = await readExactly(handle, 0, FIXED_BYTES, where);
  if (fixed.readUInt32LE(0) !== MAGIC) throw invalid(where, 'its header is invalid');
  const count = fixed.readUInt32LE(4);
  const truncation = fixed.readUInt32LE(8);
  if (count > SEGMENT_BLOCKS || truncation > SEGMENT_BLOCKS)
    throw invalid(
      where,
      `it lists ${Math.max(count, truncation)} blocks, and a file has at most ${SEGMENT_BLOCKS}`,
    );
  const dataAt = headerBytes(count);
  if (size !== dataAt + count * BLOCK_BYTES)
    throw invalid(
      where,
      `it has ${size} bytes, and with ${count} blocks it would have ${dataAt + count * BLOCK_BYTES}`,
    );
  const numbers = await readExactly(handle, FIXED_BYTES, 4 * count, where);
  const blocks = Uint32Array.from({ length: count }, (_, index) => numbers.readUInt32LE(4 * index));
  if (blocks.some((block) => block >= SEGMENT_BLOCKS) || new Set(blocks).size !== count)
    throw invalid(where, 'its block numbers are invalid');
  return { blocks, truncation, dataAt };
}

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
