/**
 * Resolves a path for root, name by name and through open handles, so that no part can be replaced
 * after its check. Node lacks openat(2), but /proc/self/fd/N/NAME means the same.
 *
 * Names need not be valid UTF-8, so each character of a string here stands for one byte.
 */
import { constants, type PathLike, type Stats } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { PgorbitError } from '../errors.ts';
import { shellWord } from '../shell-word.ts';
import { call, together, unless, type Steps } from './steps.ts';
import { isBelieved, isGuarded, isRootsOwn, keepsName, onlyRoot } from './trust.ts';

/** A handle that only names a file: opening it neither waits for a FIFO nor wakes a device. */
const O_PATH = 0o10000000;
const MOST_LINKS = 40;
/** Longer than a tick of the clock from which the kernel takes the times of files. */
const TICK_MS = 20;
/** Only root can end the protection of a folder, so a burst of calls shares one check. */
const REMEMBER_MS = 100;

const HELD = new RegExp(`^/proc/${process.pid}/fd/\\d+(?=/|$)`);
const KERNELS = /^\/(proc|sys|dev(?!\/shm))(\/|$)/;

/** The path at which this process and its children find a file that is open here. */
export const pathOf = ({ fd }: { fd: number }): string => `/proc/${process.pid}/fd/${fd}`;

/** Whether the path begins with a handle of this process. */
export const isHeld = (path: string): boolean => HELD.test(path);

export interface Handle {
  /** The path that leads to this very file while the walk is open, also for a child process. */
  at: string;
  /** Where it was found, without links. */
  real: string;
  stats: Stats;
}

/** A name in a folder, and what has that name. */
export interface Place {
  folder: Handle;
  name: string;
  entry: Handle | null;
}

export const bytesOf = (path: string): Buffer => Buffer.from(path, 'latin1');
export const shown = (path: string): string => bytesOf(path).toString();
export const nameAt = ({ folder, name }: Place): Buffer => bytesOf(`${folder.at}/${name}`);
const realOf = ({ folder, name }: Place): string => shown(join(folder.real, name));

export function textOf(path: PathLike): string {
  const text = Buffer.from(path instanceof URL ? fileURLToPath(path) : path).toString('latin1');
  return text.startsWith('/') || text === '' ? text : `${textOf(process.cwd())}/${text}`;
}

/** Whether another account may have chosen what has this name. */
export const isLoose = ({ folder, entry }: Place): boolean =>
  !isRootsOwn(folder.stats) && !keepsName(folder.stats, entry?.stats ?? null);

export const refusal = (what: string, place: Place, why: string): PgorbitError =>
  new PgorbitError('unsafe', `root does not ${what} ${realOf(place)}, because ${why}`, {
    hint: `another account can change ${shown(place.folder.real)}: remove what does not belong there, or use a folder that only root can change`,
  });

export const systemError = (code: 'ENOENT' | 'ELOOP', path: string): Error =>
  Object.assign(
    new Error(
      `${code}: ${code === 'ENOENT' ? 'no such file or directory' : 'too many symbolic links'}, open '${shown(path)}'`,
    ),
    { code, path: shown(path) },
  );

const ownFolders = new Set<string>();

/**
 * Declares that root believes what is in this folder. A folder of another account that takes its
 * place is then refused.
 */
export function ownFolder(path: string): string {
  ownFolders.add(textOf(path));
  return path;
}

let guarded = new Set<string>();
let guardedUntil = 0;

/** A check that is under way keeps the old set, so that its findings are forgotten too. */
export const forgetGuarded = (): void => void (guarded = new Set());

function expireGuarded(): void {
  if (performance.now() < guardedUntil) return;
  forgetGuarded();
  guardedUntil = performance.now() + REMEMBER_MS;
}

/** The deepest folder above `path` that is known to be guarded; empty for the root folder. */
function guardedAbove(path: string): string {
  expireGuarded();
  let above = dirname(path);
  while (above !== dirname(above) && !guarded.has(above)) above = dirname(above);
  return guarded.has(above) ? above : '';
}

/**
 * Whether the kernel may resolve the path itself: there is no link on the way, and only root can
 * change its names. This is the usual case.
 * @param follows whether the call follows a link in the last name
 */
export function* isPlain(path: string, follows: boolean): Steps<boolean> {
  if (isHeld(path)) return false;
  if (path === '' || KERNELS.test(path)) return true;
  const known = guardedAbove(path);
  const findings = guarded;
  const names = path
    .slice(known.length)
    .split('/')
    .filter((name) => name !== '');
  const endsAsFolder = follows || path.endsWith('/');
  /** The folder above, unless it is guarded. */
  let open: Stats | null = null;
  for (let i = 0, at = known; i < names.length; i++) {
    at += `/${names[i]}`;
    const isLast = i === names.length - 1;
    if (isLast && !endsAsFolder && open === null) return true;
    if (guarded.has(at)) {
      open = null;
      continue;
    }
    const found: Stats | null = yield* unless('ENOENT', call('lstat', bytesOf(at)));
    if (open !== null && !keepsName(open, found)) return false;
    if (found?.isDirectory() !== true) return found?.isSymbolicLink() !== true;
    open = isGuarded(found) ? null : found;
    if (open === null) findings.add(at);
    else if (!isLast && !onlyRoot(found.uid)) return false;
  }
  return true;
}

