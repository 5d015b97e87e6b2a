/** Writes and reads the tar entries (POSIX ustar) in the pieces of a bundled backup. Pure. */
import { PgorbitError } from '../../system/errors.ts';

export const BLOCK = 512;
const NAME = 100;
const PREFIX = { at: 345, length: 155 };
const SIZE_AT = 124;
const SUM_AT = 148;
const TYPE_AT = 156;
const FILE = 0x30;
const FOLDER = 0x35;

/** Owner and time are always 0, so that the same files give the same pieces. */
function templateOf(type: number, mode: string): { block: Buffer; sum: number } {
  const block = Buffer.alloc(BLOCK);
  block.write(`${mode}\u00000000000\u00000000000\u0000`, 100, 'latin1');
  block.write('00000000000\u0000        ', 136, 'latin1');
  block[TYPE_AT] = type;
  block.write('ustar\u000000', 257, 'latin1');
  return { block, sum: block.reduce((sum, byte) => sum + byte, 0) };
}
const TEMPLATES = { file: templateOf(FILE, '0000600'), folder: templateOf(FOLDER, '0000700') };

export const paddingOf = (size: number): number => (BLOCK - (size % BLOCK)) % BLOCK;

/** Writes the header of a file, or of a folder if `size` is null. Paths are in Latin-1. */
export function writeHeader(to: Buffer, at: number, path: string, size: number | null): void {
  const template = size === null ? TEMPLATES.folder : TEMPLATES.file;
  to.set(template.block, at);
  let { sum } = template;
  const put = (text: string, offset: number): void => {
    for (let i = 0; i < text.length; i++) sum += to[at + offset + i] = text.charCodeAt(i);
  };
  // A server sends names of up to 99 bytes, to which only the folder of a tablespace is added.
  const slash = path.length <= NAME ? -1 : path.indexOf('/', path.length - NAME - 1);
  if (path.length - slash - 1 > NAME || slash > PREFIX.length)
    throw new PgorbitError('operation-failed', `the name ${path} is too long for a backup`);
  put(path.slice(slash + 1), 0);
  if (slash > 0) put(path.slice(0, slash), PREFIX.at);
  put(sizeField(size ?? 0), SIZE_AT);
  put(`${sum.toString(8).padStart(6, '0')}\u0000`, SUM_AT);
}

/** In octal, and from 8 GiB on in base 256, as GNU tar and PostgreSQL write it. */
const sizeField = (size: number): string =>
  size < 8 ** 11
    ? size.toString(8).padStart(11, '0')
    : `\u0080${Buffer.from(size.toString(16).padStart(22, '0'), 'hex').toString('latin1')}`;

/** Whether a relative path stays inside its folder. */
export const staysInside = (path: string): boolean => !/(^|\/)\.\.(\/|$)/.test(path);

/** The files of a piece that holds only whole entries. Throws RangeError if it does not. */
export function* filesIn(piece: Buffer): Generator<{ path: string; content: Buffer }> {
  const text = (from: number, length: number): string => {
    let end = from;
    while (end < from + length && piece[end] !== 0) end++;
    return piece.toString('latin1', from, end);
  };
  for (let at = 0; at < piece.length;) {
    const prefix = text(at + PREFIX.at, PREFIX.length);
    const path = prefix === '' ? text(at, NAME) : `${prefix}/${text(at, NAME)}`;
    const size = Number.parseInt(text(at + SIZE_AT, 12), 8);
    const type = piece[at + TYPE_AT];
    at += BLOCK;
    if (type === 0 && path === '') continue;
    if (!(size >= 0 && at + size <= piece.length) || (type !== FILE && type !== FOLDER))
      throw new RangeError(`the entry of ${JSON.stringify(path)} is invalid`);
    if (type === FILE) yield { path, content: piece.subarray(at, at + size) };
    at += size + paddingOf(size);
  }
}
