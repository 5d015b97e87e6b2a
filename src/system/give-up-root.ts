/**
 * Some programs work in folders of PostgreSQL's account. Root starts them, and they switch to that
 * account themselves after loading their code, because the account may not be allowed to read
 * pgorbit's installation. Other processes of the account cannot trace such a program (see
 * "dumpable" in ptrace(2)), so that its secrets remain safe.
 */
import type { OsUser } from './os-user.ts';
import { inheritBook } from './addresses.ts';
import { errnoOf, PgorbitError } from './errors.ts';

const VARIABLE = 'PGORBIT_ACCOUNT';

/**
 * The environment for a program that calls giveUpRoot(). Null stands for the account of this
 * process. With UV_USE_IO_URING, libuv could read files by an io_uring that keeps root's rights
 * (CVE-2024-22017).
 */
export const accountVariable = (user: OsUser | null): Record<string, string> =>
  user === null ? {} : { [VARIABLE]: `${user.uid} ${user.gid} ${user.name}`, UV_USE_IO_URING: '0' };

/** Node's types lack this function. */
type WithGroups = typeof process & { initgroups: (name: string, gid: number) => void };

/**
 * Switches to the account that the environment names, if any.
 * @throws PgorbitError `permission`; the process must then end
 */
export function giveUpRoot(): void {
  inheritBook();
  const [uid, gid, name] = process.env[VARIABLE]?.split(' ') ?? [];
  if (uid === undefined) return;
  try {
    (process as WithGroups).initgroups(String(name), Number(gid));
    process.setgid?.(Number(gid));
    process.setuid?.(Number(uid));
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
