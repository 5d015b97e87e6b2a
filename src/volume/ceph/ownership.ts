/** Creates an image, passes it to another cluster, and removes it. */
import { allEnded } from '../../system/all-ended.ts';
import { PgorbitError } from '../../system/errors.ts';
import { forgetCounters } from './counter.ts';
import { blocklistAll } from './fence.ts';
import type { RbdImage } from './image.ts';
import { ENTRY, Register } from './register.ts';
import { isOwnSnapshot } from './snapshots.ts';

/** A copy of the image keeps this key of its metadata, but has no register. */
const MARK = 'pgorbit';

/** An image's own settings override those of its pool, of the monitors, and of each host. */
const METADATA: Readonly<Record<string, string>> = {
  [MARK]: '1',
  conf_rbd_cache: 'false',
  conf_rbd_persistent_cache_mode: 'disabled',
  conf_rbd_parent_cache_enabled: 'false',
  // Only a primary OSD orders reads with the writes of a client that is being fenced.
  conf_rbd_read_from_replica_policy: 'default',
  // Whoever breaks the lock would fence its holder, and only for an hour.
  conf_rbd_blocklist_on_break_lock: 'false',
};

/** This needs the image's lock if anything differs, so all writers have to be fenced first. */
export async function restoreSettings(
  image: RbdImage,
  present: Readonly<Record<string, string>>,
): Promise<void> {
  for (const [key, value] of Object.entries(METADATA))
    if (present[key] !== value) await image.setMetadata(key, value);
}

const exists = (image: RbdImage): PgorbitError =>
  new PgorbitError('not-ours', `the image ${image.name} exists, and is not this cluster's`, {
    hint: 'if the machines of its cluster are lost for good, `pgorbit up --take-over` continues with its data; otherwise give this cluster another name or pool',
  });

/** @throws `not-ours` if the image exists, unless it belongs to this cluster */
export async function refuseForeignImage(image: RbdImage, clusterId: string): Promise<void> {
  const [register, info] = await allEnded([Register.read(image), image.info()]);
  if (info !== null && register.owner?.clusterId !== clusterId) throw exists(image);
}

/** For a register that has no format yet. */
export async function prepareRegister(image: RbdImage): Promise<void> {
  await image.createTrash();
  await image.addEntry(ENTRY.format);
}

async function becomeOwner(
  image: RbdImage,
  before: Register,
  clusterId: string,
): Promise<Register> {
  if (before.owner?.clusterId === clusterId) return before;
  await prepareRegister(image);
  await image.addEntry(ENTRY.owner({ generation: (before.owner?.generation ?? 0) + 1, clusterId }));
  return Register.read(image);
}

/**
 * Creates the image of a new group, unless an earlier attempt or a take-over has provided it.
 * @returns its ID
 */
export async function provideImage(
  image: RbdImage,
  clusterId: string,
  size: number,
): Promise<string> {
  const [before, found] = await allEnded([Register.read(image), image.info()]);
  if (found !== null && before.owner?.clusterId !== clusterId) throw exists(image);
  const register = await becomeOwner(image, before, clusterId);
  const generation = register.requireOwner(clusterId);
  // Another cluster of this name may have created the image since it was found missing.
  if (register !== before && (await image.info()) !== null) {
    await image.removeEntry(ENTRY.owner({ generation, clusterId }));
    throw exists(image);
  }
  if (found === null) {
    await forgetCounters(image);
    await image.create(size);
  }
  const id = (found ?? (await image.info()))?.id ?? '';
  if (register.has(ENTRY.image(id))) return id;
  if (!(await image.isBlank(id))) throw exists(image);
  await image.addEntry(ENTRY.image(id));
  return id;
}

/** @throws `not-ours` unless the image exists, and pgorbit has created it */
export async function requireTakeable(image: RbdImage): Promise<{ id: string }> {
  const info = await image.info();
  if (info === null)
    throw new PgorbitError('not-ours', `there is no image ${image.name} to take over`, {
      hint: 'the manifest must have the names of the lost cluster and its groups, and its pool',
    });
  if ((await image.metadata())[MARK] === undefined || (await image.isBlank(info.id)))
    throw new PgorbitError('not-ours', `the image ${image.name} has no data of pgorbit's`, {
      hint: 'give this cluster another name or pool',
    });
  return info;
}

/**
 * Makes the cluster the image's owner, and fences every client that has it open. The former owner's
 * machines then get no further than their first look at the register.
 */
export async function takeImageOver(image: RbdImage, clusterId: string): Promise<void> {
  const { id } = await requireTakeable(image);
  const before = await Register.read(image);
  // These come first, so that no agent takes the image for a new one.
  await allEnded([image.addEntry(ENTRY.image(id)), image.addEntry(ENTRY.formatted(id))]);
  const register = await becomeOwner(image, before, clusterId);
  const generation = register.requireOwner(clusterId);
  const former = before.owner?.clusterId ?? '';
  if (register.has(ENTRY.destroying(former))) {
    await image.removeEntry(ENTRY.owner({ generation, clusterId }));
    throw new PgorbitError('unsafe', `the image ${image.name} is being destroyed`, {
      hint: `a part of its data may be gone. If they are not wanted, \`rbd snap purge ${image.name} && rbd rm ${image.name}\` removes the rest`,
    });
  }
  await blocklistAll(image, await clientsOf(image, register));
}

/** Also those that a lost register does not name. */
async function clientsOf(image: RbdImage, register: Register): Promise<string[]> {
  const [watchers, lock] = await allEnded([image.watchers(), image.lock()]);
  // A later owner has recorded itself before any of its clients has opened the image.
  if ((await Register.read(image)).owner?.clusterId !== register.owner?.clusterId)
    throw new PgorbitError('not-ours', `another cluster has taken ${image.name} over meanwhile`);
  const recorded = [...register.writers, ...register.readers, ...(lock === null ? [] : [lock])];
  return [...new Set([...watchers, ...recorded.map(({ address }) => address)])];
}

/**
 * Removes the image with pgorbit's snapshots. It can be repeated.
 * @throws `not-ours` if the image is another's, or has snapshots of others; nothing is changed then
 */
export async function destroyImage(
  image: RbdImage,
  clusterId: string,
  signal?: AbortSignal,
): Promise<void> {
  const [before, info] = await allEnded([Register.read(image), image.info()]);
  if (info === null) {
    if (before.owner?.clusterId !== clusterId) return;
    await image.remove({ timeoutMs: 0, signal });
    return image.removeRegister();
  }
  const refusal = new PgorbitError('not-ours', `the image ${image.name} is not this cluster's`);
  if (before.owner?.clusterId !== clusterId) throw refusal;
  if (!before.has(ENTRY.image(info.id)) && !(await image.isBlank(info.id))) throw refusal;
  const foreign = (await image.snapshots()).filter((name) => !isOwnSnapshot(name));
  if (foreign.length > 0)
    throw new PgorbitError(
      'not-ours',
      `the image ${image.name} has snapshots that pgorbit did not take: ${foreign.join(', ')}; to delete it with them, run \`rbd snap purge ${image.name} && rbd rm ${image.name}\``,
    );
  // A full pool takes no entry, also none of a take-over.
  if (!(await image.osdMap()).isFull) await image.addEntry(ENTRY.destroying(clusterId));
  const register = await Register.read(image);
  if (register.owner?.clusterId !== clusterId) throw refusal;
  await blocklistAll(image, await clientsOf(image, register));
  for (const name of await image.snapshots())
    if (isOwnSnapshot(name)) await image.removeSnapshot(name);
  await image.remove({ timeoutMs: 0, signal });
  await image.removeRegister();
}
