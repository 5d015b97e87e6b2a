/** Ends this process, even if a file system hangs. */
import { busyFolders } from './paths/watched.ts';

const LOOKS = 20;
const LOOK_MS = 25;

/**
 * process.exit() waits for all system calls in Node's threads, and Node has no _exit(2). So a
 * process with a call that does not return has to end by `signal`, and its code is lost.
 */
export function exit(code: number, signal: NodeJS.Signals = 'SIGKILL', looks = LOOKS): void {
  if (busyFolders().length === 0) process.exit(code);
  else if (looks > 0) setTimeout(exit, LOOK_MS, code, signal, looks - 1);
  else process.removeAllListeners(signal).kill(process.pid, signal);
}
