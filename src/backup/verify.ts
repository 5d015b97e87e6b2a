/** Checks a backup and the WAL that was archived after it, file by file. */
import { basename, dirname } from 'node:path';
import { MANIFEST_FILE } from '../engine/basebackup/manifest.ts';
import { verifyBackup, verifyFiles } from '../engine/basebackup/verify.ts';
import { errnoOf, PgorbitError, hasCode } from '../system/errors.ts';
import { parseHistoryFileName } from '../wal/history.ts';
import { readComplete } from './archive/complete.ts';
import { lostEnd, withExactEnd } from './archive/end.ts';
import { PARTIAL } from './archive/writer.ts';
import { ArchiveIndex } from './archive-index.ts';
import { type Chain, segmentsOf, walChain } from './chain.ts';
import { FolderStore } from './folder-store.ts';
import { noteGap } from './gaps.ts';
import { HEADERS } from './incremental/header.ts';
import { readHorizon } from './holdings.ts';
import { type Generation, checkLineage, generationIn, lineageOf } from './incremental/lineage.ts';
import { sha256 } from './info.ts';
import type { SystemFolder } from './repository.ts';
import type { Moment } from './restore/abandoned.ts';
import { StoredFiles } from './stored-files.ts';
import { sumOf, sumOfPieces } from './sums.ts';
import type { BackupInfo } from '../contract/backups.ts';
import { isLeftOut, type LeftOut } from './database-files.ts';

export interface StoredProblem {
  /** The full path of the file. */
  path: string;
  /**
   * A `backup` problem makes the backup unusable. A `wal` problem concerns WAL after the backup's
   * end: the backup can still be restored to an earlier position.
   */
  kind: 'backup' | 'wal';
  /** One sentence that names the file. */
  message: string;
}

export interface Verdict {
  info: BackupInfo;
  /**
   * The backups from the full backup to the checked backup. If an ancestor is missing, the list
   * contains only the checked backup.
   */
  lineage: readonly Generation[];
  /** Null if it can't be determined which WAL belongs to the backup. */
  chain: Chain | null;
  problems: StoredProblem[];
}

export interface VerifyOptions extends LeftOut {
  /** Selects the timeline whose WAL is checked. Default: the present one. */
  moment?: Moment;
  signal?: AbortSignal;
  /** Called with the number of bytes read so far, and the total. */
  onProgress?: (done: number, total: number) => void;
}

/**
 * Reads and checks a backup, all backups on which it builds, and the WAL that follows it. A file
 * that can't be read is reported as a problem. Throws only PgorbitError `no-such-backup`,
 * `backup-damaged` (for backup.json itself), the error of an unreachable store, or the reason with
 * which the signal was aborted.
 */
export async function verifyStored(
  system: SystemFolder,
  label: string,
  options: VerifyOptions = {},
): Promise<Verdict> {
  const verdict = await outlineStored(system, label, options);
  const { info, chain, problems } = verdict;
  if (chain !== null) problems.push(...(await checkArchive(system, info, chain, options)));
  return verdict;
}

/**
 * Checks a backup without reading its data and WAL segments: whether all backups on which it builds
 * exist, and whether any WAL segment file is missing. A restore from a store that is not a folder
 * begins with this check, and verifies the data after fetching them, so that each file is read only
 * once. Throws the same errors as verifyStored.
 * @param data if given, the data files are read and checked too
 */
