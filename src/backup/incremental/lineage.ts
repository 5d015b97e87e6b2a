/**
 * The lineage of a backup: the backup itself, and all backups on which it builds. Finds these
 * backups, and checks that they fit together.
 */
import { type Manifest, MANIFEST_FILE, parseManifest } from '../../engine/basebackup/manifest.ts';
import { type ControlData, parseControlFile } from '../../engine/control.ts';
import { hasCode } from '../../system/errors.ts';
import { historyFileName, isAncestor, parseHistory } from '../../wal/history.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import { damaged, sha256 } from '../info.ts';
import { Bundle } from '../pack/bundle.ts';
import type { SystemFolder } from '../repository.ts';
import type { Store } from '../store.ts';
import { BLOCK_BYTES, standsFor } from './header.ts';
import { type BackupLabel, LABEL_FILE, parseLabel } from './label.ts';
import type { BackupInfo } from '../../contract/backups.ts';

/** One backup of a lineage. */
export interface Generation {
  info: BackupInfo;
  /** The path of the backup's data directory. */
  dir: string;
  /** Reads a small file in the data directory; null if the file does not exist. */
  get: (path: string) => Promise<Buffer | null>;
  /** Set if the files are in pieces, and not in `dir`. */
  bundle?: Bundle;
}

/** The backup whose data directory is stored at `key`. */
export function generationAt(
  store: Pick<Store, 'path' | 'get'>,
  key: string,
  info: BackupInfo,
): Generation {
  return { info, dir: store.path(key), get: (path) => store.get(`${key}/${path}`) };
}

/** The backup, plain or bundled, whose folder in the repository is `folder`. */
export function generationIn(store: Store, folder: string, info: BackupInfo): Generation {
  if (info.bundled === undefined) return generationAt(store, `${folder}/data`, info);
  const bundle = new Bundle(store, folder, info.bundled);
  return { info, dir: store.path(folder), get: (path) => bundle.get(path), bundle };
}

/** A backup of a lineage with the content of the files that describe it. */
export interface Descent extends Generation {
  manifest: Manifest;
  label: BackupLabel;
  labelText: string;
  control: ControlData;
}

const CONTROL_FILE = 'global/pg_control';

/**
 * Returns the backups from the full backup to `info`, which may be that full backup itself. Reads
 * only backup.json of each backup. Throws PgorbitError `backup-damaged` with the name of a file
 * that is missing, damaged, or not the one on which the next backup was built.
 */
export async function lineageOf(system: SystemFolder, info: BackupInfo): Promise<Generation[]> {
  const at = (one: BackupInfo): Generation =>
    generationIn(system.store, system.key('backups', one.label), one);
  const found: Generation[] = [at(info)];
  let child = info;
  while (child.parent !== undefined) {
    const { label, manifestSha256 } = child.parent;
    const path = system.path('backups', label);
    const parent = await system.info(label).catch((error: unknown) => {
      if (!hasCode(error, 'no-such-backup')) throw error;
      throw damaged(`${path} is missing, and ${child.label} builds on it`, error);
    });
    if (parent.manifestSha256 !== manifestSha256)
      throw damaged(`${path} is not the backup of that name on which ${child.label} builds`);
    if (found.some((one) => one.info.label === label)) throw damaged(`${path} builds on itself`);
    found.unshift(at(parent));
    child = parent;
  }
  return found;
}

/**
 * Checks that the backups can be combined into one data directory. Performs the checks of
 * pg_combinebackup, and also compares the timeline histories, which pg_combinebackup does not.
 * Throws PgorbitError `backup-damaged` with the name of the inconsistent file.
 */
export async function checkLineage(lineage: readonly Generation[]): Promise<Descent[]> {
  const all: Descent[] = [];
  for (const generation of lineage) {
    const one = await readOne(generation);
    const parent = all.at(-1);
    checkSystem(one, all[0] ?? one);
    checkLabel(one, parent);
    if (parent !== undefined) {
      await checkHistory(one, parent);
      checkFiles(one, parent);
    }
    all.push(one);
  }
  return all;
}

async function readOne(generation: Generation): Promise<Descent> {
  const { dir, info } = generation;
  const file = `${dir}/${MANIFEST_FILE}`;
  const bytes = await reading(generation, MANIFEST_FILE);
  if (sha256(bytes) !== info.manifestSha256)
    throw damaged(`${file} is not the one that was written with the backup`);
  const labelFile = `${dir}/${LABEL_FILE}`;
  const labelText = (await reading(generation, LABEL_FILE)).toString('latin1');
  try {
    const control = parseControlFile(
      await reading(generation, CONTROL_FILE),
      `${dir}/${CONTROL_FILE}`,
    );
    return {
      ...generation,
      manifest: parseManifest(bytes),
      label: parseLabel(labelText, labelFile),
      labelText,
      control,
    };
  } catch (error) {
    if (hasCode(error, 'operation-failed', 'postgres-failed'))
      throw damaged(`${dir}: ${error.message}`, error);
    throw error;
  }
}

