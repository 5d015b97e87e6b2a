/**
 * Positions in the write-ahead log (WAL), and the names of its segment files. An Lsn counts bytes
 * from the start of the database system's WAL. A segment file is named after its timeline and
 * number (see access/xlog_internal.h).
 */
import { PgorbitError } from './errors.ts';

/** A byte position in the WAL, from 0 to 2^64 - 1. 0 means no position (InvalidXLogRecPtr). */
export type Lsn = bigint;

const LSN_TEXT = /^([0-9A-Fa-f]{1,8})\/([0-9A-Fa-f]{1,8})$/;

/** Parses `X/Y` like pg_lsn. Throws PgorbitError `wal-invalid`. */
export function parseLsn(text: string): Lsn {
  const match = LSN_TEXT.exec(text);
  if (!match) {
    throw new PgorbitError('wal-invalid', `"${text}" is not a WAL position`, {
      hint: 'write it as PostgreSQL does, for example 0/16B3748',
    });
  }
  return (BigInt(`0x${match[1]!}`) << 32n) | BigInt(`0x${match[2]!}`);
}

/** Formats a position like PostgreSQL up to 18, such as `0/16B3748`. Version 19 prints `0/016B3748`. */
export function formatLsn(lsn: Lsn): string {
  return `${(lsn >> 32n).toString(16).toUpperCase()}/${(lsn & 0xffff_ffffn).toString(16).toUpperCase()}`;
}

/** The difference a - b in bytes, like pg_wal_lsn_diff(). It is exact up to 2^53. */
export function lsnDiff(a: Lsn, b: Lsn): number {
  return Number(a - b);
}

/** A comparison function for sort(). */
export function compareLsn(a: Lsn, b: Lsn): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

export function minLsn(a: Lsn, b: Lsn): Lsn {
  return a < b ? a : b;
}

/**
 * Rounds `lsn` up to the next position where a record may start (MAXALIGN, which is 8 bytes on
 * every supported platform).
 */
export function align8(lsn: Lsn): Lsn {
  return (lsn + 7n) & ~7n;
}

/** Whether initdb accepts this segment size: a power of two from 1 MB to 1 GB. */
export function isSegmentSize(size: number): boolean {
  return Number.isInteger(size) && size >= 1 << 20 && size <= 1 << 30 && (size & (size - 1)) === 0;
}

/** The number of the segment that contains `lsn` (XLByteToSeg). */
export function segmentNumber(lsn: Lsn, segmentSize: number): bigint {
  return lsn / BigInt(segmentSize);
}

/** The first position of the segment that contains `lsn`. */
export function segmentStart(lsn: Lsn, segmentSize: number): Lsn {
  return lsn - (lsn % BigInt(segmentSize));
}

/** The first position after the segment that contains `lsn`. */
export function segmentEnd(lsn: Lsn, segmentSize: number): Lsn {
  return segmentStart(lsn, segmentSize) + BigInt(segmentSize);
}

export function segmentOffset(lsn: Lsn, segmentSize: number): number {
  return Number(lsn % BigInt(segmentSize));
}

/**
 * The name of the segment file that contains `lsn` on timeline `tli`, which consists of 24
 * hexadecimal digits (XLogFileName).
 */
export function segmentName(tli: number, lsn: Lsn, segmentSize: number): string {
  const number = segmentNumber(lsn, segmentSize);
  const perId = 0x1_0000_0000n / BigInt(segmentSize);
  return hex8(BigInt(tli)) + hex8(number / perId) + hex8(number % perId);
}

export interface SegmentId {
  timeline: number;
  /** The first position of the segment. */
  start: Lsn;
}

const SEGMENT_TEXT = /^([0-9A-F]{8})([0-9A-F]{8})([0-9A-F]{8})$/;

/** Parses the name of a segment file. Returns null if it is not valid for this segment size. */
export function parseSegmentName(name: string, segmentSize: number): SegmentId | null {
  const match = SEGMENT_TEXT.exec(name);
  if (!match) return null;
  const timeline = Number.parseInt(match[1]!, 16);
  const perId = 0x1_0000_0000n / BigInt(segmentSize);
  const low = BigInt(`0x${match[3]!}`);
  if (timeline === 0 || low >= perId) return null;
  return { timeline, start: (BigInt(`0x${match[2]!}`) * perId + low) * BigInt(segmentSize) };
}

function hex8(value: bigint): string {
  return value.toString(16).toUpperCase().padStart(8, '0');
}
