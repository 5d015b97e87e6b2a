/** Decides what a restore copies and how far it replays, and says so before anything is copied. */
import { readTimelines } from '../../backup/holdings.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import { isOnlyName, locate, targetIn, understand } from '../../backup/restore/locate.ts';
import {
  backupAmong,
  describeTarget,
  mayBeName,
  parseTarget,
  type Target,
} from '../../backup/restore/target.ts';
import {
  chooseInSuccession,
  refuseBeforeFirstBackup,
  refuseOtherSystem,
} from '../../backup/succession.ts';
import { chainOf } from '../../backup/verify.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { SILENT, type Control } from '../../common/control.ts';
import type { Part } from './marked.ts';
import { chooseSharded } from './choose-sharded.ts';
import { findSharded } from './sharded.ts';
import { formatMs, formatTime } from '../../common/units.ts';
import { type Selected, type StoredBackup, type StoredOptions, openSelected } from '../stored.ts';
import { shardedRefusal } from '../../decide/cluster/undo.ts';
import type { Mistake } from '../../model/mistake.ts';
import { aimOf, inFirstRepository, requireReach } from './choose-repository.ts';
import { refuseReplaced } from './replaced.ts';
import { readEach } from '../several.ts';
import type { NamedRepository } from '../../model/restore.ts';

/** What a person has typed. */
export interface Wanted {
  /** The label of a backup, or `latest`. */
  backup: string;
  /** The target. Default: `latest`. */
  to?: string | undefined;
  timeline?: number | undefined;
  /** In place of the last two: the ID of a mistake. */
  before?: string | undefined;
  /**
   * For the target `latest`: waits for a source that still runs, or refuses this repository. Returns
   * whether the repository is known to have all commits.
   */
  awaitSource?: ((parts: readonly StoredBackup[]) => Promise<boolean>) | undefined;
}

export interface Chosen {
  /** The backup of one group; for a sharded cluster, the gtm's backup and then the datanodes'. */
  parts: Part[];
  /** A part may have its own, which is then the position of this time in its WAL. */
  target: Target;
  /** The time that was asked for, if `target` is the last mark before it. */
  asked?: Target;
  /** The one that `before` has named. */
  mistake?: Mistake;
  /** Why the target `latest` may lack commits that were archived. */
  doubts?: string[];
  /** Whether a running source has confirmed that no other repository has later commits. */
  isConfirmed?: boolean;
}

/** Throws `unsafe` if one of them may lack commits that were archived. */
export function refuseDoubts(
  chosen: readonly Pick<Chosen, 'doubts'>[],
  hint = 'if a repository is away, bring it back, or name the one to use with --repo; to go on without those commits, add --accept-loss, or name a target with --at',
): void {
  const doubts = new Set(chosen.flatMap((one) => one.doubts ?? []));
  if (doubts.size > 0)
    throw new PgorbitError(
      'unsafe',
      `this restore may leave later commits behind: ${[...doubts].join('; ')}`,
      { hint },
    );
}

/**
 * Throws `usage`, `no-such-backup`, `backup-damaged`, `target-unreachable`, `unsafe`.
 * @param others repositories that are not chosen from, but may know that the cluster was replaced
 */
export async function chooseRestore(
  control: Control,
  options: StoredOptions,
  wanted: Wanted,
  others: readonly NamedRepository[] = [],
): Promise<Chosen> {
  const { backup, to = 'latest', timeline, before } = wanted;
  const plain = mayBeName(to) ? null : parseTarget(to, timeline);
  const aim = aimOf(backup, before ?? to, timeline);
  const momentIn = async (selected: Selected): Promise<number> => {
    const { parts, target } = await chooseThere(
      { ...control, progress: SILENT },
      selected,
      { ...wanted, awaitSource: undefined },
      plain,
    );
    return target.kind === 'time' ? target.ms : Date.parse(parts[0]!.info.stoppedAt);
  };
  return inFirstRepository(
    control,
    options,
    { ...aim, momentIn },
    async (selected, among, doubts) => {
      const chosen = await chooseThere(control, selected, wanted, plain);
      const part = chosen.parts[0]!;
      // The newest backup of a sharded cluster stands for its present.
      const meant =
        chosen.parts.length > 1 && backup === 'latest' ? (plain ?? chosen.target) : chosen.target;
      const { read, failed } = await readEach(
        control,
        others,
        options,
        async (store) => store,
        true,
      );
      for (const [where, error] of failed)
        control.progress.warn(
          `${where} can't be read, and may know of a cluster that has replaced ${part.info.cluster}: ${toReport(error).message}`,
        );
      await refuseReplaced(control, [...(among ?? [selected.store]), ...read], part, meant);
      for (const one of among === null ? [] : chosen.parts)
        await requireReach(control, one, one.target ?? chosen.target);
      return {
        ...chosen,
        doubts: [...(chosen.isConfirmed ? [] : doubts), ...(chosen.doubts ?? [])],
      };
    },
  );
}

