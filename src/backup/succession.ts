/**
 * A major upgrade or its rollback gives a group another database system, and so another folder in
 * the repository. Each of these folders lists the changes in succession.json, so that the repository
 * alone says which system the group had at a time.
 */
import { SUCCESSIONS } from '../contract/backups.ts';
import type { Succession } from '../model/upgrade.ts';
import { PgorbitError } from '../system/errors.ts';
import { writeComplete } from './archive/complete.ts';
import { ifDamaged } from './info.ts';
import { readOwner } from './owner.ts';
import { chooseSystem, SystemFolder, systemsOf, type Whose } from './repository.ts';
import { describeTarget, type Target } from './restore/target.ts';
import type { Store } from './store.ts';

const FILE = 'succession.json';

const identifierOf = ({ name }: SystemFolder): string => name.slice(name.lastIndexOf('-') + 1);

const sibling = ({ store, name }: SystemFolder, identifier: string): SystemFolder =>
  new SystemFolder(store, name.replace(/\d+$/, identifier));

/** From old to new. */
async function readSuccessions(system: SystemFolder): Promise<Succession[]> {
  return (await system.document(SUCCESSIONS, FILE))?.successions ?? [];
}

/** The system that the group had at this time; null if it has never had another one. Pure. */
const systemAt = (successions: readonly Succession[], ms: number): string | null =>
  successions.find(({ at }) => at > ms)?.from ?? successions.at(-1)?.to ?? null;

const systemsIn = (successions: readonly Succession[]): Set<string> =>
  new Set(successions.flatMap(({ from, to }) => [from, to]));

/**
 * Records the changes in the folders of all systems. `present` comes last, so that this is repeated
 * after an interruption.
 */
export async function noteSuccessions(
  present: SystemFolder,
  recent: readonly Succession[],
  clusterId: string,
): Promise<void> {
  const last = recent.at(-1);
  if (last?.to !== identifierOf(present)) return;
  const known = await readSuccessions(present).catch(ifDamaged<Succession[]>([]));
  if (known.at(-1)?.at === last.at) return;
  const successions = [...known.filter(({ at }) => at < recent[0]!.at), ...recent];
  // The upgrade of a restored copy does not end the system of its source.
  for (const identifier of systemsIn(successions))
    if (((await readOwner(sibling(present, identifier)))?.clusterId ?? clusterId) !== clusterId)
      return;
  const text = Buffer.from(`${JSON.stringify({ format: 1, successions })}\n`);
  const existing = new Set((await SystemFolder.all(present.store)).map(({ name }) => name));
  for (const identifier of systemsIn(successions)) {
    const former = sibling(present, identifier);
    if (identifier === last.to || !existing.has(former.name)) continue;
    // No commit follows the end of its WAL, so every time up to the switch can be restored.
    if (identifier === last.from && last.end !== null)
      await writeComplete(former, { at: last.at, ...last.end });
    await former.store.put(former.key(FILE), text);
  }
  await present.store.put(present.key(FILE), text);
}

/** The folders of the other systems that the group of `system` has had. They may be missing. */
export async function relativesOf(system: SystemFolder): Promise<SystemFolder[]> {
  return [...systemsIn(await readSuccessions(system))]
    .filter((identifier) => identifier !== identifierOf(system))
    .map((identifier) => sibling(system, identifier));
}

/** When the group's system last changed, in milliseconds since 1970; 0 if it never has. */
export const lastSuccession = async (system: SystemFolder): Promise<number> =>
  (await readSuccessions(system)).at(-1)?.at ?? 0;

/** The identifier of the system that the group has had last. */
export const lastIdentifier = async (system: SystemFolder): Promise<string> =>
  systemAt(await readSuccessions(system), Infinity) ?? identifierOf(system);

/** Whether another system has taken the place of this one. */
export const isFormer = async (system: SystemFolder): Promise<boolean> =>
  (await lastIdentifier(system)) !== identifierOf(system);

/**
 * Like chooseSystem(), but the systems of one group count as one. Of those, it chooses the one with
 * the backup `wanted`, or else the one that the group had at the time of the target.
 */
export async function chooseInSuccession(
  store: Store,
  whose: Whose,
  wanted = 'latest',
  target?: Target,
): Promise<SystemFolder> {
  const found = await systemsOf(await SystemFolder.all(store), whose);
  const lists = found.length > 1 ? await Promise.all(found.map(readSuccessions)) : [];
  const [successions = []] = lists.sort((a, b) => (b.at(-1)?.at ?? 0) - (a.at(-1)?.at ?? 0));
  const related = systemsIn(successions);
  const [first] = found;
  const isRelated = (one: SystemFolder): boolean =>
    related.has(identifierOf(one)) && sibling(first!, identifierOf(one)).name === one.name;
  if (first === undefined || !found.every(isRelated)) return chooseSystem(store, whose);
  for (const system of wanted === 'latest' ? [] : found)
    if ((await system.labels()).includes(wanted)) return system;
  return sibling(first, systemAt(successions, target?.kind === 'time' ? target.ms : Infinity)!);
}

/** @throws `target-unreachable` if the group had another system at the time of the target */
export async function refuseOtherSystem(system: SystemFolder, target: Target): Promise<void> {
  if (target.kind !== 'time') return;
  const then = systemAt(await readSuccessions(system), target.ms);
  if (then === null || then === identifierOf(system)) return;
  throw new PgorbitError(
    'target-unreachable',
    `at ${describeTarget(target)}, the group ran another major version of PostgreSQL than that of ${system.path()}`,
    {
      hint: `\`pgorbit restore --as NAME --at TIME --cluster ${sibling(system, then).name}\` restores that moment as a new cluster`,
    },
  );
}

/** @throws `no-such-backup` if only the group's other systems have backups */
export async function refuseBeforeFirstBackup(system: SystemFolder): Promise<void> {
  if ((await system.labels()).length > 0) return;
  for (const other of await relativesOf(system))
    if ((await other.labels()).length > 0)
      throw new PgorbitError(
        'no-such-backup',
        `${system.path()} holds no backup, and those of another major version can't continue with its WAL`,
        {
          hint: `\`pgorbit status\` shows whether the first one is being taken; with --as NAME, --cluster ${other.name} selects the others`,
        },
      );
}
