/**
 * The restore_command of a standby on a shared volume. During a promotion it provides WAL of the
 * failed primary that the standby has not received. The command reads the location of that
 * primary's pg_wal from a file, and does nothing if the file does not exist. It is configured when
 * the member is created. Setting it only during a promotion can lose acknowledged commits, because
 * recovery may have already looked for the WAL.
 */
import { join } from 'node:path';
import { chmod, mkdir, rename, rm, writeFile } from '../../system/paths/fs.ts';
import type { SegmentEdit } from '../../engine/tablespaces.ts';
import { readText, writeDurably } from '../../system/durable.ts';
import { withReserve } from '../../system/reserve.ts';

const SCRIPT = `#!/bin/sh
# Called by PostgreSQL as restore_command: $1 is the file it looks for, $2 where it wants it.
# 1 says "not there, look elsewhere". While no promotion is under way there is nothing to restore from.
read -r from 2>/dev/null < "$(dirname "$0")/restore-from" || exit 1
[ -f "$from/$1" ] || exit 1
cp "$from/$1" "$2" || exit
# Bytes to change: the segment, the offset and the octal value. 255 ends recovery.
changes=$(dirname "$0")/restore-changes
[ -f "$changes" ] || exit 0
while read -r segment offset value; do
  [ "$segment" != "$1" ] || printf "\\\\$value" | dd of="$2" bs=1 seek="$offset" conv=notrunc 2>/dev/null || exit 255
done < "$changes"
`;

const markerFile = (homeDir: string): string => join(homeDir, 'restore-from');
const changesFile = (homeDir: string): string => join(homeDir, 'restore-changes');

/** The value of restore_command. The path is quoted for the shell. */
export function restoreCommand(homeDir: string): string {
  const script = join(homeDir, 'restore.sh').replaceAll("'", "'\\''").replaceAll('%', '%%');
  return `'${script}' "%f" "%p"`;
}

/** Writes the script, which PostgreSQL's user must be able to run. Every start does so again. */
export async function writeRestoreScript(homeDir: string): Promise<void> {
  await mkdir(homeDir, { recursive: true });
  const aside = join(homeDir, 'restore.sh.new');
  await withReserve(homeDir, () => writeFile(aside, SCRIPT, { mode: 0o755 }));
  await chmod(aside, 0o755);
  await rename(aside, join(homeDir, 'restore.sh'));
}

/** Lets recovery read missing WAL from `walDir` from now on. */
export async function openRestore(homeDir: string, walDir: string): Promise<void> {
  const aside = `${markerFile(homeDir)}.new`;
  await withReserve(homeDir, () => writeFile(aside, `${walDir}\n`, { mode: 0o644 }));
  await chmod(aside, 0o644);
  await rename(aside, markerFile(homeDir));
}

/** Makes restore_command apply the WAL edits of placeTablespaces() to the segments it copies. */
export async function changeRestored(
  homeDir: string,
  edits: readonly SegmentEdit[],
): Promise<void> {
  const lines = edits.map(
    ({ segment, offset, value }) => `${segment} ${offset} ${value.toString(8).padStart(3, '0')}\n`,
  );
  // With a part of the edits, the script would fail, or provide a record with a wrong checksum.
  const before = (await readText(changesFile(homeDir))) ?? '';
  await writeDurably(changesFile(homeDir), before + lines.join(''), {
    mode: 0o644,
    exactMode: true,
  });
}

/** Undoes openRestore(), once the member's WAL is complete or its data are replaced. */
export async function closeRestore(homeDir: string): Promise<void> {
  await rm(markerFile(homeDir), { force: true });
  await rm(changesFile(homeDir), { force: true });
}
