/** Fills a copy (backup/copy/copy.ts) from a running server: by a clone, or by a base backup. */
import { join } from 'node:path';
import type { Copy, CopyStart } from '../../backup/copy/copy.ts';
import type { Marker } from '../../contract/member-files.ts';
import type { BaseBackupOptions, BaseBackupProgress } from '../../engine/basebackup/basebackup.ts';
import { openDataDirectory } from '../../engine/data-directory.ts';
import type { DrillResult } from '../../model/report.ts';
import { PgorbitError } from '../../system/errors.ts';
import { reach } from '../../system/reach.ts';
import type { Volume } from '../../volume/volume.ts';
import { CHECKPOINT_MS, type PostgresClient } from './client.ts';
import { changeRestored, openRestore, restoreCommand, writeRestoreScript } from './restore.ts';
import { requireRoom } from '../../model/space.ts';
import { diskAt } from '../../system/disk-space.ts';

export interface CopySource {
  /** Opens a superuser's session. */
  connect(): PostgresClient;
  /** How a base backup reaches the server. */
  replication: BaseBackupOptions['source'];
  /** The member's folder, if it is on the copy's volume. */
  dir: string | null;
}

export interface CopyOrder {
  volume: Volume;
  marker: Marker;
  onProgress?: (progress: BaseBackupProgress) => void;
  signal: AbortSignal;
}

/** Whether a copy on this volume shares its blocks with a member that is there, too. */
export const canClone = ({ driver }: Volume): boolean => driver !== 'copy';

/**
 * Creates the copy's folder with the data of a standby, for Copy.recover().
 * @throws `volume-full` if the copy would leave too little space
 */
export async function copyOf(
  source: CopySource,
  copy: Copy,
  { volume, marker, onProgress = () => undefined, signal }: CopyOrder,
): Promise<{ how: DrillResult['how']; wal?: CopyStart['wal'] }> {
  const { dir, runDir } = copy.place;
  const data = openDataDirectory(copy.account, copy.dataDir);
  const from = canClone(volume) ? source.dir : null;
  const server = source.connect();
  const patient = { timeoutMs: CHECKPOINT_MS };
  try {
    const [size] = await server.query<{ bytes: number }>(
      from === null
        ? 'select sum(pg_database_size(oid))::float8 as bytes from pg_database'
        : "select coalesce(sum(pg_tablespace_size(oid)), 0)::float8 as bytes from pg_tablespace where pg_tablespace_location(oid) like '/%'",
      [],
      patient,
    );
    const need = { disk: await diskAt(dir), dataBytes: size?.bytes ?? 0 };
    requireRoom('copy', [need], { otherwise: 'or grow the volume' });
    if (from === null) {
      await volume.createMember(dir, marker);
      await volume.makeData(dir);
      const options = { checkpoint: 'fast', rate: null, wal: true, label: 'pgorbit copy' } as const;
      await data.copyFrom({ source: source.replication, ...options }, onProgress, signal);
      await data.becomeStandby();
      return { how: 'copy' };
    }
    // Tablespaces outside the data directory are copied after the snapshot, so not atomically.
    if (volume.atomicClone && !(await server.hasTablespacesOutside())) {
      // The copy then has less to replay.
      await server.checkpoint();
      const { tablespaces } = await volume.cloneMember(from, dir, { signal, marker });
      if (tablespaces.length > 0)
        throw new PgorbitError('operation-failed', 'a tablespace was created during the clone', {
          hint: 'try again',
        });
      await data.finishClone(null);
      await data.becomeStandby();
      return { how: 'snapshot' };
    }
    // See "Making a Base Backup Using the Low Level API" in the manual.
    await server.query("select pg_backup_start('pgorbit copy', fast => true)", [], patient);
    await volume.cloneMember(from, dir, { signal, marker });
    const [stopped] = await server.query<{ label: string }>(
      'select labelfile as label from pg_backup_stop(wait_for_archive => false)',
      [],
      patient,
    );
    await data.finishClone(stopped!.label);
    await data.becomeStandby();
    // To become consistent, the clone needs the WAL that the source has got in the meantime.
    await copy.prepare();
    await writeRestoreScript(runDir);
    await openRestore(runDir, join(await reach(join(from, 'data'), copy.account.user), 'pg_wal'));
    const command = restoreCommand(await reach(runDir, copy.account.user));
    return {
      how: volume.atomicClone ? 'snapshot' : 'clone',
      wal: { command, change: (edits) => changeRestored(runDir, edits) },
    };
  } finally {
    await server.close();
  }
}
