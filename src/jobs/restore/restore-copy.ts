/** Fills a copy (backup/copy/copy.ts) from a backup and its WAL. */
import type { Copy } from '../../backup/copy/copy.ts';
import { PATIENT } from '../../backup/copy/cut-off.ts';
import { watchingRoom } from '../../backup/copy/room.ts';
import { checkRestorable, restoreData, type ForkOrder } from '../../backup/restore/restore.ts';
import { describeTarget, type Target } from '../../backup/restore/target.ts';
import type { Engine } from '../../engine/find.ts';
import { LAST_TRANSACTION } from '../../engine/sql.ts';
import type { Control } from '../../common/control.ts';
import { drawSecrets } from '../../engine/accounts.ts';
import { formatBytes, formatMs } from '../../common/units.ts';
import type { StoredBackup } from '../stored.ts';
import { type Omission, RESTORES_ALL } from '../../backup/restore/partial.ts';
import type { Advice } from '../../model/space.ts';
import { diskAt } from '../../system/disk-space.ts';
import { requireRoomFor } from './room.ts';

/** The name of the agents' account, which every cluster has. */
export const SUPERUSER = drawSecrets().agent.user;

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

/** restoreCopy(), if the copy leaves enough room, and for as long as it does. @throws `volume-full` */
export async function restoreIfRoom(
  control: Control,
  copy: Copy,
  source: CopySource,
  advice: Advice,
  onPhase?: (phase: RestorePhase) => void,
): ReturnType<typeof restoreCopy> {
  const folder = copy.place.dir;
  await requireRoomFor(control, 'copy', [{ ...source, disk: await diskAt(folder) }], advice);
  return watchingRoom({ work: 'copy', folder, advice }, control.signal, (signal) =>
    restoreCopy({ ...control, signal }, copy, source, onPhase),
  );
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
