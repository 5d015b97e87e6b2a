/** Takes a full or an incremental backup of a running server, and stores it in a repository. */
import { type BaseBackupProgress, baseBackup } from '../engine/basebackup/basebackup.ts';
import { MANIFEST_FILE } from '../engine/basebackup/manifest.ts';
import { PgorbitError } from '../system/errors.ts';
import { type ArchiveSource, withSource } from './archive/session.ts';
import { explainStore } from './folder-store.ts';
import { generationAt } from './incremental/lineage.ts';
import {
  askForIncremental,
  checkMade,
  chooseParent,
  explainRefusal,
} from './incremental/parent.ts';
import { INFO_FILE, encodeInfo, labelOf, sha256 } from './info.ts';
import { nameOf, type Store } from './store.ts';
import { SystemFolder } from './repository.ts';
import type { Lsn } from '../system/lsn.ts';
import type { WalPoint } from '../wal/history.ts';
import { identifyServer } from '../wal/receive.ts';
import { sumOfPieces } from './sums.ts';
import type { BackupInfo } from '../contract/backups.ts';

export interface TakeOptions {
  store: Store;
  cluster: string;
  group: string;
  /** The user needs the REPLICATION attribute. The member may be a standby. */
  source: ArchiveSource;
  checkpoint: 'fast' | 'spread';
  /**
   * Null for a full backup. For an incremental backup, `from` is the label of the backup on which
   * it builds; null selects the newest suitable backup.
   */
  incremental: { from: string | null } | null;
  /** Bytes per second; null for no limit. */
  rate: number | null;
  /** The PostgreSQL settings in the group's manifest. They are stored with the backup. */
  settings: Record<string, string>;
  /** The group's rules for pg_hba.conf and pg_ident.conf, which are stored as well. */
  access?: Pick<BackupInfo, 'hba' | 'ident'>;
  /** The current time by the server's clock. The target time of a restore is compared with it. */
  serverNow: () => Promise<Date>;
  /** Called with the backup on which an incremental backup builds, as soon as it is chosen. */
  onParent?: (parent: BackupInfo) => void;
  onProgress: (progress: BaseBackupProgress) => void;
  /**
   * Called when the data have been copied. The backup also gets the WAL up to `until`, and
   * `sharded` is stored with it.
   */
  extend?: (end: WalPoint) => Promise<{ until: Lsn } & Pick<BackupInfo, 'sharded'>>;
  signal: AbortSignal;
}

const CONNECT_MS = 10_000;

/**
 * These files would make a server that is started on the backup a standby, or begin a targeted
 * recovery. They are removed from the backup. pg_verifybackup ignores them, too.
 */
const SIGNALS = ['standby.signal', 'recovery.signal'];

/**
 * Resolves when the backup is complete and durable in the repository. If it fails, no incomplete
 * backup is visible. Throws PgorbitError `needs-full-backup`, `no-such-backup` and `backup-damaged`
 * (about the backup on which an incremental one should build), `locked`, `volume-full`,
 * `host-unreachable`, `permission`, `setting-refused`, `operation-failed`, or the reason with which
 * the signal was aborted.
 */
