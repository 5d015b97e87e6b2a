/**
 * Some programs work in folders of PostgreSQL's account. Root starts them, and they switch to that
 * account themselves after loading their code, because the account may not be allowed to read
 * pgorbit's installation. Other processes of the account cannot trace such a program (see
 * "dumpable" in ptrace(2)), so that its secrets remain safe.
 */
import { getSystemErrorName } from 'node:util';
import type { OsUser } from './os-user.ts';
import { inheritBook } from './addresses.ts';
import { errnoOf, PgorbitError } from './errors.ts';
import { loadKoffi } from './koffi.ts';
import { readdirSync, readFileSync } from './paths/fs.ts';

const VARIABLE = 'PGORBIT_ACCOUNT';

/**
 * The environment for a program that calls giveUpRoot(). Null stands for the account of this
 * process. libuv 1.45 to 1.48 would by default read files by an io_uring that keeps root's rights.
 */
export const accountVariable = (user: OsUser | null): Record<string, string> =>
  user === null ? {} : { [VARIABLE]: `${user.uid} ${user.gid} ${user.name}`, UV_USE_IO_URING: '0' };

/** These functions are missing in the types of Node 20. */
interface Posix {
  initgroups: (name: string, gid: number) => void;
  setgid: (gid: number) => void;
  setuid: (uid: number) => void;
}

/**
 * Switches to the account that the environment names, if any.
 * @throws PgorbitError `permission`; the process must then end
 */
export function giveUpRoot(): void {
  inheritBook();
  const [uid, gid, name] = process.env[VARIABLE]?.split(' ') ?? [];
  if (uid === undefined) return;
  const switchBy = (posix: Posix): void => {
    posix.initgroups(String(name), Number(gid));
    posix.setgid(Number(gid));
    posix.setuid(Number(uid));
  };
  try {
    try {
      switchBy(process as typeof process & Posix);
    } catch (error) {
      // A Node with the system's libuv refuses because it can't tell how libuv uses io_uring.
      if (errnoOf(error) !== 'ERR_INVALID_STATE') throw error;
      if (hasPollingRing()) throw error;
      switchBy(cLibrary());
    }
    if (process.getuid?.() !== Number(uid)) throw new Error('the user ID has not changed');
  } catch (cause) {
    throw new PgorbitError(
      'permission',
      `Node ${process.versions.node} could not switch from root to the account ${name}: ${(cause as Error).message.split('\n')[0]}`,
      {
        hint: `${errnoOf(cause) === 'EPERM' ? 'give root the capabilities CAP_SETUID and CAP_SETGID' : 'install a Node from nodejs.org'}, or run pgorbit as an ordinary user`,
        cause,
      },
    );
  }
}

/**
 * Whether a kernel thread polls an io_uring of this process (IORING_SETUP_SQPOLL). Such a ring keeps
 * the rights of its creator (CVE-2024-22017). Any other ring, such as the one by which libuv batches
 * epoll_ctl(), acts with the rights of the thread that submits a request. libuv uses rings only
 * from Linux 5.13 on, which lists the polling threads with their process.
 */
function hasPollingRing(): boolean {
  return readdirSync('/proc/self/task').some((thread) => {
    try {
      return readFileSync(`/proc/self/task/${thread}/comm`, 'utf8').startsWith('iou-sqp');
    } catch (error) {
      if (errnoOf(error) === 'ENOENT' || errnoOf(error) === 'ESRCH') return false;
      throw error;
    }
  });
}

/** The functions that Node itself would call. They change all threads of the process. */
function cLibrary(): Posix {
  const koffi = loadKoffi();
  const library = koffi.load(null);
  const checked =
    (name: string, types: string[]) =>
    (...values: unknown[]): void => {
      if (library.func(name, 'int', types)(...values) === 0) return;
      const code = getSystemErrorName(-koffi.errno());
      throw Object.assign(new Error(`${name}() failed with ${code}`), { code });
    };
  return {
    initgroups: checked('initgroups', ['str', 'uint32_t']),
    setgid: checked('setgid', ['uint32_t']),
    setuid: checked('setuid', ['uint32_t']),
  };
}
