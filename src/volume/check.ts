/**
 * Checks a volume's file system for errors: completely if it is unmounted, partly if it is mounted.
 */
import { PgorbitError } from '../system/errors.ts';
import { complaint, run, which } from './command.ts';
import { fileSystemOf } from '../system/filesystem.ts';
import { isMounted } from './image.ts';
import { requireImageRecord } from './image-record.ts';
import { withHeld, withOwn } from '../system/paths/held.ts';

interface Findings {
  /** True if no errors were found. */
  sound: boolean;
  /** What was checked, what was found, and what could not be checked, one sentence each. */
  lines: string[];
}

export interface CheckReport extends Findings {
  /** Whether the file system was mounted, so that it could only be checked in part. */
  online: boolean;
}

/**
 * Checks an image that pgorbit created. Nothing is changed. A large unmounted image takes minutes.
 */
export async function checkImage(imageFile: string): Promise<CheckReport> {
  const record = await requireImageRecord(imageFile);
  if (await isMounted(record)) return checkMounted(record.mountPoint);
  const [program, args] =
    record.fs === 'btrfs'
      ? (['btrfs', ['check', '--readonly']] as const)
      : (['xfs_repair', ['-n', '-f']] as const);
  const result = await withOwn(record.image, (held) => run(program, [...args, held]));
  if (result.code === 0)
    return { online: false, sound: true, lines: [`${program} found nothing wrong`] };
  return { online: false, sound: false, lines: [`${program} found: ${complaint(result)}`] };
}

/**
 * Checks the mounted file system that contains `path`, as far as this is possible while it is
 * mounted.
 * @throws `volume-failed`
 */
export async function checkMounted(path: string): Promise<CheckReport> {
  const fs = await fileSystemOf(path);
  if (fs === 'btrfs') return { online: true, ...(await withHeld(path, checkBtrfs)) };
  if (fs === 'xfs') return { online: true, ...(await withHeld(path, checkXfs)) };
  return { online: true, sound: true, lines: [`${fs} cannot be checked while it is mounted`] };
}

async function checkBtrfs(path: string): Promise<Findings> {
  const stats = await run('btrfs', ['device', 'stats', path]);
  if (stats.code !== 0)
    throw new PgorbitError(
      'volume-failed',
      `could not read the error counts of ${path}: ${complaint(stats)}`,
    );
  const counts = nonZeroStats(stats.stdout);
  const lines =
    counts.length === 0
      ? ['no device errors were recorded']
      : counts.map((line) => `device errors were recorded: ${line}`);
  // The option -r verifies all checksums without repairing anything.
  const scrub = await run('btrfs', ['scrub', 'start', '-B', '-r', path]);
  const errors = /Error summary:\s*(.*)/.exec(scrub.stdout)?.[1]?.trim();
  if (errors === undefined)
    return {
      sound: counts.length === 0,
      lines: [...lines, `checksums were not verified: ${complaint(scrub)}`],
    };
  lines.push(errors === 'no errors found' ? 'all checksums are correct' : `scrub found: ${errors}`);
  return { sound: counts.length === 0 && errors === 'no errors found', lines };
}

/**
 * The lines of `btrfs device stats`, such as `[/dev/loop0].write_io_errs    0`, whose count is not
 * zero.
 */
export function nonZeroStats(text: string): string[] {
  return text
    .split('\n')
    .map((line) => line.trim().replace(/\s+/, ' '))
    .filter((line) => /\s[1-9]\d*$/.test(line));
}

async function checkXfs(path: string): Promise<Findings> {
  const onlyOffline =
    'an XFS volume is checked in full only while it is unmounted (then this command runs xfs_repair -n)';
  if ((await which('xfs_scrub')) === null)
    return { sound: true, lines: [`not checked: ${onlyOffline}`] };
  const result = await run('xfs_scrub', ['-n', path]);
  if (result.code === 0) return { sound: true, lines: ['xfs_scrub found nothing wrong'] };
  // See xfs_scrub(8): the exit status has bit 1 set if errors remain. The bits 4 and 8 mean that
  // the program could not run properly, not that the volume is damaged.
  if ((result.code & 1) !== 0)
    return { sound: false, lines: [`xfs_scrub found: ${complaint(result)}`] };
  const why = /not available/.test(result.stdout + result.stderr)
    ? 'this kernel has no online check of XFS'
    : complaint(result);
  return { sound: true, lines: [`not checked: ${onlyOffline}; ${why}`] };
}
