/**
 * Reads postmaster.pid, in which a running server describes itself (see
 * src/include/utils/pidfile.h).
 */
import { join } from 'node:path';
import { task } from '../system/account.ts';
import { readText } from '../system/durable.ts';

const STATUSES = ['starting', 'stopping', 'ready', 'standby'] as const;

export interface PidFile {
  pid: number;
  port: number;
  /** The first address on which the server listens, or "". */
  listen: string;
  /** Null until the server has created its shared memory and bound its ports. */
  status: (typeof STATUSES)[number] | null;
}

/**
 * Parses postmaster.pid. Returns null if the file is incomplete or does not belong to a postmaster.
 */
export function parsePidFile(text: string): PidFile | null {
  const lines = text.split('\n');
  const pid = Number(lines[0]);
  // A standalone backend writes its process ID as a negative number.
  if (!Number.isInteger(pid) || pid <= 0) return null;
  const status = (lines[7] ?? '').trim();
  return {
    pid,
    port: Number(lines[3] ?? 0),
    listen: lines[5] ?? '',
    status: STATUSES.find((known) => known === status) ?? null,
  };
}

/** Reads postmaster.pid of a data directory, or returns null if it cannot be read. */
export async function readPidFile(dataDir: string): Promise<PidFile | null> {
  const text = await readText(join(dataDir, 'postmaster.pid')).catch(() => null);
  return text === null ? null : parsePidFile(text);
}

export const pidFileTask = task('pid-file', ({ dataDir }: { dataDir: string }) =>
  readPidFile(dataDir),
);