/** The handles of one call. */
export class Walk {
  /** All names that were passed, in order. */
  readonly way: Place[] = [];
  /** For a caller that only judges the way, and so has to see all of it. */
  followsEveryLink = false;
  readonly #opened = new Map<number, string>();
  #links = 0;

  /**
   * @param follows whether a link in the last name is followed
   * @param creates whether the caller goes on if the last name is missing
   * @param isWhole whether folders are looked at again that were found guarded a moment ago
   * @throws `unsafe`, and ENOENT if a folder on the way is missing
   */
  *to(path: string, follows: boolean, creates: boolean, isWhole = false): Steps<Place> {
    const held = HELD.exec(path)?.[0];
    const known = held ?? (isWhole ? '' : guardedAbove(path));
    const start = yield* held === undefined
      ? this.#open(`${known}/`, known || '/', 0)
      : this.#open(held, yield* call('readlink', held, 'latin1'), 0);
    const usurped: Handle[] = [];
    const place = yield* this.#below(start, path.slice(known.length), follows, (name, folder) => {
      if (ownFolders.has(known + name) && !isBelieved(folder.stats)) usurped.push(folder);
    });
    if (usurped.length === 0 || (place.entry === null && !creates)) return place;
    const folder = shown(usurped[0]!.real);
    throw new PgorbitError(
      'unsafe',
      `root does not use ${folder}, because another account can change what is in it`,
      {
        hint: `if that account has created the cluster, run pgorbit as that account; otherwise find out who has replaced the folder or changed its owner: ls -ld ${shellWord(folder)}`,
      },
    );
  }

  /** Looks one name up, without following a link. */
  *look(folder: Handle, name: string): Steps<Place> {
    const opening = this.#open(
      `${folder.at}/${name}`,
      join(folder.real, name),
      constants.O_NOFOLLOW,
    );
    return { folder, name, entry: yield* unless('ENOENT', opening) };
  }

  /** Replaces the paths of handles in an error by those that a person knows. */
  explain(error: unknown): unknown {
    if (!(error instanceof Error)) return error;
    const known = (text: string): string =>
      text.replaceAll(new RegExp(`/proc/${process.pid}/fd/(\\d+)`, 'g'), (whole, fd: string) =>
        shown(this.#opened.get(Number(fd)) ?? whole),
      );
    for (const key of ['message', 'path', 'hint']) {
      const text: unknown = Reflect.get(error, key);
      if (typeof text === 'string') Reflect.set(error, key, known(text));
    }
    return error;
  }

  /** Closes all handles but `kept`. */
  *close(kept?: Handle): Steps<void> {
    const fds = [...this.#opened.keys()].filter((fd) => pathOf({ fd }) !== kept?.at);
    for (const fd of fds) this.#opened.delete(fd);
    yield* together(fds.map((fd) => call('close', fd)));
  }

  *#open(path: string, real: string, flags: number): Steps<Handle> {
    const fd = yield* call('open', bytesOf(path), O_PATH | flags);
    this.#opened.set(fd, real);
    return { at: pathOf({ fd }), real, stats: yield* call('fstat', fd) };
  }

  *#below(
    start: Handle,
    path: string,
    follows: boolean,
    onFolder?: (name: string, folder: Handle) => void,
  ): Steps<Place> {
    const names = path.split('/').filter((name) => name !== '');
    let place: Place = { folder: start, name: '.', entry: start };
    for (let i = 0, at = ''; i < names.length; at += `/${names[i++]}`) {
      if (place.entry === null)
        throw systemError('ENOENT', join(place.folder.real, place.name, ...names.slice(i)));
      onFolder?.(at, place.entry);
      place = yield* this.look(place.entry, names[i]!);
      this.way.push(place);
      if (place.entry?.stats.isSymbolicLink() === true && (follows || i < names.length - 1))
        place = yield* this.#follow(place, place.entry);
    }
    return place;
  }

  /** A link of another account leads only to what belongs to that account. */
  *#follow(place: Place, link: Handle): Steps<Place> {
    if (++this.#links > MOST_LINKS) throw systemError('ELOOP', link.real);
    const began = Date.now();
    const target = yield* call('readlink', nameAt(place), 'latin1');
    const isFixed = this.followsEveryLink || keepsName(place.folder.stats, link.stats);
    if (!isFixed) {
      // A link can only be read by its name. Each rename changes its ctime.
      const again = (yield* this.look(place.folder, place.name)).entry?.stats;
      const { ino, ctimeMs } = link.stats;
      if (again?.ino !== ino || again.ctimeMs !== ctimeMs || Math.abs(began - ctimeMs) < TICK_MS)
        throw refusal('follow the link', place, 'it is being changed');
    }
    const start = target.startsWith('/') ? yield* this.#open('/', '/', 0) : place.folder;
    const reaching = this.#below(start, target, true);
    if (isFixed || onlyRoot(link.stats.uid)) return yield* reaching;
    const reached = yield* unless('ENOENT', reaching);
    if (reached?.entry?.stats.uid === link.stats.uid && !KERNELS.test(reached.entry.real))
      return reached;
    throw refusal('follow the link', place, 'its owner does not own what it leads to');
  }
}

/** Runs `work` with a walk, and closes its handles. */
export function* walking<T>(work: (walk: Walk) => Steps<T>): Steps<T> {
  const walk = new Walk();
  try {
    return yield* work(walk);
  } catch (error) {
    throw walk.explain(error);
  } finally {
    yield* walk.close();
  }
}
