/** Computes the checksums of backup manifests (see src/common/checksum_helper.c). */
import { createHash } from 'node:crypto';
import { Crc32cStream } from '../../wal/crc32c.ts';

export const CHECKSUM_ALGORITHMS = ['CRC32C', 'SHA224', 'SHA256', 'SHA384', 'SHA512'] as const;
export type ChecksumAlgorithm = (typeof CHECKSUM_ALGORITHMS)[number];

export interface Checksum {
  update(piece: Buffer): void;
  /** The checksum in lower-case hexadecimal, as in the manifest. */
  hex(): string;
}

export function makeChecksum(algorithm: ChecksumAlgorithm): Checksum {
  if (algorithm === 'CRC32C') {
    const sum = new Crc32cStream();
    return { update: (piece) => void sum.update(piece), hex: () => hexOfCrc(sum.finish()) };
  }
  const hash = createHash(algorithm.toLowerCase());
  return { update: (piece) => void hash.update(piece), hex: () => hash.digest('hex') };
}

/** A manifest has the bytes of a CRC32C in the machine's order, which is little-endian. */
const swapped = (n: number): number =>
  ((n << 24) | ((n & 0xff00) << 8) | ((n >>> 8) & 0xff00) | (n >>> 24)) >>> 0;

export const hexOfCrc = (crc: number): string => swapped(crc).toString(16).padStart(8, '0');
export const crcOfHex = (hex: string): number => swapped(Number.parseInt(hex, 16));
