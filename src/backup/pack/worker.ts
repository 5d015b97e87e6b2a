/** A thread that packs or unpacks the pieces of one bundled backup (pool.ts). */
import { promisify } from 'node:util';
import { parentPort, workerData } from 'node:worker_threads';
import { closeSync, constants, fdatasync, openSync, writeSync } from '../../system/paths/fs.ts';
import { toReport } from '../../system/errors.ts';
import { inside } from '../../system/files.ts';
import { explainStore } from '../folder-store.ts';
import { checkHeader, standsFor } from '../incremental/header.ts';
import { damaged } from '../info.ts';
import { PieceCodec } from './codec.ts';
import { filesIn, staysInside } from './entries.ts';
import { contentOf, type Part } from './pieces.ts';
import type { Answer, Job, PackJob, Packed, PoolSettings, UnpackJob } from './pool.ts';
import { isLeftOut } from '../database-files.ts';

const settings = workerData as PoolSettings;
const codec = new PieceCodec(settings);
const stored = new Set(settings.stored);

function pack({ memory, length }: PackJob): Packed {
  const piece = new Uint8Array(memory, 0, length);
  const name = codec.nameOf(piece);
  return { name, value: stored.has(name) ? null : codec.pack(name, piece) };
}

/** Returns when the files are written, and resolves when those of a part are flushed too. */
function unpack({ piece, value, path, to, omitted }: UnpackJob): Promise<void> | undefined {
  const bytes = codec.unpack(
    piece,
    Buffer.from(value.buffer, value.byteOffset, value.length),
    path,
  );
  const take = (part: Part, content: Buffer): number | null => {
    // Anyone with write access to a plain repository can choose names, and this may be root.
    if (!staysInside(part.path))
      throw damaged(`${path} contains a name that leads out of the data directory`);
    if (isLeftOut({ omitted, kept: settings.kept }, part.path)) return null;
    if (part.offset === 0 && standsFor(part.path) !== null)
      checkHeader(content, part.size, `${part.path} in ${path}`);
    return to === null ? null : write(inside(to, part.path), content, part.offset);
  };
  if (piece.part !== null) {
    const fd = take(piece.part, contentOf(bytes, piece.part));
    // The kernel would begin to write so late that gigabytes would remain for the final sync.
    return fd === null ? undefined : promisify(fdatasync)(fd).finally(() => closeSync(fd));
  }
  try {
    for (const { path: name, content } of filesIn(bytes)) {
      const fd = take({ path: name, size: content.length, offset: 0 }, content);
      if (fd !== null) closeSync(fd);
    }
  } catch (error) {
    throw error instanceof RangeError ? damaged(`${path} is damaged: ${error.message}`) : error;
  }
  return undefined;
}

/** Returns the open file. Other threads may write other parts of it meanwhile. */
function write(file: Buffer, content: Buffer, offset: number): number {
  const fd = openSync(file, constants.O_WRONLY | constants.O_CREAT, 0o600);
  try {
    for (let at = 0; at < content.length;)
      at += writeSync(fd, content, at, content.length - at, offset + at);
    return fd;
  } catch (error) {
    closeSync(fd);
    throw error;
  }
}

async function answer(id: number, job: Job): Promise<void> {
  const send = (message: Answer, memory: ArrayBuffer[] = []): void =>
    parentPort!.postMessage(message, memory);
  try {
    if (job.kind === 'unpack') {
      await unpack(job);
      return send({ id, packed: null });
    }
    const packed = pack(job);
    send({ id, packed }, packed.value === null ? [] : [packed.value.buffer]);
  } catch (error) {
    const where = job.kind === 'unpack' ? (job.to ?? job.path) : 'a piece of the backup';
    send({ id, error: toReport(explainStore(error, where)) });
  }
}

parentPort!.on('message', ({ id, job }: { id: number; job: Job }) => void answer(id, job));
