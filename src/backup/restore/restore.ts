/** Restores a backup to a target: creates a data directory on which a server can be started. */
import { segmentsOf } from '../chain.ts';
import { noteGap } from '../gaps.ts';
import { basename, join } from 'node:path';
import { chmod, mkdir, rm } from '../../system/paths/fs.ts';
import { verifyBackup } from '../../engine/basebackup/verify.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { removeTree } from '../../system/files.ts';
import { readComplete } from '../archive/complete.ts';
import { endOfLastTransaction } from '../archive/end.ts';
import { combineBackups } from '../incremental/combine.ts';
import { FolderStore } from '../folder-store.ts';
import { type Generation, checkLineage, generationAt } from '../incremental/lineage.ts';
import type { SystemFolder } from '../repository.ts';
import { formatLsn, type Lsn } from '../../system/lsn.ts';
import { giveTo } from '../../system/os-user.ts';
import { reach } from '../../system/reach.ts';
import type { Chain } from '../chain.ts';
import {
  type StoredProblem,
  type Verdict,
  type VerifyOptions,
  checkData,
  outlineStored,
  verifyStored,
} from '../verify.ts';
import { type Destination, copyData } from './copy.ts';
import { overwriteData } from './delta.ts';
import { extractData, fetchData } from './fetch.ts';
import { detachFork, FORK_SETTINGS, makeFork, measureFork, type UnreadFiles } from './fork.ts';
import { HalfDropped, handOver, recover, type Recovered, type Recovery } from './recover.ts';
import { type Target, describeTarget, momentOf, positionOf, refuseTarget } from './target.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { withOwn } from '../../system/paths/held.ts';
import { withMemberFolder } from '../../volume/marker.ts';
import { isLeftOut } from '../database-files.ts';
import { inSession } from '../../engine/sql.ts';
import { makeSparseFiles, type Omission, requireWhole, withoutOmitted } from './partial.ts';

export interface RestoreOptions extends Recovery {
  verdict: Verdict;
  /** The member's folder, which must exist. The folder `data` is created in it. */
  dir: string;
  onProgress: (progress: RestoreProgress) => void;
  /** Further data directories, as of ascending positions before the target (fork.ts). */
  forks?: readonly ForkOrder[];
  /** Leaves databases out (partial.ts). If that fails, `onWhole` is called, and all are restored. */
  omission?: Omission | undefined;
  onWhole?: () => void;
  /** `dir` has data already, of which the files that equal the backup's stay (delta.ts). */
  delta?: boolean;
}

export interface ForkOrder {
  lsn: Lsn;
  /** A folder in `dir` that does not exist yet. The folder `data` is created in it. */
  dir: string;
  unread: UnreadFiles;
  /** Is told how many bytes will be copied, and may refuse. */
  admit: (bytes: number) => Promise<void>;
}

/** `done` and `total` are bytes in the first two steps, and WAL segments in the step `replay`. */
export type RestoreProgress = { step: 'compare' | 'copy' | 'replay'; done: number; total: number };

/**
 * Checks that a backup can be restored to the target. Throws PgorbitError `backup-damaged` with the
 * name of the file, and `target-unreachable`. Reads the whole backup if it consists of plain files in
 * a folder. Otherwise restoreData verifies the data after fetching them, so that they are read only
 * once. `options.reads` overrides that.
 */
export async function checkRestorable(
  system: SystemFolder,
  info: BackupInfo,
  target: Target,
  options: Omit<VerifyOptions, 'moment'> & { reads?: boolean },
): Promise<Verdict> {
  await refuseFuture(system, target);
  const inFolder = system.store.local('.') !== null && info.bundled === undefined;
  const verdict =
    (options.reads ?? inFolder)
      ? await verifyStored(system, info.label, { ...options, moment: momentOf(target) })
      : await outlineStored(system, info.label, undefined, momentOf(target));
  const damage = verdict.problems.find((problem) => problem.kind === 'backup');
  if (damage !== undefined) throw damaged(info, damage.message);
  if (verdict.chain === null)
    throw new PgorbitError('internal', 'a backup without problems has no WAL');
  refuseTarget(info, verdict.chain, target);
  const [needed] = damagedBefore(verdict, target);
  if (needed !== undefined)
    throw needed.path.endsWith('/wal') || needed.path.endsWith('.json')
      ? damaged(
          info,
          needed.message,
          `\`pgorbit restore --at ${formatLsn(verdict.chain.end)}\` restores what is there`,
        )
      : damaged(info, needed.message);
  return verdict;
}

