/**
 * Gives a standby of the old system the data of the new one, without copying the tables and indexes
 * that pg_upgrade has carried over (carried.ts).
 *
 * A standby that has replayed all WAL of the old system has these files as they were at the first
 * checkpoint of the new system, and WAL describes every later change of them. All other files are
 * read from the running primary, as in a base backup that began at that checkpoint. Replay from
 * there makes both kinds consistent, whatever the primary has changed, truncated or dropped.
 */
import { dirname, join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import {
  constants,
  copyFileSync,
  linkSync,
  mkdirSync,
  rename,
  statSync,
  writeFile,
} from '../../system/paths/fs.ts';
import { decodeText } from '../../contract/format.ts';
import { CARRIED, type Carried } from '../../contract/member-files.ts';
import type { LastUpgrade } from '../../model/upgrade.ts';
import { exists, syncFolder } from '../../system/durable.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { syncTree } from '../../system/files.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import { readHistory, SegmentReader } from '../../wal/files.ts';
import { readRecords } from '../../wal/records.ts';
import { controlFile, readControlFile, type ControlData } from '../control.ts';
import { copyFiles } from '../rewind/copy.ts';
import { backupLabel, rewoundControl } from '../rewind/finish.ts';
import { RewindSource, type AskSource } from '../rewind/source.ts';
import {
  CARRIED_FILE,
  databaseFolders,
  majorOf,
  RELATION_FILE,
  usedSize,
  versionless,
} from './carried.ts';
import { fetchWal } from './new-wal.ts';
import { alikeTogether, planFetch } from './reuse-plan.ts';

export interface ReuseOptions {
  /** An empty folder, on the file system of `oldDataDir`. */
  dataDir: string;
  /** The member's data of the old system. Their server has stopped. */
  oldDataDir: string;
  old: LastUpgrade['old'];
  /** That of the new system. */
  systemIdentifier: string;
  /** Sends queries to the primary, which has a slot for this member. */
  source: AskSource;
  sourceName: string;
  onProgress: (progress: { done: number; total: number }) => void;
  signal: AbortSignal;
}

export interface ReuseResult {
  /** The member's own files that are part of the new data. */
  reused: { files: number; bytes: number };
  /** What was read from the primary, without WAL. */
  fetched: { files: number; bytes: number };
  /**
   * Whether the primary's last checkpoint is that of pg_upgrade, which has full_page_writes off.
   * PostgreSQL refuses a base backup of a standby until it has replayed a later one.
   */
  needsCheckpoint: boolean;
}

const doubt = (message: string): PgorbitError => new PgorbitError('unsafe', message);

/**
 * Fills `dataDir`, which then starts as a standby and becomes consistent without its primary. The
 * old data are not changed until everything else is on disk. Then their control file is renamed, as
 * pg_upgrade does it, because the new server will write to the files that they share.
 * @throws `unsafe` or `wal-invalid` if the member needs a base backup. After any error, `dataDir`
 * must be deleted.
 */
export async function reuseFiles(options: ReuseOptions): Promise<ReuseResult> {
  const { dataDir, oldDataDir, signal } = options;
  const source = new RewindSource(options.source, options.sourceName);
  const own = await requireReplayed(options);
  const timeline = await source.timeline();
  const { data: control } = await source.control();
  const carried = await readCarried(source);
  requireRelated(options, carried, own, control);
  const major = (await readWhole(source, 'PG_VERSION'))?.toString().trim();
  const listing = await source.list(`PG_${major}_${control.catalogVersion}`, signal);
  const walBytes = Number((await source.flushEnd()) - parseLsn(carried.start.redo));
  const plan = planFetch(listing, carried.folders, walBytes);
  for (const folder of [...plan.folders, ...Object.keys(carried.folders)])
    mkdirSync(join(dataDir, folder), { recursive: true, mode: 0o700 });
  const reused = await linkFiles(options, carried.folders);
  const bytes = await copyFiles({
    dataDir,
    source,
    plan: { ...plan, folders: [], copies: alikeTogether(plan.copies) },
    mode: 0o600,
    blocks: true,
    onProgress: (done) => options.onProgress({ done, total: plan.bytes }),
    signal,
  });
  const last = await source.control();
  const end = await fetchWal(source, join(dataDir, 'pg_wal'), carried, last.data, timeline, signal);
  if ((await source.timeline()) !== timeline)
    throw doubt(`${source.name} has changed its timeline while its files were read`);
  const { checkpoint, redo } = carried.start;
  const start = { ...carried.start, checkpoint: parseLsn(checkpoint), redo: parseLsn(redo) };
  const label = backupLabel(start, control.walSegmentSize, new Date());
  await writeFile(join(dataDir, 'backup_label'), label, { mode: 0o600 });
  await writeFile(controlFile(dataDir), rewoundControl(last.bytes, end, new Date()), {
    mode: 0o600,
  });
  await syncTree(dataDir);
  signal.throwIfAborted();
  await rename(controlFile(oldDataDir), `${controlFile(oldDataDir)}.old`);
  await syncFolder(dirname(controlFile(oldDataDir)));
  const needsCheckpoint = last.data.checkpoint === checkpoint;
  return { reused, fetched: { files: plan.files, bytes }, needsCheckpoint };
}

/**
 * A standby writes all its pages at a restartpoint, and names that checkpoint in its control file.
 * Its files are therefore those of the old primary if this checkpoint is the last record of both.
 */
async function requireReplayed({ oldDataDir, old, signal }: ReuseOptions): Promise<ControlData> {
  if (await exists(`${controlFile(oldDataDir)}.old`))
    throw doubt('its old files have been used by a server of the new version');
  const control = await readControlFile(oldDataDir);
  const { systemIdentifier, state, timeline, checkpoint } = control;
  if (systemIdentifier !== old.systemIdentifier)
    throw doubt(`its data belong to database system ${systemIdentifier}, which was not upgraded`);
  if (state !== 'shut down in recovery')
    throw doubt(`its old server was not shut down cleanly as a standby (the state is "${state}")`);
  const walDir = join(oldDataDir, 'pg_wal');
  const history = await readHistory(walDir, timeline);
  const reader = new SegmentReader(walDir, history, control.walSegmentSize);
  let records = 0;
  const { end } = await readRecords(reader, {
    start: parseLsn(checkpoint),
    systemIdentifier: BigInt(systemIdentifier),
    onRecord: () => (records += 1),
    signal,
  }).finally(() => reader.close());
  const isAtEnd = timeline === old.timeline && records === 1 && formatLsn(end) === old.lsn;
  if (!isAtEnd || control.redo !== checkpoint)
    throw doubt(
      `it has not replayed the old system to its end at ${old.lsn} of timeline ${old.timeline} (its last restartpoint is at ${checkpoint} of timeline ${timeline})`,
    );
  return control;
}

const PIECE = 4 << 20;

async function readWhole(source: RewindSource, path: string): Promise<Buffer | null> {
  const pieces: Buffer[] = [];
  for (;;) {
    const [piece] = await source.read([{ path, offset: pieces.length * PIECE, length: PIECE }]);
    if (piece == null) return null;
    pieces.push(piece);
    if (piece.length < PIECE) return Buffer.concat(pieces);
  }
}

async function readCarried(source: RewindSource): Promise<Carried> {
  const text = await readWhole(source, CARRIED_FILE);
  if (text === null)
    throw doubt(`${source.name} has no record of the files that pg_upgrade has carried over`);
  return decodeText(CARRIED, text, `${CARRIED_FILE} of ${source.name}`);
}

function requireRelated(
  { old, systemIdentifier, sourceName }: ReuseOptions,
  carried: Carried,
  own: ControlData,
  source: ControlData,
): void {
  if (
    source.systemIdentifier !== systemIdentifier ||
    carried.systemIdentifier !== systemIdentifier ||
    carried.old.systemIdentifier !== old.systemIdentifier ||
    carried.old.lsn !== old.lsn
  )
    throw doubt(`the files of ${sourceName} are not the result of this upgrade`);
  // Replay skips a record if the page has a later LSN.
  if (parseLsn(carried.start.redo) < parseLsn(old.lsn))
    throw doubt('the WAL of the new system begins before the end of the old one');
  if (own.dataChecksumVersion !== source.dataChecksumVersion)
    throw doubt(`either its pages or those of ${sourceName} have no checksums`);
}

async function linkFiles(
  { dataDir, oldDataDir, signal }: ReuseOptions,
  folders: Carried['folders'],
): Promise<ReuseResult['reused']> {
  const oldFolders = databaseFolders(oldDataDir, await majorOf(oldDataDir));
  const reused = { files: 0, bytes: 0 };
  for (const [folder, files] of Object.entries(folders)) {
    const oldFolder = oldFolders.get(versionless(folder));
    if (oldFolder === undefined) throw doubt(`it lacks the folder ${folder}`);
    for (const [name, used] of Object.entries(files)) {
      const file = join(oldDataDir, oldFolder, name);
      const size = ownSize(file, name, used);
      if (size === null) continue;
      share(file, join(dataDir, folder, name));
      reused.bytes += size;
      if ((reused.files += 1) % 500 === 0) await setImmediate(undefined, { signal });
    }
  }
  return reused;
}

/**
 * The free space map and the visibility map need not have the primary's size, or exist at all. They
 * describe this member's own copy of the relation.
 * @returns null if the file is missing and not needed
 */
function ownSize(file: string, name: string, used: number): number | null {
  const [, , fork, segment] = RELATION_FILE.exec(name) ?? [];
  const size = statSync(file, { throwIfNoEntry: false })?.size ?? null;
  if (fork !== undefined || size === used) return size;
  if (size === null ? segment !== undefined && used === 0 : usedSize(file) === used) return size;
  throw doubt(`${file} has ${size ?? 'no'} bytes, but the old primary had ${used}`);
}

function share(from: string, to: string): void {
  try {
    linkSync(from, to);
  } catch (error) {
    if (errnoOf(error) !== 'EXDEV') throw error;
    // Each member's folder on btrfs is a subvolume, and these share blocks but no inodes.
    copyFileSync(from, to, constants.COPYFILE_FICLONE_FORCE);
  }
}
