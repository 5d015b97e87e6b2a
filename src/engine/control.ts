/**
 * Reads global/pg_control (see src/include/catalog/pg_control.h of PostgreSQL 15 to 19) without
 * pg_controldata, which the embedded PostgreSQL lacks. The layout is that of x86-64 and arm64, the
 * only platforms that pgorbit supports: little-endian with 8-byte alignment.
 */
import { join } from 'node:path';
import { open, readFile } from '../system/paths/fs.ts';
import { PgorbitError, errnoOf } from '../system/errors.ts';
import { task } from '../system/account.ts';
import { sleep } from '../system/lifecycle.ts';
import { crc32c } from '../wal/crc32c.ts';
import { formatLsn, type Lsn } from '../system/lsn.ts';
import { BAD_DATA } from '../model/repair.ts';
import { SUPPORTED } from '../model/versions.ts';

/** The values of DBState, in the order of the header file and in the words of pg_controldata. */
export const CONTROL_STATES = [
  'starting up',
  'shut down',
  'shut down in recovery',
  'shutting down',
  'in crash recovery',
  'in archive recovery',
  'in production',
] as const;
export type ControlState = (typeof CONTROL_STATES)[number];

export interface ControlData {
  /** In decimal. */
  systemIdentifier: string;
  pgControlVersion: number;
  catalogVersion: number;
  state: ControlState;
  /** The start of the latest checkpoint record as `X/Y`, like all LSNs below. */
  checkpoint: string;
  /** Where replay from this checkpoint starts. */
  redo: string;
  timeline: number;
  /** The next transaction ID at that checkpoint, with its epoch, in decimal. */
  nextXid: string;
  /** `0/0` if there is none. */
  minRecoveryPoint: string;
  minRecoveryTimeline: number;
  walLevel: 'minimal' | 'replica' | 'logical';
  walLogHints: boolean;
  /** The values of the primary. A standby's own settings must not be lower. */
  limits: {
    maxConnections: number;
    maxWorkerProcesses: number;
    maxWalSenders: number;
    maxPreparedTransactions: number;
    maxLocksPerTransaction: number;
  };
  blockSize: number;
  /** In bytes. */
  walSegmentSize: number;
  /** 0 if data pages have no checksums. */
  dataChecksumVersion: number;
}

/** Offsets that differ between the formats of the file. */
interface Layout {
  /** The first field after the copy of the checkpoint record. That copy begins at offset 40. */
  afterCheckpoint: number;
  /** xlog_blcksz and the fields after it. */
  walBlockSize: number;
  /** data_checksum_version. */
  checksums: number;
  crc: number;
}

/**
 * The layouts by format version. PostgreSQL 17 placed the checkpoint's wal_level into former
 * padding, so that no offset changed. PostgreSQL 18 added default_char_signedness. PostgreSQL 19
 * made the checkpoint longer, added slru_pages_per_segment before xlog_blcksz, and stores what initdb
 * chose before the present state of the checksums.
 */
const LAYOUTS: Readonly<Record<number, Layout>> = {
  1300: { afterCheckpoint: 128, walBlockSize: 224, checksums: 252, crc: 288 },
  1700: { afterCheckpoint: 128, walBlockSize: 224, checksums: 252, crc: 288 },
  1800: { afterCheckpoint: 128, walBlockSize: 224, checksums: 252, crc: 292 },
  1905: { afterCheckpoint: 136, walBlockSize: 236, checksums: 268, crc: 308 },
};

/** The layout of a control file, or undefined if its format is not supported. */
const layoutOf = (bytes: Buffer): Layout | undefined =>
  bytes.length >= 16 ? LAYOUTS[bytes.readUInt32LE(8)] : undefined;

