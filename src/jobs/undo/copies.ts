/** Restores one copy that stops around each mistake, and starts its forks when they are needed. */
import type { Copy } from '../../backup/copy/copy.ts';
import type { Stop, Surveyed } from '../../backup/mistakes/survey.ts';
import type { ForkOrder } from '../../backup/restore/restore.ts';
import type { Control } from '../../common/control.ts';
import type { Engine } from '../../engine/find.ts';
import type { SqlTarget } from '../../engine/sql.ts';
import { openCopy, type Source } from '../../engine/undo/undo.ts';
import { formatLsn } from '../../system/lsn.ts';
import { FORK_SETTINGS } from '../../backup/restore/fork.ts';
import { restoreCopy, SUPERUSER } from '../restore/restore-copy.ts';
import type { StoredBackup } from '../stored.ts';
import type { Omission } from '../../backup/restore/partial.ts';
import { type Advice, requireRoom } from '../../model/space.ts';
import { diskAt } from '../../system/disk-space.ts';

/** The copy need not survive a crash, and shares its machine with a member. */
const THROWAWAY = {
  fsync: 'off',
  full_page_writes: 'off',
  shared_buffers: '128MB',
  huge_pages: 'off',
};

export interface Copying extends StoredBackup {
  engine: Engine;
  omission: Omission | undefined;
  /** For the refusal if the machine has too little room. */
  advice: Advice;
}

/**
 * @param surveyed from new to old
 * @returns a source for each, of which only the one that was opened last runs
 */
export async function restoreSources(
  control: Control,
  copy: Copy,
  { advice, ...copying }: Copying,
  surveyed: readonly Surveyed[],
): Promise<Source[]> {
  const { signal, progress } = control;
  const stops = [
    ...new Set(
      surveyed.toReversed().flatMap(({ before, after }) => (after ? [before, after] : [before])),
    ),
  ];
  const last = stops.at(-1)!;
  const servers = new Map(
    stops.map((stop, at) => [stop, stop === last ? copy : copy.fork(at + 1)]),
  );
  const forks = stops.slice(0, -1).map((stop, at): ForkOrder => ({
    lsn: stop.lsn,
    dir: servers.get(stop)!.place.dir,
    unread: Object.fromEntries([...stop.unread].map(([database, files]) => [database, [...files]])),
    admit: async (dataBytes) => {
      progress.detail(`stop ${at + 1} of ${stops.length}`);
      requireRoom('copy', [{ disk: await diskAt(copy.place.dir), dataBytes }], advice);
    },
  }));
  const target = { kind: 'lsn', lsn: formatLsn(last.lsn) } as const;
  await restoreCopy(control, copy, { ...copying, target, forks, settings: THROWAWAY });

  // A fork lacks the files that a vacuum would want.
  const start = {
    engine: copying.engine,
    superuser: SUPERUSER,
    settings: { ...THROWAWAY, ...FORK_SETTINGS },
  };
  const running = new Map<Stop, SqlTarget>();
  return surveyed.map(({ mistake, before, after, parents }) => {
    const reach = async (stop: Stop): Promise<SqlTarget> => {
      const server = servers.get(stop)!;
      if (!running.has(stop)) {
        await server.recover(start, signal);
        running.set(stop, await openCopy(server.target, mistake, signal));
      }
      return running.get(stop)!;
    };
    const open: Source['open'] = async () => {
      for (const stop of running.keys())
        if (stop !== before && running.delete(stop)) await servers.get(stop)!.stop('immediate');
      return { before: await reach(before), after: after && (await reach(after)) };
    };
    return { mistake, parents, open };
  });
}