export async function outlineStored(
  system: SystemFolder,
  label: string,
  data?: VerifyOptions,
  moment: Moment | undefined = data?.moment,
): Promise<Verdict> {
  const info = await system.info(label);
  const problems: StoredProblem[] = [];
  const noteDamage = (error: unknown): null => {
    if (!hasCode(error, 'backup-damaged', 'wal-invalid')) throw error;
    problems.push({ path: system.path('backups', label), kind: 'backup', message: error.message });
    return null;
  };
  const alone = [generationIn(system.store, system.key('backups', info.label), info)];
  const lineage = (await lineageOf(system, info).catch(noteDamage)) ?? alone;
  if (data !== undefined) {
    problems.push(...(await checkAll(system, lineage, data)));
    if (lineage.length > 1 && problems.length === 0) await checkLineage(lineage).catch(noteDamage);
  }
  const complete = await readComplete(system).catch((error: unknown) => {
    if (!hasCode(error, 'backup-damaged', 'state-corrupt')) throw error;
    problems.push({ path: system.path('complete.json'), kind: 'wal', message: error.message });
    return null;
  });
  const whole = await chainOf(system, info, moment).catch((error: unknown) => {
    if (!hasCode(error, 'backup-damaged', 'wal-invalid')) throw error;
    problems.push({ path: system.path('wal'), kind: 'backup', message: error.message });
    return null;
  });
  if (whole === null) return { info, lineage, chain: null, problems };
  const chain = await withExactEnd(system, info, whole);
  const lost = await lostEnd(system, whole, complete);
  if (lost !== null) {
    noteGap(info);
    problems.push({ path: system.path('wal'), kind: 'wal', message: lost });
  }
  for (const name of chain.missing) {
    const path = system.path('wal', name);
    const message = `${path} is missing: WAL that was archived later can't be replayed without it`;
    problems.push({ path, kind: 'wal', message });
  }
  return { info, lineage, chain, problems };
}

/** Checks the files of each backup of a lineage. */
async function checkAll(
  system: SystemFolder,
  lineage: readonly Generation[],
  options: VerifyOptions,
): Promise<StoredProblem[]> {
  const problems: StoredProblem[] = [];
  const total = lineage.reduce((sum, one) => sum + one.info.bytes, 0);
  let before = 0;
  for (const one of lineage) {
    const onProgress = (done: number): void =>
      options.onProgress?.(before + done, Math.max(total, before + done));
    problems.push(...(await checkData(system, one, { ...options, onProgress })));
    before += one.info.bytes;
  }
  return problems;
}

/**
 * Determines the WAL that follows a backup, by the names of the archived files and the timeline
 * histories. For several backups, `system` should be a snapshot.
 */
export async function chainOf(
  system: SystemFolder,
  info: BackupInfo,
  moment?: Moment,
): Promise<Chain> {
  const own = info.wal.map(({ name }) => name);
  const { archive, archivedHistories } = await system.once('index', async () => {
    const names = await system.archived();
    return {
      archivedHistories: await readHistories(names, (name) =>
        system.store.get(system.key('wal', name)),
      ),
      archive: new ArchiveIndex(names, await readHorizon(system)),
    };
  });
  const { get } = generationIn(system.store, system.key('backups', info.label), info);
  const ownHistories = await system.once(`histories ${info.label}`, () =>
    readHistories(own, (name) => get(`pg_wal/${name}`)),
  );
  const histories = new Map([...ownHistories, ...archivedHistories]);
  const isStored = (name: string): Promise<boolean> =>
    system.once(`has ${name}`, async () => !!(await system.store.stat(system.key('wal', name))));
  for (;;) {
    const chain = walChain({ backup: info, own, archive, histories, moment });
    const [first] = chain.missing;
    if (first === undefined) return chain;
    // A list is not made in an instant, and may lack a segment that has arrived meanwhile.
    if (archive.has(first) || !(await isStored(first))) {
      noteGap(info);
      return chain;
    }
    archive.add(first);
  }
}

/** The text of the history files among `names`, by timeline. */
async function readHistories(
  names: readonly string[],
  read: (name: string) => Promise<Buffer | null>,
): Promise<Map<number, string>> {
  const histories = new Map<number, string>();
  for (const name of names) {
    const timeline = parseHistoryFileName(name);
    const text = timeline === null ? null : await read(name);
    if (timeline !== null && text !== null) histories.set(timeline, text.toString('utf8'));
  }
  return histories;
}

/**
 * Checks the data files against the backup manifest, and the manifest and the WAL against
 * backup.json.
 * @param copy is a folder with a fetched copy of the data, which is checked instead. Messages still
 * name the files in the store.
 */
