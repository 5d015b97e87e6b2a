/**
 * Time limits for the system calls below a folder whose file system may hang, such as an NFS mount.
 *
 * Node can't cancel a system call, so one that has timed out may still take effect. Until it has
 * returned, all further calls below that folder fail. None of them can overtake it, and no lock
 * there is released before it.
 */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import type { PathLike } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { join } from 'node:path';

/** One of Node's four threads stays free for other folders. */
const AT_ONCE = 3;
/** Time is counted in ticks, so that a suspension of this process does not count. */
const TICKS = 20;
/** A killed program that has not exited by then is stuck in the kernel. */
const KILLED_MS = 1_000;

export interface FolderTimeout {
  ms: number;
  error: () => Error;
}

/** For a call that may take long. Resolves to whether it has made progress since it was last asked. */
export type Progress = (folder: WatchedFolder) => Promise<boolean>;

/** A full disk has answered, too. The flag `x` follows no symbolic link. */
const WRITE = `try {
  const fd = fs.openSync(path, 'wx', 0o600);
  try { fs.writeSync(fd, 'x'); fs.fsyncSync(fd); fs.closeSync(fd); } finally { fs.unlinkSync(path); }
} catch ({ code, errno }) {
  process.exitCode = code === 'ENOSPC' || errno === -os.constants.errno.EDQUOT ? 0 : 1;
}`;

/** No cache answers statfs(2) in the place of a file server. */
const READ = `fs.statfsSync(require('path').dirname(path));
fs.readSync(fs.openSync(path, fs.constants.O_NOFOLLOW), Buffer.alloc(1));`;

type Command = [program: string, ...args: string[]];

/** That link leads to Node even after an upgrade has removed it, or root's rights are given up. */
const inNode = (script: string, path: string): Command => [
  '/proc/self/exe',
  '-e',
  `{ const path = process.argv[1]; ${script} }`,
  path,
];

/** The command that reads the first byte of a file. */
export const reading = (file: string): Command => inNode(READ, file);

/** A flush shows no progress, so it is awaited as long as a small file can be flushed beside it. */
export const whileWritable: Progress = ({ path }) =>
  succeeds(inNode(WRITE, join(path, `.${randomBytes(6).toString('hex')}.tmp`)));

/** A program that hangs does not keep this process from exiting. */
function succeeds([program, ...args]: Command, signal?: AbortSignal): Promise<boolean> {
  // Other variables, such as NODE_EXTRA_CA_CERTS, slow down Node's start.
  const { PATH, LD_LIBRARY_PATH } = process.env;
  const env = { PATH, LD_LIBRARY_PATH };
  return new Promise((resolve) => {
    const child = spawn(program, args, { env, stdio: 'ignore', killSignal: 'SIGKILL', signal });
    child.on('exit', (code) => resolve(code === 0));
    child.on('error', () => setTimeout(resolve, child.pid === undefined ? 0 : KILLED_MS, false));
    child.unref();
  });
}

export class WatchedFolder {
  readonly path: string;
  timeout: FolderTimeout;
  /** The calls that have not returned, each with the function that makes it fail. */
  readonly #running = new Set<(error: Error) => void>();
  readonly #waiting: { begin: () => void; fail: (error: Error) => void }[] = [];
  #isHung = false;
  /** The files that could not be closed, because the folder hung. Node ends a process that drops one. */
  readonly #unclosed: (() => Promise<void>)[] = [];

  constructor(path: string, timeout: FolderTimeout) {
    this.path = path;
    this.timeout = timeout;
  }

  get isBusy(): boolean {
    return this.#running.size > 0;
  }

