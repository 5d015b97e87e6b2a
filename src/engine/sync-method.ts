/**
 * Chooses how a server flushes its data directory after a crash. PostgreSQL's default is one
 * fsync(2) for each file. syncfs(2) needs one call, but also waits for what other programs have
 * written to the same file system (recovery_init_sync_method in the manual).
 */
import { release } from 'node:os';
import { join } from 'node:path';
import { readdir } from '../system/paths/fs.ts';
import { fileSystemOf } from '../system/filesystem.ts';
import { sleep } from '../system/lifecycle.ts';
import { hasManyFiles } from '../system/many-files.ts';

const RECOUNT_MS = 10_000;
/** How long a caller waits for the first answer. The disk of a tablespace may hang. */
const FIRST_ANSWER_MS = 1_000;

/** On others, such as FUSE, syncfs(2) may flush nothing. */
const FILE_SYSTEMS: ReadonlySet<string> = new Set(['ext4', 'xfs', 'btrfs']);

/**
 * Before Linux 5.8, syncfs(2) reports no I/O errors.
 * @param kernel as `uname -r` prints it
 * @param types the file systems that have the data, the WAL and the tablespaces
 */
export function isSyncfsSafe(kernel: string, types: readonly string[]): boolean {
  const [major = 0, minor = 0] = kernel.split('.').map((part) => Number.parseInt(part, 10));
  return (major > 5 || (major === 5 && minor >= 8)) && types.every((one) => FILE_SYSTEMS.has(one));
}

async function examine(dataDir: string): Promise<boolean> {
  const links = join(dataDir, 'pg_tblspc');
  const folders = [join(dataDir, 'base'), ...(await readdir(links)).map((one) => join(links, one))];
  const types: string[] = [];
  for (const folder of [...folders, join(dataDir, 'pg_wal')])
    types.push(await fileSystemOf(folder));
  return isSyncfsSafe(release(), types) && hasManyFiles(folders);
}

interface Answer {
  prefers: boolean;
  /** Infinity while the data are being examined. */
  until: number;
  /** Resolves when `prefers` is known, or has taken too long. */
  ready: Promise<unknown>;
}

const answers = new Map<string, Answer>();

/**
 * Whether syncfs is safe and quicker for these data. The answer has to be in the configuration
 * before a crash, because the postmaster may recover without the agent. It is renewed in the
 * background.
 */
export async function prefersSyncfs(
  dataDir: string,
  look: typeof examine = examine,
): Promise<boolean> {
  const last = answers.get(dataDir);
  if (last === undefined || performance.now() >= last.until) {
    const ended = new AbortController();
    const ready = last?.ready ?? sleep(FIRST_ANSWER_MS, ended.signal);
    const answer: Answer = { prefers: last?.prefers ?? false, until: Infinity, ready };
    answers.set(dataDir, answer);
    void look(dataDir)
      .then(
        (prefers) => Object.assign(answer, { prefers, until: performance.now() + RECOUNT_MS }),
        // There are no data, and the next ones need an answer of their own.
        () => answers.delete(dataDir),
      )
      .finally(() => ended.abort());
  }
  const answer = answers.get(dataDir)!;
  await answer.ready;
  return answer.prefers;
}
