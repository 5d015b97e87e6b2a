/**
 * Calls libzstd directly, because node:zlib can't write into the caller's buffer. All calls block.
 */
import type { LibraryHandle } from 'koffi';
import { PgorbitError } from '../../system/errors.ts';
import { loadKoffi } from '../../system/koffi.ts';

/** From zstd.h. */
const MAGIC = 0xfd2fb528;
const PARAMETER = { level: 100, windowLog: 101, checksum: 201 };
/** The largest WAL segment. Nothing larger is compressed in one piece. */
const MOST_BYTES = 2 ** 30;

/** A size_t. One that reports an error is too large for a number, and arrives as a bigint. */
type Size = number | bigint;

interface Library {
  set: (parameter: number, value: number) => Size;
  compress: (to: Uint8Array, from: Uint8Array) => Size;
  decompress: (to: Uint8Array, from: Uint8Array) => Size;
  frameBytes: (from: Uint8Array) => Size;
  contentBytes: (from: Uint8Array) => Size;
  explain: (error: Size) => string;
}

let loaded: Library | undefined;

/** Throws PgorbitError `program-missing` if libzstd can't be used. */
export function requireZstd(): Library {
  try {
    return (loaded ??= load());
  } catch (cause) {
    throw new PgorbitError(
      'program-missing',
      `libzstd is needed for compressed backups, and can't be loaded: ${(cause as Error).message}`,
      { hint: 'install the package libzstd1 (Debian), libzstd (Red Hat) or zstd-libs', cause },
    );
  }
}

/**
 * The libzstd in this process, which is Node's. A second copy must not be loaded beside it: the
 * dynamic linker would bind its inner calls to the first, whose structures differ.
 */
function findLibrary(): LibraryHandle {
  const own = loadKoffi().load(null);
  try {
    own.func('int ZSTD_versionNumber()');
    return own;
  } catch {
    // This build of Node keeps its copy to itself.
    return loadKoffi().load('libzstd.so.1');
  }
}

function load(): Library {
  const library = findLibrary();
  const compressor: unknown = library.func('void *ZSTD_createCCtx()')();
  const decompressor: unknown = library.func('void *ZSTD_createDCtx()')();
  const set = library.func('size_t ZSTD_CCtx_setParameter(void *, int, int)');
  const convert = (name: string, context: unknown): Library['compress'] => {
    const call = library.func(`size_t ${name}(void *, void *, size_t, const void *, size_t)`);
    return (to, from) => call(context, to, to.length, from, from.length) as Size;
  };
  const measure = (name: string): Library['frameBytes'] => {
    const call = library.func(`uint64_t ${name}(const void *, size_t)`);
    return (from) => call(from, from.length) as Size;
  };
  return {
    set: (parameter, value) => set(compressor, parameter, value) as Size,
    compress: convert('ZSTD_compress2', compressor),
    decompress: convert('ZSTD_decompressDCtx', decompressor),
    frameBytes: measure('ZSTD_findFrameCompressedSize'),
    contentBytes: measure('ZSTD_getFrameContentSize'),
    explain: library.func('const char *ZSTD_getErrorName(size_t)'),
  };
}

/** The bytes are not what zstd wrote. */
export class NotZstd extends Error {}

function checked(size: Size): number {
  if (typeof size === 'bigint') throw new NotZstd(requireZstd().explain(size).toLowerCase());
  return size;
}

/** The most that `length` bytes can need after compression (ZSTD_COMPRESSBOUND, rounded up). */
export const roomFor = (length: number): number => length + (length >>> 8) + 64;

/**
 * Returns one frame, which is a part of `room`.
 * @param frame with a `windowLog` of 0, the level decides how far back matches may lie
 */
export function compress(
  bytes: Uint8Array,
  level: number,
  room: Buffer = Buffer.allocUnsafeSlow(roomFor(bytes.length)),
  frame = { hasChecksum: true, windowLog: 0 },
): Buffer {
  const zstd = requireZstd();
  checked(zstd.set(PARAMETER.level, level));
  checked(zstd.set(PARAMETER.windowLog, frame.windowLog));
  checked(zstd.set(PARAMETER.checksum, Number(frame.hasChecksum)));
  return room.subarray(0, checked(zstd.compress(room, bytes)));
}

export const isCompressed = (bytes: Buffer): boolean =>
  bytes.length >= 4 && bytes.readUInt32LE(0) === MAGIC;

/** Returns the content of one or more frames, which is a part of `room`. Throws NotZstd. */
export function decompress(
  bytes: Uint8Array,
  room: Buffer = Buffer.allocUnsafeSlow(contentBytes(bytes)),
): Buffer {
  return room.subarray(0, checked(requireZstd().decompress(room, bytes)));
}

function contentBytes(bytes: Uint8Array): number {
  const zstd = requireZstd();
  let sum = 0;
  for (let rest = bytes; rest.length > 0; rest = rest.subarray(checked(zstd.frameBytes(rest)))) {
    sum += Number(zstd.contentBytes(rest));
    if (sum > MOST_BYTES) throw new NotZstd('a frame has no valid size');
  }
  return sum;
}
