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
    // The manifest contains the four bytes in the machine's byte order.
    const hex = (): string => Buffer.from(Uint32Array.of(sum.finish()).buffer).toString('hex');
    return { update: (piece) => void sum.update(piece), hex };
  }
  const hash = createHash(algorithm.toLowerCase());
  return { update: (piece) => void hash.update(piece), hex: () => hash.digest('hex') };
}