/** Parses pg_control. Throws `postgres-failed` for an unknown format or a wrong CRC. */
export function parseControlFile(bytes: Buffer, name: string): ControlData {
  const pgControlVersion = bytes.length >= 16 ? bytes.readUInt32LE(8) : 0;
  const layout = layoutOf(bytes);
  if (layout === undefined || bytes.length < layout.crc + 4) {
    throw new PgorbitError(
      'postgres-failed',
      `${name} is not a control file of PostgreSQL ${SUPPORTED} (format ${pgControlVersion}, ${bytes.length} bytes)`,
    );
  }
  if (crc32c(bytes.subarray(0, layout.crc)) !== bytes.readUInt32LE(layout.crc)) {
    throw new PgorbitError(
      'postgres-failed',
      `${name} is damaged: its checksum does not match its contents`,
      BAD_DATA,
    );
  }
  const u32 = (at: number): number => bytes.readUInt32LE(at);
  const i32 = (at: number): number => bytes.readInt32LE(at);
  const lsn = (at: number): string => formatLsn(bytes.readBigUInt64LE(at));
  // unloggedLSN is the first field after the checkpoint.
  const after = layout.afterCheckpoint;
  return {
    systemIdentifier: bytes.readBigUInt64LE(0).toString(),
    pgControlVersion,
    catalogVersion: u32(12),
    state: CONTROL_STATES[u32(16)] ?? 'starting up',
    checkpoint: lsn(32),
    redo: lsn(40),
    timeline: u32(48),
    nextXid: bytes.readBigUInt64LE(after - 64).toString(),
    minRecoveryPoint: lsn(after + 8),
    minRecoveryTimeline: u32(after + 16),
    walLevel: (['minimal', 'replica', 'logical'] as const)[u32(after + 44)] ?? 'minimal',
    walLogHints: bytes[after + 48] !== 0,
    limits: {
      maxConnections: i32(after + 52),
      maxWorkerProcesses: i32(after + 56),
      maxWalSenders: i32(after + 60),
      maxPreparedTransactions: i32(after + 64),
      maxLocksPerTransaction: i32(after + 68),
    },
    blockSize: u32(after + 88),
    walSegmentSize: u32(layout.walBlockSize + 4),
    dataChecksumVersion: u32(layout.checksums),
  };
}

/**
 * Changes a control file so that the server goes through archive recovery, and is consistent from
 * `end` on. The format must be one that parseControlFile() accepts.
 */
export function setInRecovery(bytes: Buffer, end: { timeline: number; lsn: Lsn }, now: Date): void {
  const { afterCheckpoint, crc } = layoutOf(bytes)!;
  bytes.writeUInt32LE(CONTROL_STATES.indexOf('in archive recovery'), 16);
  bytes.writeBigInt64LE(BigInt(Math.floor(now.getTime() / 1000)), 24);
  bytes.writeBigUInt64LE(end.lsn, afterCheckpoint + 8);
  bytes.writeUInt32LE(end.timeline, afterCheckpoint + 16);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, crc)), crc);
}

/**
 * A promotion leaves its position as the minimum recovery point until the next checkpoint. A standby
 * on the files of such a primary would take that for consistent, and answer queries from later pages.
 * Without it, the standby first replays all WAL that it has.
 */
export async function forgetPromotionPoint(dataDir: string): Promise<void> {
  const file = await open(controlFile(dataDir), 'r+');
  try {
    const bytes = await file.readFile();
    const { state, minRecoveryPoint } = parseControlFile(bytes, controlFile(dataDir));
    if (!['in production', 'shutting down'].includes(state) || minRecoveryPoint === '0/0') return;
    const { afterCheckpoint, crc } = layoutOf(bytes)!;
    bytes.writeBigUInt64LE(0n, afterCheckpoint + 8);
    bytes.writeUInt32LE(crc32c(bytes.subarray(0, crc)), crc);
    await file.write(bytes, 0, crc + 4, 0);
    await file.sync();
  } finally {
    await file.close();
  }
}

export const controlFile = (dataDir: string): string => join(dataDir, 'global', 'pg_control');

/**
 * Reads pg_control of a data directory whose server may be running. The server overwrites the file
 * in place, so that a read may return parts of two versions. If the checksum is wrong, the file is
 * therefore read again, as in get_controlfile(). Throws `postgres-failed`.
 */
export async function readControlFile(dataDir: string): Promise<ControlData> {
  const file = controlFile(dataDir);
  for (let left = 10; ; left--) {
    const bytes = await readFile(file).catch((error: unknown) => {
      if (errnoOf(error) !== 'ENOENT') throw error;
      throw new PgorbitError(
        'postgres-failed',
        `${dataDir} is not a PostgreSQL data directory: global/pg_control does not exist`,
      );
    });
    try {
      return parseControlFile(bytes, file);
    } catch (error) {
      if (left === 0) throw error;
      await sleep(10);
    }
  }
}

export const controlTask = task('control', ({ dataDir }: { dataDir: string }) =>
  readControlFile(dataDir),
);

/** ControlFileData.unloggedLSN, which a recovery resets. */
export const unloggedLsnOf = (bytes: Buffer): bigint =>
  bytes.readBigUInt64LE(layoutOf(bytes)!.afterCheckpoint);

export function setUnloggedLsn(bytes: Buffer, lsn: bigint): void {
  const { afterCheckpoint, crc } = layoutOf(bytes)!;
  bytes.writeBigUInt64LE(lsn, afterCheckpoint);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, crc)), crc);
}

export function setSystemIdentifier(bytes: Buffer, identifier: bigint): void {
  const { crc } = layoutOf(bytes)!;
  bytes.writeBigUInt64LE(identifier, 0);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, crc)), crc);
}
