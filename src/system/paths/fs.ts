/**
 * The functions of `node:fs` that pgorbit uses, in a form that is safe for root wherever a path
 * leads (docs/decisions/017-the-servers-account.md). Without root they are Node's own. A lint
 * rule keeps `node:fs` out of all other source files.
 *
 * They throw PgorbitError `unsafe` where another account could make root act on the wrong file.
 * The asynchronous ones have a time limit in a folder that may hang (watched.ts).
 */
import fs, { type PathLike, type RmOptions } from 'node:fs';
import promises from 'node:fs/promises';
import { promisify } from 'node:util';
import {
  atEntry,
  atName,
  forCopying,
  forGranting,
  forReading,
  forWriting,
  makeFolders,
  modeFor,
  opening,
  remove,
} from './operations.ts';
import { awaiting, blocking, step, type Steps } from './steps.ts';
import { isRoot, WORKS_FOR_ROOT } from './trust.ts';
import { forgetGuarded, textOf } from './walk.ts';
import { watchedAbove, watching, whileWritable, type Progress } from './watched.ts';

// These take an open file, or neither open nor change anything.
export {
  closeSync,
  constants,
  existsSync,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  readlinkSync,
  readSync,
  statSync,
  write,
  writeSync,
  type BigIntStats,
  type Dirent,
  type PathLike,
  type Stats,
} from 'node:fs';
export { access, readlink, type FileHandle } from 'node:fs/promises';

/** Gives a function whose first argument is a path the time limit of that path's folder. */
const timed = <F>(plain: F, progress?: Progress): F =>
  ((path: PathLike, ...rest: unknown[]) =>
    watching(path, () => (plain as Plain)(path, ...rest) as Promise<unknown>, progress)) as F;

export const lstat = timed(promises.lstat);
// Agents poll with these. Those of node:fs/promises allocate two native arrays for each call.
export const stat = timed(promisify(fs.stat));
export const statfs = timed(promisify(fs.statfs));

type Driver = (steps: Steps<unknown>) => unknown;
type Plain = (...args: unknown[]) => unknown;
type Form = (plain: Plain, ...args: never[]) => Steps<unknown>;

/** Gives a function of Node the safe `form`, with the same type. */
const safe = <F>(drive: Driver, plain: F, form: Form): F =>
  ((...args: never[]) =>
    WORKS_FOR_ROOT && typeof args[0] !== 'number'
      ? drive(form(plain as Plain, ...args))
      : (plain as Plain)(...args)) as F;

const ofEntry =
  (guard: Parameters<typeof atEntry>[1]): Form =>
  (plain, path: PathLike, ...rest: unknown[]) =>
    atEntry(path, guard, (at) => step(() => plain(at, ...rest)));

const ofName: Form = (plain, path: PathLike) => atName(path, (at) => step(() => plain(at)));

const ofTwoNames: Form = (plain, from: PathLike, to: PathLike) =>
  atName(from, (source) => atName(to, (target) => step(() => plain(source, target))));

const opens: Form = (plain, path: PathLike, flags: string | number = 'r', mode: number = 0o666) =>
  opening(path, flags, (at, flag) => plain(at, flag, modeFor(mode)));

const writes =
  (usual: 'w' | 'a'): Form =>
  (plain, path: PathLike, data: unknown, given: string | { flag?: string; mode?: number } = {}) => {
    const options = typeof given === 'string' ? { encoding: given } : given;
    const { flag: wanted, mode } = { flag: usual, mode: 0o666, ...options };
    return opening(path, wanted, (at, flag) =>
      plain(at, data, { ...options, flag, mode: modeFor(mode) }),
    );
  };

const { COPYFILE_EXCL, O_EXCL } = fs.constants;

const copies: Form = (plain, from: PathLike, to: PathLike, how: number = 0) =>
  atEntry(from, forCopying, (source) =>
    opening(to, how & COPYFILE_EXCL ? 'wx' : 'w', (target, flags) =>
      plain(source, target, flags & O_EXCL ? how | COPYFILE_EXCL : how),
    ),
  );

