/** Takes a full or an incremental backup of a running server, and stores it in a repository. */
import { type BaseBackupProgress, baseBackup } from '../engine/basebackup/basebackup.ts';
import { hasCode, PgorbitError } from '../system/errors.ts';
import { type ArchiveSource, historyOf, withSource } from './archive/session.ts';
import { beginDraft, type Bundling } from './draft.ts';
import { explainStore } from './folder-store.ts';
import { generationIn } from './incremental/lineage.ts';
import {
  askForIncremental,
  checkMade,
  chooseParent,
  explainRefusal,
} from './incremental/parent.ts';
import { doubtAbout } from './left-behind.ts';
import { noteTimelines } from './origins.ts';
import { claimSystem, takeOverSystem, type Writer } from './owner.ts';
import type { Held, Store } from './store.ts';
import { SystemFolder } from './repository.ts';
import { sleep } from '../system/lifecycle.ts';
import type { Lsn } from '../system/lsn.ts';
import type { WalPoint } from '../wal/history.ts';
import { identifyServer } from '../wal/receive.ts';
import type { BackupInfo } from '../contract/backups.ts';

export interface TakeOptions {
  store: Store;
  cluster: string;
  clusterId: string;
  /**
   * Present if this cluster takes the place of the one that has written to the repository so far. It
   * is called first, with the reason why this cluster may lack commits of that one, and may refuse.
   */
  takeOver?: ((doubt: string | null) => Promise<void>) | undefined;
  group: string;
  /** The user needs the REPLICATION attribute. The member may be a standby. */
  source: ArchiveSource;
  checkpoint: 'fast' | 'spread';
  /**
   * Null for a full backup. For an incremental backup, `from` is the label of the backup on which
   * it builds; null selects the newest suitable backup.
   */
  incremental: { from: string | null } | null;
  /** Without this, the backup consists of plain files, unless the repository is encrypted. */
  bundling?: Bundling | null | undefined;
  isScheduled?: boolean | undefined;
  /** Called if another backup has to wait for a scheduled one. */
  onWait?: () => void;
  /** Called with the label of an interrupted backup that this one continues. */
  onContinue?: (label: string) => void;
  /** Bytes per second; null for no limit. */
  rate: number | null;
  /** The PostgreSQL settings in the group's manifest. They are stored with the backup. */
  settings: Record<string, string>;
  /** The group's rules for pg_hba.conf and pg_ident.conf and its superuser, which are stored as well. */
  access?: Pick<BackupInfo, 'hba' | 'ident' | 'superuser'>;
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
const SCHEDULED = 'a scheduled backup';
const POLL_MS = 1_000;

/** A scheduled backup begins unasked, for example after `up`, and must not fail the next command. */
async function lockFor(
  system: SystemFolder,
  { cluster, isScheduled, onWait, signal }: TakeOptions,
): Promise<Held> {
  if (isScheduled === true) return system.lock(SCHEDULED);
  for (; ; await sleep(POLL_MS, signal)) {
    signal.throwIfAborted();
    try {
      return await system.lock(`a backup of ${cluster}`);
    } catch (error) {
      if (!hasCode(error, 'locked') || error.subject !== SCHEDULED) throw error;
      onWait?.();
    }
  }
}

/**
 * Resolves when the backup is complete and durable in the repository. If it fails, no incomplete
 * backup is visible. Throws PgorbitError `needs-full-backup`, `no-such-backup` and `backup-damaged`
 * (about the backup on which an incremental one should build), `unsafe`, `locked`, `volume-full`,
 * `host-unreachable`, `permission`, `setting-refused`, `operation-failed`, or the reason with which
 * the signal was aborted.
 */
export async function takeBackup(
  options: TakeOptions,
): Promise<{ system: SystemFolder; info: BackupInfo; reusedBytes: number }> {
  const { store, cluster, group, source, takeOver } = options;
  const login = { ...source, applicationName: 'pgorbit backup', timeoutMs: CONNECT_MS };
  const { identity, history } = await withSource(login, options.signal, async (client) => {
    const server = await identifyServer(client);
    if (options.incremental === null) return { identity: server, history: null };
    return { identity: server, history: await askForIncremental(client, source.member, server) };
  });
  const system = SystemFolder.of(store, cluster, group, identity.systemIdentifier);
  const writer: Writer = {
    clusterId: options.clusterId,
    history: () => withSource(login, options.signal, (client) => historyOf(client, identity)),
  };
  // The lock would remove what an interrupted backup of the owner has left.
  if (takeOver === undefined) await claimSystem(system, writer);
  const held = await lockFor(system, options);
  const signal = AbortSignal.any([options.signal, held.lost]);
  try {
    if (takeOver !== undefined)
      await takeOverSystem(system, writer, async (changesOwner) =>
        takeOver(changesOwner ? await doubtAbout(system, await writer.history()) : null),
      );
    await noteTimelines(system, options.clusterId, await writer.history());
    const parent =
      options.incremental === null || history === null
        ? null
        : await chooseParent(system, history, options.incremental.from);
    const on = parent?.lineage.at(-1)?.info;
    if (on !== undefined) options.onParent?.(on);
    const kind = on === undefined ? 'full' : 'incremental';
    const startedAt = await options.serverNow();
    const bundling = options.bundling ?? (store.encryption === undefined ? null : { zstd: null });
    const draft = await beginDraft(system, { kind, at: startedAt, bundling }, signal);
    const { label, target } = draft;
    const key = system.key('backups', label);
    try {
      if (draft.continues) options.onContinue?.(label);
      const { extend } = options;
      let extended: Pick<BackupInfo, 'sharded'> = {};
      const result = await baseBackup({
        source: { ...source, applicationName: 'pgorbit backup' },
        dir: target.where,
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
      const { stored, reusedBytes } = await draft.finish();
      const { format, ...files } = stored;
      const info: BackupInfo = {
        format,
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
        ...files,
        settings: options.settings,
        ...options.access,
        ...extended,
      };
      if (parent !== null)
        await checkMade([...parent.lineage, generationIn(store, draft.folder, info)]);
      await draft.publish(info, async () => {
        signal.throwIfAborted();
        await held.check();
      });
      return { system, info, reusedBytes };
    } catch (cause) {
      const error = explainStore(cause, store.path(key));
      // A full repository needs the space for WAL. After a lost lock, the folder may be another's.
      const stays =
        draft.canContinue &&
        (held.lost.aborted || !hasCode(error, 'volume-full', 'needs-full-backup'));
      // If the removal fails too, the next backup removes the remaining files.
      if (!stays) await store.remove(key).catch(() => {});
      throw explainBreak(error, stays);
    } finally {
      await draft.close();
    }
  } finally {
    await held.release();
  }
}

/** Rewords the error for a lost connection to say that the backup failed, and what is left of it. */
function explainBreak(error: unknown, stays: boolean): unknown {
  if (!hasCode(error, 'host-unreachable')) return error;
  return new PgorbitError('host-unreachable', `the backup broke off: ${error.message}`, {
    hint: `${stays ? 'the next one continues it if it is of the same kind' : 'nothing of it was kept'}; run it again once the server answers (\`pgorbit status\`)`,
    cause: error,
  });
}
