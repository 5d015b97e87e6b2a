/**
 * Watches the free space of a volume. If a volume is full, the primary panics when it writes WAL,
 * and its crash recovery fails for the same reason. So a ballast file reserves space that can be
 * released, and there are levels at which pgorbit warns or refuses new clones.
 */
import { join } from 'node:path';
import { lstat, rm, statfs } from '../system/paths/fs.ts';
import { errnoOf, ifMissing, isFull, PgorbitError } from '../system/errors.ts';
import { complaint, run, type CommandResult } from './command.ts';
import { pathOf } from '../system/paths/held.ts';
import { withFile } from '../system/durable.ts';

export const BALLAST_FILE = '.pgorbit-ballast';
const MIB = 1024 * 1024;
const GIB = 1024 * MIB;

/** The fraction of the volume in use at which each level begins. The ballast counts as free. */
const WATERMARKS = { warn: 0.8, refuse: 0.9, critical: 0.97 } as const;

export type SpaceLevel = 'ok' | 'warn' | 'refuse' | 'critical';

export interface SpaceJudgement {
  level: SpaceLevel;
  /** A warning for `status`, or null if there is enough space. */
  sentence: string | null;
}

/**
 * All sizes are in bytes. `free` is what an ordinary user may still write, `ballast` is the size of
 * the ballast file, or 0.
 */
export interface SpaceFacts {
  total: number;
  free: number;
  ballast: number;
}

/** Judges how full a volume is. The ballast counts as free, because it can be released. */
export function judgeSpace({ total, free, ballast }: SpaceFacts): SpaceJudgement {
  if (total <= 0) return { level: 'ok', sentence: null };
  const used = 1 - Math.min(total, free + ballast) / total;
  const percent = `${Math.floor(used * 100)} % full`;
  if (used >= WATERMARKS.critical) {
    return {
      level: 'critical',
      sentence: `the volume is ${percent}: PostgreSQL is about to stop; the ballast is released, grow the volume or remove members now`,
    };
  }
  if (used >= WATERMARKS.refuse) {
    return {
      level: 'refuse',
      sentence: `the volume is ${percent}: no new member is cloned until it is below ${WATERMARKS.refuse * 100} %; grow or reclaim it`,
    };
  }
  if (used >= WATERMARKS.warn)
    return { level: 'warn', sentence: `the volume is ${percent}: grow or reclaim it soon` };
  return { level: 'ok', sentence: null };
}

/**
 * The size of the ballast file for a volume of `total` bytes: 1 %, at least 16 MiB, at most 1 GiB.
 */
export function ballastSize(total: number): number {
  return Math.min(GIB, Math.max(16 * MIB, Math.floor(total / 100)));
}

export async function readSpace(path: string): Promise<SpaceFacts> {
  const fs = await statfs(path);
  const ballast = await ballastBytes(path);
  return { total: fs.blocks * fs.bsize, free: fs.bavail * fs.bsize, ballast };
}

/**
 * Creates the ballast file if there is none and the volume stays below the `refuse` level. Returns
 * its size in bytes, or 0 if there was no space.
 * @throws `volume-failed` if the file system cannot reserve space.
 */
export async function ensureBallast(path: string, bytes?: number): Promise<number> {
  const space = await readSpace(path);
  const wanted = bytes ?? ballastSize(space.total);
  if (space.ballast >= wanted) return space.ballast;
  const after = judgeSpace({
    total: space.total,
    free: space.free - (wanted - space.ballast),
    ballast: 0,
  });
  if (after.level === 'refuse' || after.level === 'critical') return space.ballast;
  const file = join(path, BALLAST_FILE);
  const made = await allocateNew(file, wanted).catch((error: unknown) => {
    // The agent of another host on this machine may be doing the same.
    if (errnoOf(error) === 'EEXIST' || isFull(error)) return null;
    throw error;
  });
  if (made === null) return ballastBytes(path);
  if (made.code === 0) return wanted;
  await rm(file, { force: true });
  if (/no space|quota/i.test(made.stderr)) return 0;
  throw new PgorbitError(
    'volume-failed',
    `could not reserve ballast in ${path}: ${complaint(made)}`,
  );
}

/** Whatever has the name is replaced, because it may be another file that was put there. */
async function allocateNew(file: string, bytes: number): Promise<CommandResult> {
  await rm(file, { force: true });
  return withFile(file, 'wx', (handle) => run('fallocate', ['-l', String(bytes), pathOf(handle)]));
}

/** Deletes the ballast file and returns its size in bytes, or 0 if there was none. */
export async function releaseBallast(path: string): Promise<number> {
  const bytes = await ballastBytes(path);
  await rm(join(path, BALLAST_FILE), { force: true });
  return bytes;
}

async function ballastBytes(path: string): Promise<number> {
  const found = await lstat(join(path, BALLAST_FILE)).catch(ifMissing(null));
  return found === null ? 0 : found.blocks * 512;
}