const makes: Form = (plain, path: PathLike, options?: { recursive?: boolean; mode?: number }) => {
  if (!isRoot()) return step(() => plain(path, options));
  const mode = modeFor(options?.mode ?? 0o777);
  return options?.recursive === true
    ? makeFolders(textOf(path), mode)
    : atName(path, (at) => step(() => plain(at, mode)));
};

const removes: Form = (plain, path: PathLike, options: RmOptions = {}) =>
  isRoot() ? remove(path, options) : step(() => plain(path, options));

const openFile = safe(awaiting, promises.open, opens);
const copy = safe(awaiting, promises.copyFile, copies);

export const open: typeof promises.open = (path, ...rest) =>
  watchedAbove(path)?.open(() => openFile(path, ...rest)) ?? openFile(path, ...rest);

export const copyFile: typeof promises.copyFile = (from, to, how) => {
  let copied = 0;
  const hasGrown = async (): Promise<boolean> => copied < (copied = (await stat(to)).size);
  return watching(from, () => copy(from, to, how), hasGrown);
};

export const openSync = safe(blocking, fs.openSync, opens);
export const readFile = timed(safe(awaiting, promises.readFile, ofEntry(forReading)));
export const readFileSync = safe(blocking, fs.readFileSync, ofEntry(forReading));
export const writeFile = timed(safe(awaiting, promises.writeFile, writes('w')), whileWritable);
export const writeFileSync = safe(blocking, fs.writeFileSync, writes('w'));
export const appendFile = timed(safe(awaiting, promises.appendFile, writes('a')), whileWritable);
export const copyFileSync = safe(blocking, fs.copyFileSync, copies);
export const truncate = timed(safe(awaiting, promises.truncate, ofEntry(forWriting)));
export const truncateSync = safe(blocking, fs.truncateSync, ofEntry(forWriting));
export const utimes = timed(safe(awaiting, promises.utimes, ofEntry(forWriting)));
export const realpath = timed(safe(awaiting, promises.realpath, ofEntry(null)));
export const realpathSync = safe(blocking, fs.realpathSync.native, ofEntry(null));
export const readdir = timed(safe(awaiting, promises.readdir, ofEntry(null)));
export const readdirSync = safe(blocking, fs.readdirSync, ofEntry(null));
export const mkdir = timed(safe(awaiting, promises.mkdir, makes));
export const mkdirSync = safe(blocking, fs.mkdirSync, makes);
export const rename = timed(safe(awaiting, promises.rename, ofTwoNames));
export const renameSync = safe(blocking, fs.renameSync, ofTwoNames);
export const link = timed(safe(awaiting, promises.link, ofTwoNames));
export const linkSync = safe(blocking, fs.linkSync, ofTwoNames);
export const unlink = timed(safe(awaiting, promises.unlink, ofName));
export const unlinkSync = safe(blocking, fs.unlinkSync, ofName);
export const rmdir = timed(safe(awaiting, promises.rmdir, ofName));
export const rm = timed(safe(awaiting, promises.rm, removes), whileWritable);
export const rmSync = safe(blocking, fs.rmSync, removes);

/** Node keeps the path to ask for the types of entries later, when a handle would be closed. */
export const opendir: typeof promises.opendir = async (path, options) => {
  const real = await realpath(path);
  return watching(path, () => promises.opendir(real, options));
};

export const symlink = (target: string, path: string): Promise<void> =>
  awaiting(atName(path, (at) => step(() => promises.symlink(target, at))));

/** The last six characters of the result are random. */
export async function mkdtemp(prefix: string): Promise<string> {
  const made = await awaiting(atName(prefix, (at) => step(() => promises.mkdtemp(String(at)))));
  return prefix + made.slice(-6);
}

export const chmod = timed((path: PathLike, mode: number): Promise<void> =>
  awaiting(atEntry(path, forGranting(mode), (at) => step(() => promises.chmod(at, mode)))),
);

export const chown = timed((path: string, uid: number, gid: number): Promise<void> =>
  awaiting(
    atEntry(path, forGranting('ownership'), (at) => step(() => promises.chown(at, uid, gid))),
  ).finally(forgetGuarded),
);

/** Copies a part of pgorbit's installation, whose owner root has to trust anyway. */
export const copyInstalled = promises.cp;