export async function checkData(
  system: SystemFolder,
  { info, bundle }: Generation,
  options: VerifyOptions,
  copy: string | null = null,
): Promise<StoredProblem[]> {
  // The pieces were compared with the manifest when they arrived, and are named after their content.
  if (bundle !== undefined)
    return (await bundle.check(options)).map((problem) => ({ ...problem, kind: 'backup' }));
  const dir = system.dataDir(info.label);
  const store = copy === null ? system.store : new FolderStore(dirname(copy));
  const data = copy === null ? system.dataKey(info.label) : basename(copy);
  const local = store.local(data);
  const problems: StoredProblem[] = [];
  const add = (path: string, message: string): void =>
    void problems.push({ path, kind: 'backup', message });
  const manifest = await store.get(`${data}/${MANIFEST_FILE}`).catch(() => null);
  if (manifest !== null && sha256(manifest) !== info.manifestSha256)
    add(
      `${dir}/${MANIFEST_FILE}`,
      `${dir}/${MANIFEST_FILE} is not the one that was written with the backup`,
    );
  const reading = {
    ...options,
    skip: (path: string) => isLeftOut(options, path),
    ...(info.kind === 'incremental' && { starts: HEADERS }),
  };
  const differences =
    local === null
      ? await verifyFiles(new StoredFiles(store, data), reading)
      : await verifyBackup(local, reading);
  for (const problem of differences) add(`${dir}/${problem.path}`, `${dir}: ${problem.message}`);
  for (const { name, size, crc32c } of info.wal) {
    const file = `${dir}/pg_wal/${name}`;
    try {
      const found = await sumOfPieces(store.read(`${data}/pg_wal/${name}`, options.signal));
      if (found.size !== size) add(file, `${file} has ${found.size} bytes, and had ${size}`);
      else if (found.crc32c !== crc32c)
        add(file, `${file} was changed: its CRC32C is ${found.crc32c}, and was ${crc32c}`);
    } catch (error) {
      options.signal?.throwIfAborted();
      if (error instanceof PgorbitError) throw error;
      add(
        file,
        errnoOf(error) === 'ENOENT'
          ? `${file} is missing`
          : `${file} cannot be read: ${(error as Error).message}`,
      );
    }
  }
  return problems;
}

async function checkArchive(
  system: SystemFolder,
  info: BackupInfo,
  chain: Chain,
  options: VerifyOptions,
): Promise<StoredProblem[]> {
  const problems: StoredProblem[] = [];
  // Without the WAL that was written during the backup, a restored server can't become consistent.
  const own = new Set(info.wal.map(({ name }) => name));
  let newest: string | undefined;
  for (const segment of segmentsOf(chain)) {
    options.signal?.throwIfAborted();
    if (!segment.archived) continue;
    // An incomplete segment has no checksum, but it may fail to decrypt or to decompress.
    const problem = await (
      segment.partial
        ? system.wal(`${segment.name}${PARTIAL}`).then(() => null)
        : checkSegment(system, segment.name)
    ).catch((error: unknown) => {
      if (!hasCode(error, 'backup-damaged')) throw error;
      return error.message;
    });
    if (problem === null) continue;
    if (!segment.partial) newest = segment.name;
    problems.push({
      path: system.path('wal', segment.name),
      kind: own.has(segment.name) ? 'backup' : 'wal',
      message: problem,
    });
  }
  if (newest !== undefined) noteGap({ ...info, segment: newest });
  return problems;
}

/**
 * Verifies the checksum of an archived segment. Returns one sentence that names the segment and the
 * problem, or null.
 */
export async function checkSegment(
  system: SystemFolder,
  name: string,
  content?: Buffer,
): Promise<string | null> {
  const file = system.path('wal', name);
  const bytes = content ?? (await system.wal(name));
  if (bytes === null) return `${file} is missing`;
  const sum = (await system.store.get(system.key('sums', name)))?.toString('latin1').trim();
  if (sum === undefined) return `${system.path('sums', name)}, the checksum of ${file}, is missing`;
  const actual = sumOf(bytes);
  return actual === sum ? null : `${file} was changed: its CRC32C is ${actual}, and was ${sum}`;
}
