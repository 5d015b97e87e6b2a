/** Converts the files that earlier releases have left. */
import type { FileHandle } from './paths/fs.ts';

/**
 * Needed for the reserves of 0.4.0 on btrfs, which are one allocated extent and read as zeros: writes
 * such a reserve again, piece by piece.
 */
export async function divideReserve(
  handle: FileHandle,
  append: (handle: FileHandle, bytes: number) => Promise<void>,
): Promise<void> {
  const { bytesRead, buffer } = await handle.read(Buffer.alloc(64), 0, 64, 0);
  if (bytesRead === 0 || buffer.some((byte) => byte !== 0)) return;
  const { size } = await handle.stat();
  await handle.truncate(0);
  await append(handle, size);
}