/** For a test, which must not pass because another repository is sound. */
export const chooseLatest = async (
  control: Control,
  options: StoredOptions,
  backup: string,
): Promise<Chosen> =>
  chooseThere(
    control,
    await openSelected(control, options),
    { backup, to: 'latest' },
    { kind: 'latest' },
  );

/** @param plain the target, unless it may be the name of a restore point */
async function chooseThere(
  control: Control,
  { store, whose }: Selected,
  wanted: Wanted,
  plain: Target | null,
): Promise<Chosen> {
  const { backup, to = 'latest', timeline, before } = wanted;
  const parts = await findSharded(control, store, whose, backup);
  if (before !== undefined) {
    if (parts !== null) throw shardedRefusal();
    const { lookFor, targetBefore } = await import('../undo/find.ts');
    const system = await chooseInSuccession(store, whose, backup);
    const mistake = await lookFor(control, system, before);
    const moment = targetBefore(control, mistake, backup);
    const { info, target } = await chooseIn(control, system, backup, moment);
    return { parts: [{ system, info }], target, mistake };
  }
  const awaitSource = to === 'latest' && timeline === undefined ? wanted.awaitSource : undefined;
  if (parts !== null) {
    const isConfirmed = (await awaitSource?.(parts)) === true;
    return { ...(await chooseSharded(control, parts, wanted, plain)), isConfirmed };
  }
  const target =
    plain ??
    (await understand(await chooseInSuccession(store, whose, backup), to, timeline, control));
  const system = await chooseInSuccession(store, whose, backup, target);
  const { info, ...found } = await chooseIn(control, system, backup, target);
  const isConfirmed = (await awaitSource?.([{ system, info }])) === true;
  return { parts: [{ system, info }], ...found, isConfirmed };
}

/**
 * The target for an agent, which has another clock and time zone. This machine need not reach the
 * repository; text that looks like a time then means one.
 */
export async function targetForAgent(
  control: Control,
  options: StoredOptions,
  { backup, to = 'latest', timeline }: Wanted,
): Promise<Target> {
  const open = (): Promise<SystemFolder> =>
    inFirstRepository(control, options, { target: 'point' }, ({ store, whose }) =>
      chooseInSuccession(store, whose, backup),
    );
  const system = mayBeName(to) && !isOnlyName(to) ? await open().catch(() => null) : null;
  const target = await (system === null
    ? parseTarget(to, timeline)
    : understand(system, to, timeline, control));
  if (target.kind !== 'latest') control.progress.note(explainTarget(target, Date.now()));
  return target;
}

/** The backup of one database system, and the target on the history that it means. */
export async function chooseIn(
  { progress, signal }: Control,
  system: SystemFolder,
  backup: string,
  typed: Target,
): Promise<{ info: BackupInfo; target: Target }> {
  const named = typed.kind === 'end' ? typed.backup : undefined;
  if (named !== undefined && backup !== 'latest' && backup !== named)
    throw new PgorbitError(
      'usage',
      `backup ${backup} is named, but the target is backup ${named}`,
      {
        hint: 'name only one of them',
      },
    );
  const wanted = named ?? backup;
  let snapshot = system.snapshot();
  let target = await targetIn(snapshot, wanted, typed);
  if (target.kind === 'name' || target.kind === 'xid') {
    if (wanted === 'latest') await refuseBeforeFirstBackup(system);
    progress.step(`look for ${describeTarget(target)}`);
    target = await locate(system, wanted, target, {
      signal,
      onProgress: (detail) => progress.detail(detail),
    });
    progress.done();
    // The search may have waited for more WAL.
    snapshot = system.snapshot();
  }
  if (target.kind !== 'latest') progress.note(explainTarget(target, Date.now()));
  const info = await backupFor(snapshot, wanted, target);
  return { info, target: target.kind === 'end' ? { ...target, backup: info.label } : target };
}

/** How a target was understood, with its time in the zone of this machine. */
function explainTarget(target: Target, now: number): string {
  const at = target.kind === 'time' ? target.ms : 'at' in target ? Date.parse(target.at!) : null;
  if (at === null) return `the target is ${describeTarget(target)}`;
  const age = at <= now ? `${formatMs(now - at)} ago` : `in ${formatMs(at - now)}`;
  const where = 'lsn' in target ? `, at ${target.lsn}` : '';
  return `the target is ${describeTarget(target)}${where} (${formatTime(at)} on this machine, ${age})`;
}

/**
 * The backup `wanted`. `latest` is the newest one that ended before the target, on the timeline
 * that leads to the target. Throws `no-such-backup`, `backup-damaged`, `target-unreachable`.
 */
export async function backupFor(
  folder: SystemFolder,
  wanted: string,
  target: Target,
): Promise<BackupInfo> {
  const system = folder.snapshot();
  await refuseOtherSystem(system, target);
  if (wanted !== 'latest') return system.info(wanted);
  await refuseBeforeFirstBackup(system);
  const infos: BackupInfo[] = [];
  for (const label of await system.labels()) infos.push(await system.info(label));
  const { histories } = await readTimelines(system, infos);
  return backupAmong(infos, histories, target, (info, moment) => chainOf(system, info, moment));
}