/** The server's clock may be this far ahead of this machine's. */
const SKEW_MS = 600_000;

/** A wrong time zone would otherwise show only after all WAL was replayed. */
export async function refuseFuture(system: SystemFolder, target: Target): Promise<void> {
  if (target.kind !== 'time' || target.ms < Date.now() + SKEW_MS) return;
  const complete = await readComplete(system);
  if (complete !== null && target.ms > complete.at + SKEW_MS)
    throw new PgorbitError(
      'target-unreachable',
      `${describeTarget(target)} lies beyond the archived WAL, which is complete up to ${new Date(complete.at).toISOString()}`,
      { hint: 'it is in the future: check its time zone, or restore to latest' },
    );
}

/**
 * Problems with segments that certainly have to be replayed. If the position of the target is not
 * known in advance, replay fails when it reaches a damaged segment.
 */
function damagedBefore({ problems, chain }: Verdict, target: Target): StoredProblem[] {
  if (target.kind === 'latest') return problems;
  const position = positionOf(target) ?? 0n;
  const starts = new Map(chain && segmentsOf(chain).map(({ name, start }) => [name, start]));
  // The chain's end already says how much of an incomplete segment can be replayed.
  for (const name of chain?.missing ?? []) starts.delete(name);
  return problems.filter(({ path }) => {
    const start = starts.get(basename(path));
    return start !== undefined && start < position;
  });
}

function damaged(
  { label }: BackupInfo,
  message: string,
  hint = 'another backup may be sound: `pgorbit backup ls`, `pgorbit backup verify`',
): PgorbitError {
  return new PgorbitError('backup-damaged', `backup ${label} can't be restored: ${message}`, {
    hint,
  });
}

/**
 * @returns the timeline that the restored system begins. Throws PgorbitError `backup-damaged` with
 * the name of the file, and the errors of `recover`.
 */
export async function restoreData(options: RestoreOptions): Promise<Recovered> {
  const { system, verdict, dir, signal, onProgress, omission } = options;
  const { lineage, chain } = verdict;
  if (chain === null)
    throw new PgorbitError('internal', 'the WAL was not checked before the restore');
  const dataDir = join(dir, 'data');
  const sizes = withoutOmitted(lineage, omission).map(({ bytes }) => bytes);
  // An estimate: combined backups are about as large as the largest of them. If the backups have to
  // be fetched before they are combined, their sizes are added.
  const aside = lineage.length > 1 ? sizes.filter((_, at) => !isLocal(system, lineage[at]!)) : [];
  const bytes = [...aside, Math.max(...sizes)].reduce((sum, size) => sum + size, 0);
  const fill = async (to: string, kept?: ReadonlySet<string>, keptBytes = 0): Promise<void> => {
    await makeData(system, lineage, {
      to,
      signal,
      omitted: omission?.databases,
      kept,
      onProgress: (done) =>
        onProgress({ step: 'copy', done, total: Math.max(done, bytes - keptBytes) }),
    });
    if (omission !== undefined) await makeSparseFiles(to, omission);
    await handOver(to, options);
  };
  if (options.delta === true)
    await overwriteData(
      {
        ...options,
        lineage,
        onProgress: (done, total) => onProgress({ step: 'compare', done, total }),
      },
      fill,
    );
  else await withOwn(dir, (held) => fill(join(held, 'data')));
  const { forks = [] } = options;
  return recover({
    ...options,
    ...(forks.length > 0 && { settings: { ...options.settings, ...FORK_SETTINGS } }),
    pauses: forks.map((one) => ({ lsn: one.lsn, work: () => restoreFork(options, chain, one) })),
    dataDir,
    exchangeDir: join(dir, 'restore'),
    chain,
    onProgress: (done, total) => onProgress({ step: 'replay', done, total }),
    onDamage: (segment) => noteGap({ ...verdict.info, segment }),
    settle: async (connect) => {
      if (omission !== undefined)
        await inSession(connect('postgres'), (sql) => requireWhole(sql, omission));
      await options.settle(connect);
    },
  }).catch(async (error: unknown) => {
    if (error instanceof HalfDropped) {
      const end = await endOfLastTransaction(system, verdict.info, chain, error.replayed);
      return restoreAgain({ ...options, target: { kind: 'lsn', lsn: formatLsn(end) } });
    }
    // Some records lack the image of their page, as those of hash indexes. PostgreSQL stops at them.
    const isFinal = hasCode(error, 'usage', 'target-unreachable', 'backup-damaged', 'volume-full');
    if (omission === undefined || isFinal || signal.aborted) throw error;
    options.onWhole?.();
    const whole = await checkRestorable(system, verdict.info, options.target, { signal });
    return restoreAgain({ ...options, verdict: whole, omission: undefined });
  });
}

