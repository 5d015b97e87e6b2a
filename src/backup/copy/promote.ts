/** Ends the recovery of a server that accepts no connections, as `pg_ctl promote` does. */
import { join } from 'node:path';
import { readdir, readFile, rename, rm, writeFile } from '../../system/paths/fs.ts';
import { readPidFile } from '../../engine/pidfile.ts';
import { SLOT } from '../../engine/upgrade/old-side.ts';
import { task } from '../../system/account.ts';
import { exists } from '../../system/durable.ts';
import { sendSignal } from '../../system/proc.ts';

/**
 * Asks a standby to promote itself when it has replayed all WAL that it can find. Call it until it
 * returns true: the server then accepts writes.
 */
export const urgeTask = task(
  'urge-promotion',
  async ({ dataDir, pid }: { dataDir: string; pid: number }): Promise<boolean> => {
    const request = join(dataDir, 'promote');
    if ((await readPidFile(dataDir))?.status === 'ready') {
      await rm(request, { force: true });
      return true;
    }
    if (await exists(join(dataDir, 'standby.signal'))) {
      await writeFile(request, '', { mode: 0o600 });
      sendSignal(pid, 'SIGUSR1');
    }
    return false;
  },
);

/** From PostgreSQL 17 on, a standby that has a logical slot does not start without `hot_standby`. */
export const dropLogicalSlotsTask = task(
  'drop-logical-slots',
  async ({ dataDir }: { dataDir: string }): Promise<void> => {
    const folder = join(dataDir, 'pg_replslot');
    for (const name of await readdir(folder)) {
      if (name.endsWith('.tmp')) continue;
      const state = await readFile(join(folder, name, 'state'));
      if (state.readUInt32LE(SLOT.database) === 0) continue;
      // The server removes a folder of this name at its start.
      await rename(join(folder, name), join(folder, `${name}.tmp`));
    }
  },
);
