/**
 * Finds backups of a sharded cluster. Such a backup consists of parts: one backup of
 * the gtm and one of each datanode. The label of the gtm's part identifies the whole backup.
 */
import { SystemFolder, systemsOf, type Whose } from '../../backup/repository.ts';
import { hasMarks } from '../../backup/marks.ts';
import { targetIn } from '../../backup/restore/locate.ts';
import { refuseFuture } from '../../backup/restore/restore.ts';
import { describeTarget, parseTarget, type Target } from '../../backup/restore/target.ts';
import type { Store } from '../../backup/store.ts';
import { chooseInSuccession } from '../../backup/succession.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { labelOf, openSelected, type StoredBackup, type StoredOptions } from '../stored.ts';
import type { Control } from '../../common/control.ts';
import { formatMs, formatTime } from '../../common/units.ts';
import { awaitMark, findMark, type Part } from './marked.ts';

type Parts = [gtm: StoredBackup, ...datanodes: StoredBackup[]];

/**
 * Returns the sharded backups, oldest first, each with its existing parts. The list is empty if a
 * single group is selected, or if the selected backups are not those of one sharded cluster.
 */
async function listSharded({ progress }: Control, store: Store, whose: Whose): Promise<Parts[]> {
  if (whose.group !== undefined) return [];
  const systems = await SystemFolder.all(store);
  const selected = await systemsOf(systems, whose);
  const all: StoredBackup[] = [];
  for (const system of systems.length > 1 ? systems : [])
    for (const label of await system.labels())
      try {
        all.push({ system, info: await system.info(label) });
      } catch (error) {
        if (errnoOf(error) !== 'backup-damaged') throw error;
        if (selected.includes(system)) progress.warn((error as Error).message);
      }
  const meant = all.filter(({ system }) => selected.includes(system));
  const gtms = meant.filter(({ info }) => info.sharded?.gtm === info.group);
  if (
    new Set(gtms.map(({ system }) => system)).size !== 1 ||
    new Set(meant.map(({ info }) => info.cluster)).size > 1
  )
    return [];
  return gtms.map((gtm) => [
    gtm,
    ...all.filter((one) => one !== gtm && one.info.sharded?.point === gtm.info.sharded!.point),
  ]);
}

/**
 * Returns all parts of a backup, or null if listSharded() finds no backups. Throws `no-such-backup`,
 * `backup-damaged`.
 * @param wanted a label, or `latest`
 */
export async function findSharded(
  control: Control,
  store: Store,
  whose: Whose,
  wanted: string,
): Promise<Parts | null> {
  const all = await listSharded(control, store, whose);
  if (all.length === 0) return null;
  const hint = `the backups of the whole cluster are: ${all.map(([{ info }]) => info.label).join(', ')}`;
  const [gtm, ...parts] =
    all.findLast(([{ info }]) => wanted === 'latest' || info.label === wanted) ?? [];
  if (gtm === undefined)
    throw new PgorbitError('no-such-backup', `there is no backup ${wanted} in ${store.where}`, {
      hint,
    });
  const partOf = (group: string): StoredBackup => {
    const part = parts.find(({ info }) => info.group === group);
    if (part !== undefined) return part;
    throw new PgorbitError(
      'backup-damaged',
      `backup ${gtm.info.label} lacks the part of datanode ${group}`,
      { hint },
    );
  };
  return [gtm, ...gtm.info.sharded!.datanodes.map(partOf)];
}

/** The WAL of the newest marks may still be on its way. */
const ARCHIVING_MS = 30_000;

/**
 * Throws `usage`, `target-unreachable`, `backup-damaged`.
 * @param parts a result of findSharded()
 * @param isNamed whether no other backup may be used
 * @param target null if none was named
 */
export async function chooseSharded(
  { progress, signal }: Control,
  parts: Parts,
  isNamed: boolean,
  target: Target | null,
): Promise<{ parts: Part[]; target: Target }> {
  const [gtm] = parts;
  const ofBackup = { parts, target: { kind: 'name', name: gtm.info.sharded!.point } as const };
  if (target?.kind === 'time' && target.timeline === undefined && (await hasMarks(gtm.system))) {
    await refuseFuture(gtm.system, target);
    let search = await findMark(parts, isNamed, target);
    if (search.skipped !== null) {
      progress.step('wait for the latest WAL');
      await awaitMark(gtm, target.ms, signal);
      progress.done();
      search = await findMark(parts, isNamed, target);
    }
    const { found, skipped } = search;
    const why = skipped && `the moment ${formatTime(skipped.at)} can't be restored: ${skipped.why}`;
    if (found === null)
      throw new PgorbitError(
        'target-unreachable',
        why ?? `no consistent moment was marked before ${describeTarget(target)}`,
        {
          hint: '`pgorbit status` shows what can be restored; without --at, a backup is restored to its own moment',
        },
      );
    if (why !== null) progress.warn(why);
    progress.note(
      `the last consistent moment is ${formatTime(found.at)}, ${formatMs(target.ms - found.at)} before the target`,
    );
    return atMark(found);
  }
  if (target !== null && target.kind !== 'latest' && target.kind !== 'end')
    throw new PgorbitError(
      'usage',
      'a sharded cluster can be restored only to the moment of a backup, or to a time if its manifest has `backup`',
      {
        hint: 'leave out --at and --timeline; with --group, a single group is restored to any moment',
      },
    );
  // A backup that is named has all its WAL.
  if (!isNamed)
    for (const { system } of parts) await targetIn(system, 'latest', target ?? { kind: 'latest' });
  if (target?.kind === 'end' || target?.timeline !== undefined) return ofBackup;
  const search = findMark(parts, isNamed, { kind: 'latest' });
  if (target === null) {
    // The backup needs neither marks nor an archive.
    const { found = null } = (await search.catch(() => null)) ?? {};
    if (found !== null)
      progress.warn(
        `this is the moment of backup ${gtm.info.label}; \`--at latest\` also restores the commits up to ${formatTime(found.at)}`,
      );
    return ofBackup;
  }
  const { found, skipped } = await search;
  if (skipped !== null && skipped.at - (found?.at ?? 0) > ARCHIVING_MS)
    progress.warn(`the moment ${formatTime(skipped.at)} can't be restored: ${skipped.why}`);
  if (found === null) return ofBackup;
  progress.note(`the last consistent moment that all archives have is ${formatTime(found.at)}`);
  return atMark(found);
}

const atMark = ({
  at,
  parts,
}: {
  at: number;
  parts: Part[];
}): { parts: Part[]; target: Target } => ({
  parts,
  target: parseTarget(new Date(at).toISOString()),
});

/** Finds a backup. For a sharded cluster, returns the gtm's part and the datanodes' parts. */
export async function findBackup(
  control: Control,
  options: StoredOptions,
  wanted: string,
): Promise<{ system: SystemFolder; label: string; datanodes: StoredBackup[] }> {
  const { store, whose } = await openSelected(control, options);
  const [gtm, ...datanodes] = (await findSharded(control, store, whose, wanted)) ?? [];
  const system = gtm?.system ?? (await chooseInSuccession(store, whose, wanted));
  return { system, label: gtm?.info.label ?? (await labelOf(system, wanted)), datanodes };
}

/** The database system whose backups are meant; for a sharded cluster, that of the gtm. */
export async function findSystem(
  control: Control,
  options: StoredOptions,
  label?: string,
): Promise<SystemFolder> {
  const { store, whose } = await openSelected(control, options);
  const [first] = await listSharded(control, store, whose);
  return first?.[0].system ?? chooseInSuccession(store, whose, label);
}
