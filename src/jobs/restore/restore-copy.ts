/** Fills a copy (backup/copy/copy.ts) from a backup and its WAL. */
import type { Copy } from '../../backup/copy/copy.ts';
import { PATIENT } from '../../backup/copy/cut-off.ts';
import { requireRoom } from '../../backup/copy/room.ts';
import { lineageOf } from '../../backup/incremental/lineage.ts';
import { checkRestorable, restoreData, type ForkOrder } from '../../backup/restore/restore.ts';
import { describeTarget, type Target } from '../../backup/restore/target.ts';
import type { Store } from '../../backup/store.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import type { Engine } from '../../engine/find.ts';
import { LAST_TRANSACTION } from '../../engine/sql.ts';
import type { Control } from '../../common/control.ts';
import { drawSecrets } from '../../engine/accounts.ts';
import { formatBytes, formatMs } from '../../common/units.ts';
import { bytesOf, type StoredBackup } from '../stored.ts';
import { type Omission, RESTORES_ALL, withoutOmitted } from '../../backup/restore/partial.ts';

/** The name of the agents' account, which every cluster has. */
export const SUPERUSER = drawSecrets().agent.user;

/** The WAL that a server keeps while it replays, by default. */
const WAL_BYTES = 1024 ** 3;

interface CopySource extends StoredBackup {
  target: Target;
  engine: Engine;
  /** For the server that replays. */
  settings?: Record<string, string>;
  forks?: readonly ForkOrder[];
  omission?: Omission | undefined;
}

/** The phases of a restore, in their order. */
export type RestorePhase = 'verify' | 'copy' | 'replay';

/**
 * @param growth what the replay adds to the data, if that is known
 * @throws `volume-full`
 */
export async function requireRoomFor(
  { system, info, omission }: StoredBackup & Pick<CopySource, 'omission'>,
  folder: string,
  hint: string,
  growth = 0,
): Promise<void> {
  const lineage = withoutOmitted(await lineageOf(system, info), omission);
  await requireRoom(folder, roomFor(system.store, lineage) + growth, hint);
}

/** The free space that a restore of these backups needs. */
export function roomFor(store: Store, lineage: readonly BackupInfo[]): number {
  // Backups that are combined may have to be fetched first.
  const isRemote = store.local('.') === null;
  const fetched = lineage.length > 1 && (isRemote || lineage.some(({ bundled }) => bundled));
  const bytes = bytesOf(lineage) * (fetched ? 2 : 1);
  return bytes + Math.min(bytes, WAL_BYTES);
}

/** Describes progress with the time that is left. Create one function for each step. */
export function pace(format: (count: number) => string): (done: number, total: number) => string {
  const started = performance.now();
  return (done, total) => {
    const ms = performance.now() - started;
    const isKnown = done > 0 && done < total && ms > 2000;
    const left = isKnown ? `, ${formatMs((ms * (total - done)) / done)} left` : '';
    return `${format(done)} of ${format(total)}${left}`;
  };
}

/**
 * Creates the data directory in the copy's folder, which must exist. The server is stopped
 * afterwards.
 * @returns how far WAL was replayed
 */
export async function restoreCopy(
  { progress, signal }: Control,
  copy: Copy,
  { system, info, target, engine, settings = {}, forks = [], omission }: CopySource,
  onPhase: (phase: RestorePhase) => void = () => undefined,
): Promise<{ lsn: string; time: string | null }> {
  const name = `${info.label}${info.sharded === undefined ? '' : ` of ${info.group}`}`;
  const steps: Record<RestorePhase, string> = {
    verify: `check backup ${name}`,
    copy: `copy backup ${name}`,
    replay: `replay WAL to ${describeTarget(target)}`,
  };
  let current: RestorePhase | null = null;
  let describe = pace(String);
  const report = (phase: RestorePhase, done = 0, total = 0): void => {
    if (phase !== current) {
      current = phase;
      onPhase(phase);
      progress.step(steps[phase]);
      describe = pace(phase === 'replay' ? (count) => `${count} segments` : formatBytes);
    }
    if (total > 0) progress.detail(describe(done, total));
  };
  report('verify');
  const verdict = await checkRestorable(system, info, target, {
    signal,
    omitted: omission?.databases,
    onProgress: (done, total) => report('verify', done, total),
  });
  report('copy');
  await copy.prepare();
  let point = { lsn: info.stopLsn, time: null as string | null };
  await restoreData({
    system,
    verdict,
    target,
    engine,
    settings,
    forks,
    omission,
    onWhole: () => progress.warn(RESTORES_ALL),
    account: copy.account,
    dir: copy.place.dir,
    logFile: copy.place.logFile,
    superuser: SUPERUSER,
    signal,
    settle: async (connect) => {
      const sql = connect('postgres');
      const statement = `select pg_last_wal_replay_lsn()::text as lsn, ${LAST_TRANSACTION} as time`;
      const [row] = await sql
        .query<typeof point>(statement, [], PATIENT)
        .finally(() => sql.close());
      point = row ?? point;
    },
    onProgress: ({ step, done, total }) => report(step === 'replay' ? step : 'copy', done, total),
  });
  return point;
}
