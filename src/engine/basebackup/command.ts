/**
 * Builds the BASE_BACKUP command and parses its response (see "Streaming Replication Protocol" in
 * the manual).
 */
import { parseLsn, formatLsn } from '../../system/lsn.ts';
import { malformed } from '../../wire/buffer.ts';
import type { ChecksumAlgorithm } from './checksum.ts';

/** MAX_RATE_LOWER and MAX_RATE_UPPER of src/include/backup/basebackup.h, in kB per second. */
const RATE = { least: 32, most: 1_048_576 };

export interface CommandOptions {
  checkpoint: 'fast' | 'spread';
  rate: number | null;
  label: string;
  checksums: ChecksumAlgorithm;
  /**
   * Requests only the changes since the backup whose manifest was uploaded (PostgreSQL 17 and
   * later).
   */
  incremental: boolean;
  /** The server's major version. */
  major: number;
  /** Keeps the server from verifying the checksums of data pages. */
  skipsPageChecksums?: boolean;
}

/**
 * TARGET 'client' requests a single COPY stream with typed messages. WAIT is off, so that the
 * server does not wait for the WAL to be archived: it is streamed over another connection.
 */
export function baseBackupCommand(options: CommandOptions): string {
  const list = [
    `LABEL '${options.label.replaceAll("'", "''")}'`,
    "TARGET 'client'",
    'PROGRESS',
    `CHECKPOINT '${options.checkpoint}'`,
    'WAIT false',
    "MANIFEST 'yes'",
    `MANIFEST_CHECKSUMS '${options.checksums}'`,
  ];
  // Without this option, the archive also has links to the tablespaces, and the backup fails if a
  // path is too long for tar. But with it, PostgreSQL 15 leaves out tablespaces that are inside the
  // data directory.
  if (options.major > 15) list.push('TABLESPACE_MAP');
  if (options.skipsPageChecksums) list.push('VERIFY_CHECKSUMS false');
  if (options.incremental) list.push('INCREMENTAL');
  if (options.rate !== null) {
    const kilobytes = Math.max(RATE.least, Math.round(options.rate / 1024));
    if (kilobytes <= RATE.most) list.push(`MAX_RATE ${kilobytes}`);
  }
  return `BASE_BACKUP ( ${list.join(', ')} )`;
}

export interface Begin {
  lsn: string;
  timeline: number;
  /** The number of bytes that the server expects to send, without WAL. */
  total: number;
}

/**
 * Parses the rows before the stream: the first has the start position, and the others describe one
 * tablespace each, of which the last is the data directory itself.
 */
export function parseBegin(rows: readonly (string | null)[][]): Begin {
  const [first, ...spaces] = rows;
  return {
    ...parsePosition(first),
    total: spaces.reduce((sum, row) => sum + Number(row[2] ?? 0) * 1024, 0),
  };
}

/** Parses a row with the position and timeline of a backup's start or end. */
export function parsePosition(row: readonly (string | null)[] | undefined): {
  lsn: string;
  timeline: number;
} {
  const timeline = Number(row?.[1]);
  if (!row?.[0] || !Number.isInteger(timeline) || timeline < 1)
    throw malformed('a base backup without its position');
  return { lsn: formatLsn(parseLsn(row[0])), timeline };
}