export async function takeBackup(
  options: TakeOptions,
): Promise<{ system: SystemFolder; info: BackupInfo }> {
  const { store, cluster, group, source } = options;
  const login = { ...source, applicationName: 'pgorbit backup', timeoutMs: CONNECT_MS };
  const { identity, history } = await withSource(login, options.signal, async (client) => {
    const server = await identifyServer(client);
    if (options.incremental === null) return { identity: server, history: null };
    return { identity: server, history: await askForIncremental(client, source.member, server) };
  });
  const system = SystemFolder.of(store, cluster, group, identity.systemIdentifier);
  const held = await system.lock(`a backup of ${cluster}`);
  const signal = AbortSignal.any([options.signal, held.lost]);
  try {
    const parent =
      options.incremental === null || history === null
        ? null
        : await chooseParent(system, history, options.incremental.from);
    const on = parent?.lineage.at(-1)?.info;
    if (on !== undefined) options.onParent?.(on);
    const kind = on === undefined ? 'full' : 'incremental';
    const startedAt = await options.serverNow();
    const label = await freeLabel(system, startedAt, kind);
    const key = system.key('backups', label);
    try {
      const fresh = await store.begin(key);
      const data = `${fresh}/data`;
      const target = store.target(data, signal);
      const { extend } = options;
      let extended: Pick<BackupInfo, 'sharded'> = {};
      const result = await baseBackup({
        source: { ...source, applicationName: 'pgorbit backup' },
        dir: store.path(data),
        target,
        checkpoint: options.checkpoint,
        rate: options.rate,
        wal: true,
        label: `pgorbit ${label}`,
        onProgress: options.onProgress,
        signal,
        ...(extend && {
          async extend(end) {
            const { until, ...more } = await extend(end);
            extended = more;
            return until;
          },
        }),
        ...(parent === null ? {} : { parentManifest: parent.manifest }),
      }).catch((error: unknown) => {
        throw on === undefined ? error : explainRefusal(error, source.member, on.label);
      });
      for (const name of SIGNALS) await store.delete(`${data}/${name}`);
      const info: BackupInfo = {
        format: 1,
        label,
        kind,
        ...(on === undefined
          ? {}
          : { parent: { label: on.label, manifestSha256: on.manifestSha256 } }),
        cluster,
        group,
        systemIdentifier: identity.systemIdentifier,
        source: source.member,
        version: identity.version,
        major: identity.major,
        segmentSize: identity.segmentSize,
        timeline: result.timeline,
        startLsn: result.startLsn,
        stopLsn: result.endLsn,
        startedAt: startedAt.toISOString(),
        stoppedAt: (await options.serverNow()).toISOString(),
        bytes: result.bytes,
        manifestSha256: sha256((await store.get(`${data}/${MANIFEST_FILE}`)) ?? ''),
        wal: await walOf(store, `${data}/pg_wal`, signal),
        settings: options.settings,
        ...options.access,
        ...extended,
        ...(target.folders === undefined ? {} : { folders: target.folders }),
      };
      if (parent !== null) await checkMade([...parent.lineage, generationAt(store, data, info)]);
      signal.throwIfAborted();
      await store.put(`${fresh}/${INFO_FILE}`, encodeInfo(info));
      signal.throwIfAborted();
      held.check();
      await store.publish(key);
      return { system, info };
    } catch (error) {
      // If the removal fails too, the next backup removes the remaining files.
      await store.remove(key).catch(() => {});
      throw explainBreak(explainStore(error, store.path(key)));
    }
  } finally {
    await held.release();
  }
}

/** Rewords the error for a lost connection to say that the backup failed and was discarded. */
function explainBreak(error: unknown): unknown {
  if (!(error instanceof PgorbitError) || error.code !== 'host-unreachable') return error;
  return new PgorbitError('host-unreachable', `the backup broke off: ${error.message}`, {
    hint: 'nothing of it was kept; run it again once the server answers (`pgorbit status`)',
    cause: error,
  });
}

async function freeLabel(
  system: SystemFolder,
  at: Date,
  kind: BackupInfo['kind'],
): Promise<string> {
  const taken = await system.labels();
  const label = labelOf(at, kind);
  for (let number = 1; number < 100; number++) {
    const wanted = number === 1 ? label : `${label}-${number}`;
    if (!taken.includes(wanted)) return wanted;
  }
  throw new PgorbitError(
    'operation-failed',
    `${label} and all similar names are taken in ${system.path('backups')}`,
  );
}

async function walOf(
  store: Store,
  folder: string,
  signal: AbortSignal,
): Promise<BackupInfo['wal']> {
  const found: BackupInfo['wal'] = [];
  for (const { key } of await store.list(folder))
    found.push({ name: nameOf(key), ...(await sumOfPieces(store.read(key, signal))) });
  return found.sort((a, b) => (a.name < b.name ? -1 : 1));
}
