/** Reads a log that grows and may be truncated or replaced, without keeping it open. */
import { createHash } from 'node:crypto';
import { existsSync, open, type FileHandle } from './paths/fs.ts';
import { ifMissing } from './errors.ts';

export interface LogChunk {
  /** Complete lines. A line that is longer than the limit is returned in pieces. */
  text: string;
  /** The offset in bytes for the next call. */
  offset: number;
}

/** The most that one call returns, in bytes. */
const CHUNK = 256 * 1024;
const NEWLINE = 0x0a;
const MARKED_BYTES = 1024;

/**
 * Reads the log from `offset`, or its last `lines` lines if `offset` is -1. Only complete lines are
 * returned, so that a line that is still being written is returned by a later call. If the offset
 * is beyond the end, the file was truncated or replaced, and is read from the start. A missing file
 * counts as empty.
 */
export async function readLog(file: string, offset: number, lines: number): Promise<LogChunk> {
  const handle = await open(file, 'r').catch(ifMissing(null));
  if (handle === null) return { text: '', offset: 0 };
  try {
    const { size } = await handle.stat();
    if (offset < 0) return await lastLines(handle, size, lines);
    return await linesFrom(handle, offset > size ? 0 : offset, size);
  } finally {
    await handle.close();
  }
}

/** A place in a log that is found again after a rotation (rotate.ts). */
export interface LogPlace {
  offset: number;
  /** A digest of the bytes before `offset`. */
  mark?: string | undefined;
}

/** Like readLog(), but first returns the lines that have been rotated away since `from`. */
export async function followLog(
  file: string,
  from: LogPlace,
  lines: number,
): Promise<LogChunk & LogPlace> {
  const aged = (age: number): string => (age === 0 ? file : `${file}.${age}`);
  const isIn = async (age: number): Promise<boolean> =>
    (await markAt(aged(age), from.offset)) === from.mark;
  if (from.mark === undefined) return readMarked(file, from.offset, lines);
  for (let age = 0; age === 0 || existsSync(aged(age)); age++) {
    if (!(await isIn(age))) continue;
    let chunk = await readMarked(aged(age), from.offset, 0);
    if (chunk.text === '' && age > 0) chunk = await readMarked(aged(age - 1), 0, 0);
    // If the log was rotated meanwhile, the next call tries again.
    return chunk.text !== '' && (await isIn(age)) ? chunk : { ...from, text: '' };
  }
  return readMarked(file, 0, 0);
}

async function readMarked(
  file: string,
  offset: number,
  lines: number,
): Promise<LogChunk & LogPlace> {
  const chunk = await readLog(file, offset, lines);
  return { ...chunk, mark: await markAt(file, chunk.offset) };
}

async function markAt(file: string, offset: number): Promise<string> {
  const handle = await open(file, 'r').catch(ifMissing(null));
  try {
    const length = offset > 0 ? Math.min(offset, MARKED_BYTES) : 0;
    const bytes = handle === null ? '' : await readAt(handle, offset - length, length);
    return createHash('sha256').update(bytes).digest('hex').slice(0, 16);
  } finally {
    await handle?.close();
  }
}

async function linesFrom(handle: FileHandle, start: number, size: number): Promise<LogChunk> {
  const bytes = await readAt(handle, start, Math.min(size - start, CHUNK));
  const end = bytes.lastIndexOf(NEWLINE) + 1;
  // If there is no line break in the whole chunk, it is returned as it is. Otherwise reading would
  // never make progress.
  const whole = end === 0 && bytes.length === CHUNK ? bytes : bytes.subarray(0, end);
  return { text: whole.toString('utf8'), offset: start + whole.length };
}

async function lastLines(handle: FileHandle, size: number, lines: number): Promise<LogChunk> {
  const start = Math.max(0, size - CHUNK);
  const bytes = await readAt(handle, start, size - start);
  const end = bytes.lastIndexOf(NEWLINE) + 1;
  let from = end;
  for (let left = lines; left > 0 && from > 0; left--)
    from = from < 2 ? 0 : bytes.lastIndexOf(NEWLINE, from - 2) + 1;
  return { text: bytes.subarray(from, end).toString('utf8'), offset: start + end };
}

async function readAt(handle: FileHandle, start: number, length: number): Promise<Buffer> {
  const buffer = Buffer.alloc(length);
  let filled = 0;
  while (filled < length) {
    const { bytesRead } = await handle.read(buffer, filled, length - filled, start + filled);
    if (bytesRead === 0) break;
    filled += bytesRead;
  }
  return buffer.subarray(0, filled);
}
