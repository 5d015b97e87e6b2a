/** A backup while it is being written to a repository, as plain files or bundled. */
import { MANIFEST_FILE } from '../engine/basebackup/manifest.ts';
import type { BackupTarget } from '../engine/basebackup/target.ts';
import { PgorbitError } from '../system/errors.ts';
import { INFO_FILE, encodeInfo, labelOf, sha256 } from './info.ts';
import { BundleTarget } from './pack/target.ts';
import { beginAttempt, continueAttempt, endAttempt, findUnfinished } from './pack/unfinished.ts';
import { requireZstd } from './pack/zstd.ts';
import type { SystemFolder } from './repository.ts';
import { beside, nameOf } from './store.ts';
import { sumOfPieces } from './sums.ts';
import type { BackupInfo } from '../contract/backups.ts';

/** How a backup is bundled. */
export interface Bundling {
  /** The level of compression, or null. */
  zstd: number | null;
}

type Stored = Pick<BackupInfo, 'format' | 'manifestSha256' | 'wal' | 'folders' | 'bundled'>;

export interface Draft {
  label: string;
  /** The key of the unpublished folder. */
  folder: string;
  target: BackupTarget;
  /** Whether it continues an interrupted backup, whose label it has. */
  continues: boolean;
  /** Whether the next backup can continue this one if it fails. */
  canContinue: boolean;
  /** Called after the copy. `reusedBytes` did not have to be stored again. */
  finish(): Promise<{ stored: Stored; reusedBytes: number }>;
  /** Makes it a backup. `check` throws if this process may not do so any more. */
  publish(info: BackupInfo, check: () => Promise<void>): Promise<void>;
  close(): Promise<void>;
}

/**
 * These files would make a server that is started on the backup a standby, or begin a targeted
 * recovery. They are left out of the backup. pg_verifybackup ignores them, too.
 */
const SIGNALS = ['standby.signal', 'recovery.signal'];

/** The caller must hold the lock of `system`. An interrupted backup is continued or removed. */
export async function beginDraft(
  system: SystemFolder,
  wanted: { kind: BackupInfo['kind']; at: Date; bundling: Bundling | null },
  signal: AbortSignal,
): Promise<Draft> {
  const { store } = system;
  const { kind, at, bundling } = wanted;
  const compressed = (bundling?.zstd ?? null) !== null;
  if (compressed) requireZstd();
  const left = await findUnfinished(store, system.key('backups'));
  if (left !== null) {
    if (bundling !== null && left.compressed === compressed && left.label.includes(`-${kind}`)) {
      const stored = await continueAttempt(store, left.folder);
      return bundledDraft(system, { ...left, ...bundling, stored, signal });
    }
    await system.remove(left.label);
  }
  const label = await freeLabel(system, at, kind, left?.label);
  const folder = await store.begin(system.key('backups', label));
  if (bundling === null) return plainDraft(system, label, folder, signal);
  const { salt } = await beginAttempt(store, folder, compressed);
  return bundledDraft(system, { ...bundling, label, folder, salt, stored: new Map(), signal });
}

function plainDraft(
  system: SystemFolder,
  label: string,
  folder: string,
  signal: AbortSignal,
): Draft {
  const { store } = system;
  const data = `${folder}/data`;
  const target = store.target(data, signal);
  return {
    label,
    folder,
    target,
    continues: false,
    canContinue: false,
    async finish() {
      for (const name of SIGNALS) await store.delete(`${data}/${name}`);
      const wal: BackupInfo['wal'] = [];
      for (const { key } of await store.list(`${data}/pg_wal`))
        wal.push({ name: nameOf(key), ...(await sumOfPieces(store.read(key, signal))) });
      const manifestSha256 = sha256((await store.get(`${data}/${MANIFEST_FILE}`)) ?? '');
      const { folders } = target;
      return {
        stored: { format: 1, manifestSha256, wal, ...(folders && { folders }) },
        reusedBytes: 0,
      };
    },
    async publish(info, check) {
      await check();
      await store.put(`${folder}/${INFO_FILE}`, encodeInfo(info));
      await check();
      await store.publish(system.key('backups', label));
    },
    async close() {},
  };
}

function bundledDraft(
  system: SystemFolder,
  options: Bundling & {
    label: string;
    folder: string;
    salt: string;
    stored: ReadonlyMap<string, number>;
    signal: AbortSignal;
  },
): Draft {
  const { store } = system;
  const { label, folder } = options;
  const target = new BundleTarget({ ...options, store, without: SIGNALS });
  const key = system.key('backups', label);
  return {
    label,
    folder,
    target,
    continues: options.stored.size > 0,
    canContinue: true,
    async finish() {
      const { fields, reusedBytes } = await target.finish();
      return { stored: { format: 2, ...fields, folders: target.folders }, reusedBytes };
    },
    async publish(info, check) {
      await check();
      // The process that began this backup may only have been suspended. The first of the two wins.
      if (!(await store.create(`${folder}/${INFO_FILE}`, encodeInfo(info))))
        throw new PgorbitError('locked', `another process has completed the backup ${label}`, {
          hint: 'run it again',
        });
      await check();
      await store.publish(key);
      // The backup is complete even if these files stay. They are removed with it.
      await Promise.allSettled([target.deleteUnused(key), endAttempt(store, key)]);
    },
    close: () => target.close(),
  };
}

async function freeLabel(
  system: SystemFolder,
  at: Date,
  kind: BackupInfo['kind'],
  removed: string | undefined,
): Promise<string> {
  const taken = new Set([...(await system.labels()), removed]);
  const label = labelOf(at, kind);
  for (let number = 1; number < 100; number++) {
    const wanted = number === 1 ? label : `${label}-${number}`;
    // The name of a backup that has failed stays reserved by this mark.
    const mark = beside(system.key('backups', wanted), 'gone');
    if (!taken.has(wanted) && (await system.store.stat(mark)) === null) return wanted;
  }
  throw new PgorbitError(
    'operation-failed',
    `${label} and all similar names are taken in ${system.path('backups')}`,
  );
}