  /** Makes a call. `work` must not make another one through this object. */
  call<T>(work: () => Promise<T>, progress?: Progress): Promise<T> {
    return new Promise((resolve, fail) => {
      if (this.#isHung) return fail(this.timeout.error());
      const begin = (): void => {
        this.#running.add(fail);
        const cancel = this.#whenOverdue(() => this.#giveUp(), progress);
        void (async () => work())()
          .finally(() => {
            cancel();
            this.#running.delete(fail);
            this.#next();
          })
          .then(resolve, fail);
      };
      if (this.#running.size < AT_ONCE) begin();
      else this.#waiting.push({ begin, fail });
    });
  }

  /** Like call(), for opening a file. The calls on the file get the time limit, too. */
  async open(work: () => Promise<FileHandle>): Promise<FileHandle> {
    const handle = await this.call(async () => {
      const opened = await work();
      if (this.#isHung) this.#unclosed.push(opened.close);
      return opened;
    });
    const limit = (name: keyof FileHandle, progress?: Progress): void => {
      const plain = handle[name] as (...args: unknown[]) => Promise<unknown>;
      Reflect.set(handle, name, (...args: unknown[]) =>
        this.call(() => plain.apply(handle, args), progress),
      );
    };
    for (const name of ['read', 'readFile', 'write', 'stat', 'truncate'] as const) limit(name);
    for (const name of ['writeFile', 'appendFile', 'sync', 'datasync'] as const)
      limit(name, whileWritable);
    const { close } = handle;
    // NFS flushes a file when it is closed.
    handle.close = () => this.#close(close, whileWritable);
    return handle;
  }

  #close(close: () => Promise<void>, progress?: Progress): Promise<void> {
    return this.call(close, progress).catch((error: unknown) => {
      if (this.#isHung) this.#unclosed.push(close);
      throw error;
    });
  }

  /**
   * Waits for a program that uses the folder, whatever its result is. If the folder hangs already,
   * this costs no thread, and the process can still exit with a code (system/exit.ts).
   */
  async probe(command: Command, signal?: AbortSignal): Promise<void> {
    if (this.#isHung) throw this.timeout.error();
    const overdue = new AbortController();
    const cancel = this.#whenOverdue(() => overdue.abort(this.timeout.error()));
    const either = AbortSignal.any([overdue.signal, ...(signal ? [signal] : [])]);
    await succeeds(command, either).finally(cancel);
    either.throwIfAborted();
  }

  /** @returns the function that cancels it */
  #whenOverdue(action: () => void, progress?: Progress): () => void {
    let ticks = 0;
    let isAsking = false;
    const timer = setInterval(() => {
      if (++ticks >= TICKS) {
        clearInterval(timer);
        action();
      } else if (progress !== undefined && !isAsking) {
        isAsking = true;
        void progress(this)
          .catch(() => false)
          .then((hasProgressed) => {
            isAsking = false;
            if (hasProgressed) ticks = 0;
          });
      }
    }, this.timeout.ms / TICKS);
    return () => clearInterval(timer);
  }

  #giveUp(): void {
    this.#isHung = true;
    for (const fail of [...this.#running, ...this.#waiting.splice(0).map((one) => one.fail)])
      fail(this.timeout.error());
  }

  #next(): void {
    if (this.#isHung && this.#running.size === 0) {
      this.#isHung = false;
      for (const close of this.#unclosed.splice(0)) this.#close(close).catch(() => undefined);
    }
    this.#waiting.shift()?.begin();
  }
}

const folders = new Map<string, WatchedFolder>();

/** From now on, the asynchronous functions of fs.ts have a time limit in this folder. */
export function watchFolder(path: string, timeout: FolderTimeout): WatchedFolder {
  const folder = folders.get(path) ?? new WatchedFolder(path, timeout);
  folder.timeout = timeout;
  folders.set(path, folder);
  return folder;
}

export function watchedAbove(path: PathLike): WatchedFolder | undefined {
  if (folders.size === 0) return undefined;
  const text = `${String(path)}/`;
  for (const folder of folders.values()) if (text.startsWith(`${folder.path}/`)) return folder;
  return undefined;
}

/** Makes a call that concerns `path`, with a time limit if that is in a watched folder. */
export const watching = <T>(
  path: PathLike,
  work: () => Promise<T>,
  progress?: Progress,
): Promise<T> => watchedAbove(path)?.call(work, progress) ?? work();

/** The watched folders in which a call has not returned. */
export const busyFolders = (): string[] =>
  [...folders.values()].filter(({ isBusy }) => isBusy).map(({ path }) => path);