function checkSystem({ dir, info, manifest, control }: Descent, first: Descent): void {
  const file = `${dir}/${CONTROL_FILE}`;
  const expected = first.info.systemIdentifier;
  if (control.systemIdentifier !== expected)
    throw damaged(
      `${file} belongs to the database system ${control.systemIdentifier}, and the backups to ${expected}`,
    );
  if (manifest.systemIdentifier !== null && manifest.systemIdentifier !== expected)
    throw damaged(
      `${dir}/${MANIFEST_FILE} belongs to the database system ${manifest.systemIdentifier}, and the backups to ${expected}`,
    );
  if (info.systemIdentifier !== expected)
    throw damaged(
      `${info.label} belongs to the database system ${info.systemIdentifier}, and ${first.info.label} to ${expected}`,
    );
  if (control.blockSize !== BLOCK_BYTES)
    throw damaged(
      `${file} has blocks of ${control.blockSize} bytes, and pgorbit knows ${BLOCK_BYTES} only`,
    );
  // If data checksums were turned on or off between the backups, older blocks would lack valid
  // checksums, or have checksums that are no longer maintained.
  if (control.dataChecksumVersion !== first.control.dataChecksumVersion)
    throw damaged(
      `${file} says that data checksums were turned on or off since ${first.info.label}: no incremental backup can build on that one`,
    );
}

/**
 * Checks that the backup begins where backup.json says, and that it was built on a backup that
 * began where `parent` did.
 */
function checkLabel({ dir, info, label }: Descent, parent: Descent | undefined): void {
  const file = `${dir}/${LABEL_FILE}`;
  const { start, from } = label;
  if (start.lsn !== parseLsn(info.startLsn))
    throw damaged(
      `${file} begins at ${formatLsn(start.lsn)}, and backup.json says ${info.startLsn}`,
    );
  if (parent === undefined) {
    if (from !== null)
      throw damaged(`${file} belongs to an incremental backup whose parent is unknown`);
    return;
  }
  if (from === null)
    throw damaged(
      `${file} is of a full backup, and backup.json says that it builds on ${parent.info.label}`,
    );
  const before = parent.label.start;
  if (from.lsn === before.lsn && from.timeline === before.timeline) return;
  throw damaged(
    `${file} builds on a backup that began at ${formatLsn(from.lsn)} on timeline ${from.timeline}, and ${parent.info.label} began at ${formatLsn(before.lsn)} on timeline ${before.timeline}`,
  );
}

/**
 * Checks that the parent's end is in the child's timeline history. Otherwise the parent contains
 * changes that the child's server never had, and that the incremental backup does not undo.
 */
async function checkHistory(child: Descent, parent: Descent): Promise<void> {
  const end = { timeline: parent.info.timeline, lsn: parseLsn(parent.info.stopLsn) };
  const { dir, info, label } = child;
  const file = `pg_wal/${historyFileName(info.timeline)}`;
  const history =
    info.timeline === 1
      ? { timeline: 1, parents: [] }
      : parseHistory(
          info.timeline,
          (await reading(child, file)).toString('utf8'),
          `${dir}/${file}`,
        );
  if (isAncestor(history, end) && end.lsn <= label.start.lsn) return;
  throw damaged(
    `${dir}/${LABEL_FILE} begins at ${formatLsn(label.start.lsn)} on timeline ${label.start.timeline}, and ${parent.info.label}, on which it builds, ends at ${parent.info.stopLsn} on timeline ${parent.info.timeline}, which is not in its past`,
  );
}

/** Checks that each incremental file leads back to exactly one whole file. */
function checkFiles({ dir, manifest }: Descent, parent: Descent): void {
  const { files } = parent.manifest;
  for (const path of manifest.files.keys()) {
    const whole = standsFor(path);
    if (whole === null) continue;
    if (manifest.files.has(whole))
      throw damaged(`${dir}/${path} is a part of a file that the backup also has in full`);
    // In a full backup, such a name belongs to a stray file.
    if (!files.has(whole) && (parent.label.from === null || !files.has(path)))
      throw damaged(`${dir}/${path} is a part of a file that ${parent.info.label} does not have`);
  }
}

/** Throws PgorbitError `backup-damaged` with the name of the file if it is missing. */
export async function reading({ dir, get }: Generation, path: string): Promise<Buffer> {
  const bytes = await get(path);
  if (bytes === null) throw damaged(`${dir}/${path} is missing`);
  return bytes;
}
