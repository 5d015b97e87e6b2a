/** Restores a private copy to the moments around some mistakes, and takes the lost data from there. */
import { watchingRoom } from '../../backup/copy/room.ts';
import { survey, type Surveyed } from '../../backup/mistakes/survey.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import { refuseTarget, type Target } from '../../backup/restore/target.ts';
import { chainOf } from '../../backup/verify.ts';
import type { Control } from '../../common/control.ts';
import { formatBytes } from '../../common/units.ts';
import { engineOfCluster } from '../../engine/builds/chosen.ts';
import { enginesOf, SEARCHED, type Engine } from '../../engine/find.ts';
import { inspect, type Inspection } from '../../engine/undo/inspect.ts';
import type { Progress } from '../../engine/undo/session.ts';
import { bringBack, mergeRows } from '../../engine/undo/undo.ts';
import type { Merged, Mistake, Undone } from '../../model/mistake.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { MERGING, mistakesOf, WRITING, type UndoResults, type UndoTask } from '../../model/undo.ts';
import { postgresAccount } from '../../system/account.ts';
import { hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import { backupFor } from '../restore/choose.ts';
import { requireRoomFor } from '../restore/room.ts';
import { awaitScratch, markerOf } from '../restore/scratch.ts';
import { restoreSources, type Copying } from './copies.ts';
import { requireOwnMistake, requireUnchanged, type Primary } from './primary.ts';
import { hasAside, roomOn } from './room.ts';
import { planOmission } from '../../backup/restore/partial.ts';
import { parseId } from '../../backup/mistakes/id.ts';
import type { Disk } from '../../model/space.ts';
import { diskAt } from '../../system/disk-space.ts';

export interface Scene {
  system: SystemFolder;
  primary: Primary;
  spec: ClusterSpec;
  /** Where this process runs, for messages. */
  host: string;
}

interface Means extends Copying {
  /** The folder of pg_dump and pg_restore, if they are needed. */
  bin: string | null;
}

async function dumpTools(home: string, own: Engine, host: string): Promise<string> {
  const fits = ({ major, tools }: Engine): boolean =>
    major === own.major && tools.has('pg_dump') && tools.has('pg_restore');
  const found = fits(own) ? own : (await enginesOf(SEARCHED, home)).find(fits);
  if (found !== undefined) return found.bin;
  throw new PgorbitError(
    'program-missing',
    `a database is brought back by pg_dump and pg_restore of PostgreSQL ${own.major}, which ${host} lacks`,
    {
      hint: `run \`pgorbit engine install ${own.major}\` on ${host}, and then this command again; the cluster keeps its build`,
    },
  );
}

/**
 * Throws the refusals that depend on the repository and on this machine.
 * @param mistakes from new to old
 * @param forkBytes what the forks add to the restored data
 */
async function meansFor(
  control: Control,
  { system, spec, host, primary }: Scene,
  mistakes: readonly Mistake[],
  forkBytes: number,
): Promise<Means> {
  const { home, signal } = control;
  const targets = mistakes.map(({ before }): Target => ({ kind: 'lsn', lsn: before }));
  const info = await backupFor(system, 'latest', targets.at(-1)!);
  const chain = await chainOf(system, info);
  for (const target of targets) refuseTarget(info, chain, target);
  const advice = {
    hasAside: hasAside(primary.members),
    otherwise: `that disk is on ${host}; with --repo, the copy is made on the machine of the command`,
  };
  const omission = await planOmission(system, info, [mistakes[0]!.databaseOid], signal);
  const target = { kind: 'lsn', lsn: formatLsn(parseId(mistakes[0]!.id).lsn) } as const;
  const copy = { system, info, target, omission, moreBytes: forkBytes, disk: await diskAt(home) };
  await requireRoomFor(control, 'copy', [copy], advice);
  const engine = await engineOfCluster(
    { ...spec.engine, version: info.major },
    { home, cluster: spec.cluster },
  );
  const bin = mistakes[0]!.kind === 'drop-database' ? await dumpTools(home, engine, host) : null;
  return { system, info, engine, bin, advice, omission };
}

function inspectOwn(
  primary: Primary,
  mistakes: readonly Mistake[],
  merges: boolean,
): Promise<Inspection> {
  for (const one of mistakes) requireOwnMistake(primary, one);
  return inspect(primary.target, mistakes, merges);
}

/** Changes nothing. */
export async function plan(
  control: Control,
  scene: Scene,
  mistakes: Mistake[],
  merges: boolean,
): Promise<UndoResults['plan']> {
  const { steps, merging, pending, rowsOnly, hasLiving, forkBytes } = await inspectOwn(
    scene.primary,
    mistakes,
    merges,
  );
  const [mistake, ...earlier] = mistakes as [Mistake, ...Mistake[]];
  const common = { mistake, ...(earlier.length > 0 && { earlier }), hasLiving, merging };
  if (pending.length === 0) return { ...common, backup: null, steps, restores: false };
  const { info, omission } = await meansFor(control, scene, pending, forkBytes);
  const size =
    omission === undefined
      ? formatBytes(info.bytes)
      : `${formatBytes(info.bytes - omission.bytes.at(-1)!)} without the other databases`;
  const copying = `Backup ${info.label} (${size}) is restored into a temporary copy on ${scene.host}, while the cluster keeps running.`;
  const restores = pending.some(({ id }) => !rowsOnly.has(id));
  return { ...common, backup: info.label, steps: [copying, ...steps], restores };
}

const progressOf = ({ progress, signal }: Control, primary: Primary, scratch?: Disk): Progress => ({
  signal,
  onStep: (text) => progress.step(text),
  onDetail: (text) => progress.detail(text),
  onWrite: roomOn(primary, scratch),
});

/** Says so if the cause of a failure is that the primary has changed. */
async function onPrimary<T>(
  { signal }: Control,
  primary: Primary,
  work: () => Promise<T>,
): Promise<T> {
  await requireUnchanged(primary);
  return work().catch(async (error: unknown) => {
    if (!hasCode(error, 'outcome-unknown') && !signal.aborted) await requireUnchanged(primary);
    throw error;
  });
}

async function surveyOf(
  { progress, signal }: Control,
  { system, primary }: Scene,
  { pending, rowsOnly, parents, hasLiving, extensionTables }: Inspection,
): Promise<Surveyed[]> {
  const [mistake, other] = pending as [Mistake, Mistake | undefined];
  if (other === undefined && !hasLiving) {
    const before = { lsn: parseLsn(mistake.before), unread: new Map() };
    return [{ mistake, before, after: null, parents: new Map() }];
  }
  progress.step('find where the copy has to stop');
  const question = {
    mistakes: pending,
    rowsOnly,
    parents,
    extensionTables,
    flushed: primary.flushed,
    xmin: primary.xmin,
  };
  return survey(system, question, { signal, onProgress: (text) => progress.detail(text) });
}

export async function undo(
  control: Control,
  scene: Scene,
  task: Extract<UndoTask, { do: 'undo' }>,
): Promise<Undone> {
  const { home, progress } = control;
  const { primary } = scene;
  const { trusted = [], merges = false } = task;
  const mistakes = mistakesOf(task);
  const scratch = await awaitScratch(control, await postgresAccount(), 'undo');
  try {
    const inspection = await inspectOwn(primary, mistakes, merges);
    if (inspection.pending.length === 0)
      throw new PgorbitError(
        'state-conflict',
        'another undo has brought these rows back meanwhile',
        {
          hint: 'run the command again',
        },
      );
    const surveyed = await surveyOf(control, scene, inspection);
    const means = await meansFor(control, scene, inspection.pending, inspection.forkBytes);
    const copy = await scratch.create(home, markerOf(means.info, 'undo'));
    const undone = await watchingRoom(
      { work: 'copy', folder: copy.place.dir, advice: means.advice },
      control.signal,
      async (signal) => {
        const watched = { ...control, signal };
        const sources = await restoreSources(watched, copy, means, surveyed);
        progress.step(WRITING);
        const options = {
          ...progressOf(watched, primary, await diskAt(copy.place.dir)),
          ...inspection,
          ...means,
          mistakes,
          trusted,
        };
        return onPrimary(watched, primary, () => bringBack(primary.target, sources, options));
      },
    );
    // After an error, the step that has failed stays the last one.
    progress.step('remove the copy');
    return undone;
  } finally {
    // This must not hide what has happened to the data.
    await scratch
      .close()
      .catch((error: unknown) =>
        progress.warn(`the copy on ${scene.host} is not removed yet: ${toReport(error).message}`),
      );
  }
}

/** It needs neither the repository nor a copy. */
export function merge(
  control: Control,
  primary: Primary,
  task: Extract<UndoTask, { do: 'merge' }>,
): Promise<Merged> {
  const { mode, trusted = [], alwaysTriggers } = task;
  const mistakes = mistakesOf(task);
  for (const one of mistakes) requireOwnMistake(primary, one);
  control.progress.step(mode === 'count' ? 'count the rows and the conflicts' : MERGING);
  const options = { ...progressOf(control, primary), mode, trusted, alwaysTriggers };
  return onPrimary(control, primary, () => mergeRows(primary.target, mistakes, options));
}