async function restoreAgain(options: RestoreOptions): Promise<Recovered> {
  if (options.delta === true) return restoreData(options);
  for (const name of ['data', ...(options.forks ?? []).map(({ dir }) => basename(dir))])
    await withMemberFolder(options.dir, (held) => removeTree(join(held, name)));
  return restoreData(options);
}

async function restoreFork(options: RestoreOptions, chain: Chain, order: ForkOrder): Promise<void> {
  const { account, signal } = options;
  const dataDir = join(order.dir, 'data');
  await mkdir(dataDir, { recursive: true });
  await chmod(order.dir, 0o755);
  await chmod(dataDir, 0o700);
  await giveTo(dataDir, account.user);
  const from = await reach(join(options.dir, 'data'), account.user);
  const fork = { from, to: await reach(dataDir, account.user), unread: order.unread };
  await order.admit(await account.run(measureFork, fork, { signal }));
  await account.run(makeFork, fork, { signal });
  await recover({
    ...options,
    dataDir,
    exchangeDir: join(order.dir, 'restore'),
    chain,
    target: { kind: 'lsn', lsn: formatLsn(order.lsn) },
    settings: { ...options.settings, ...FORK_SETTINGS },
    settle: async () => {},
    onProgress: () => {},
  });
  await account.run(detachFork, fork, { signal });
}

/** Whether the backup's files can be read where they are. */
export const isLocal = ({ store }: SystemFolder, { bundle }: Generation): boolean =>
  store.local('.') !== null && bundle === undefined;

/**
 * Creates the data directory. If several backups have to be combined, those that are not local are
 * first fetched to a folder beside the data directory.
 */
async function makeData(
  system: SystemFolder,
  lineage: readonly Generation[],
  target: Destination,
): Promise<void> {
  const { to } = target;
  const only = lineage.length === 1 ? lineage[0] : undefined;
  if (only === undefined) await combineFetched(system, lineage, target);
  else if (isLocal(system, only)) await copyData({ ...target, from: only.dir });
  else return fetchSound(system, only, only.info, target);
  const [broken] = await verifyBackup(to, {
    signal: target.signal,
    skip: (path) => isLeftOut(target, path),
  });
  if (broken !== undefined)
    throw new PgorbitError(
      'operation-failed',
      `the copy in ${to} differs from the backup: ${broken.message}`,
      { hint: 'check the disk and the memory of this host' },
    );
}

async function combineFetched(
  system: SystemFolder,
  lineage: readonly Generation[],
  target: Destination,
): Promise<void> {
  const aside = `${target.to}.fetched`;
  try {
    await mkdir(aside, { mode: 0o700 });
    const store = new FolderStore(aside);
    const fetched: Generation[] = [];
    let before = 0;
    const onProgress = (done: number): void => target.onProgress(before + done);
    for (const one of lineage) {
      if (isLocal(system, one)) {
        fetched.push(one);
        continue;
      }
      await fetchSound(system, one, lineage.at(-1)!.info, {
        ...target,
        to: join(aside, one.info.label),
        onProgress,
      });
      before += one.info.bytes;
      fetched.push(generationAt(store, one.info.label, one.info));
    }
    // This check names the files in the store in its messages, not the fetched ones.
    await checkLineage(lineage.map((one, i) => ({ ...one, get: fetched[i]!.get })));
    await combineBackups({ ...target, lineage: fetched, onProgress });
  } finally {
    await rm(aside, { recursive: true, force: true });
  }
}

/** Fetches a backup and verifies the fetched files, so that each object is read only once. */
async function fetchSound(
  system: SystemFolder,
  one: Generation,
  wanted: BackupInfo,
  target: Destination,
): Promise<void> {
  const folders = one.info.folders ?? [];
  const { bundle } = one;
  if (bundle !== undefined)
    return extractData({ ...target, bundle, from: one.dir, folders }).catch((error: unknown) => {
      throw hasCode(error, 'backup-damaged') ? damaged(wanted, error.message) : error;
    });
  await fetchData({
    ...target,
    store: system.store,
    from: system.dataKey(one.info.label),
    folders,
  });
  const [problem] = await checkData(
    system,
    one,
    { signal: target.signal, omitted: target.omitted, kept: target.kept },
    target.to,
  );
  if (problem !== undefined) throw damaged(wanted, problem.message);
}
