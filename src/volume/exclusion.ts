/**
 * Files that are left out when a running member's folder is cloned file by file. These are the
 * files that pg_basebackup leaves out (excludeDirContents and excludeFiles in
 * src/backend/backup/basebackup.c; the section "Making a Base Backup Using the Low Level API" of
 * the manual gives the reasons), and pgorbit's own files in the member's folder.
 */
import { BALLAST_FILE } from './space.ts';
import { FENCE_FILE } from './fencemark.ts';
import { MARKER_FILE } from './marker.ts';
import { EMPTIED_AT_START } from '../engine/rewind/paths.ts';
import { RESERVE_FILE } from '../system/reserve.ts';
import { WAL_FILE } from './wal-disk/marks.ts';

/** Files in the data directory that describe the source's running server or another backup. */
const TOP_FILES = new Set([
  'postmaster.pid',
  'postmaster.opts',
  'backup_label',
  'tablespace_map',
  'backup_manifest',
]);

/**
 * Files that are removed from a snapshot before another member uses it. A snapshot contains
 * everything, because it is atomic.
 */
export const SNAPSHOT_DROPS = {
  files: ['postmaster.pid', 'postmaster.opts'],
  contents: ['pg_replslot'],
} as const;

/** Whether an entry of a member's folder concerns that member only and must not be cloned. */
export function isOwnEntry(name: string): boolean {
  return (
    name === MARKER_FILE ||
    name === FENCE_FILE ||
    name === WAL_FILE ||
    name === BALLAST_FILE ||
    name === RESERVE_FILE ||
    /^\.?lock\b/.test(name) ||
    name.endsWith('.tmp')
  );
}

/**
 * Whether the entry at `path` (relative to the data directory, with `/`) is left out. A folder that
 * is left out is left out with its contents.
 * `siblings` are the names of all entries of its folder: an unlogged relation is recognised by its
 * `_init` fork.
 */
export function isExcluded(path: string, siblings: ReadonlySet<string>): boolean {
  const parts = path.split('/');
  const name = parts.at(-1)!;
  const [top] = parts;
  if (parts.length > 1 && EMPTIED_AT_START.includes(`${top}/`)) return true;
  if (parts.length === 1 && TOP_FILES.has(name)) return true;
  if (
    name.startsWith('pgsql_tmp') ||
    name.startsWith('pg_internal.init') ||
    name.startsWith('xlogtemp.') ||
    name.endsWith('.tmp')
  )
    return true;
  const isRelationFolder =
    (top === 'base' && parts.length === 3) || (top === 'pg_tblspc' && parts.length === 5);
  return isRelationFolder && (isTemporaryRelation(name) || isUnlogged(name, siblings));
}

/**
 * Temporary relations are called `t<backend>_<filenode>[_fork][.segment]`: see
 * looks_like_temp_rel_name() in src/backend/storage/file/fd.c.
 */
function isTemporaryRelation(name: string): boolean {
  return /^t\d+_\d+(_(fsm|vm|init))?(\.\d+)?$/.test(name);
}

/**
 * Whether this is a fork of an unlogged relation other than `init`. Recovery creates these forks
 * again from the `init` fork.
 */
function isUnlogged(name: string, siblings: ReadonlySet<string>): boolean {
  const match = /^(\d+)(?:_(fsm|vm|init))?(?:\.\d+)?$/.exec(name);
  return match !== null && match[2] !== 'init' && siblings.has(`${match[1]}_init`);
}
