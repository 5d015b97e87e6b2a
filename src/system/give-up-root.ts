/**
 * Some programs work in folders of PostgreSQL's account. Root starts them, and they switch to that
 * account themselves after loading their code, because the account may not be allowed to read
 * pgorbit's installation. Other processes of the account cannot trace such a program (see
 * "dumpable" in ptrace(2)), so that its secrets remain safe.
 */
import type { OsUser } from './os-user.ts';
import { inheritBook } from './addresses.ts';

const VARIABLE = 'PGORBIT_ACCOUNT';

/**
 * The environment variable that names the account for giveUpRoot(). Null stands for the account of
 * this process.
 */
export const accountVariable = (user: OsUser | null): Record<string, string> =>
  user === null ? {} : { [VARIABLE]: `${user.uid} ${user.gid} ${user.name}` };

/** Switches to the account that the environment names, if any. */
export function giveUpRoot(): void {
  inheritBook();
  const [uid, gid, name] = process.env[VARIABLE]?.split(' ') ?? [];
  if (uid === undefined) return;
  // These functions are missing in the types of Node 20.
  const posix = process as typeof process & {
    initgroups: (name: string, gid: number) => void;
    setgid: (gid: number) => void;
    setuid: (uid: number) => void;
  };
  posix.initgroups(String(name), Number(gid));
  posix.setgid(Number(gid));
  posix.setuid(Number(uid));
  if (process.getuid?.() !== Number(uid))
    throw new Error(`could not switch to the account ${name}`);
}
