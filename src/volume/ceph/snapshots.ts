/**
 * The snapshots that replicas read. A removed snapshot reads as zeros, which PostgreSQL takes for new
 * pages. So a reader is recorded before it reads, and a snapshot is removed only when each of its
 * readers has signed off or is blocklisted.
 */
import { allEnded } from '../../system/all-ended.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Lsn } from '../../system/lsn.ts';
import { blocklistAll, requireWatcher, type Claim } from './fence.ts';
import type { RbdImage } from './image.ts';
import { ENTRY, Register, type Reader } from './register.ts';

const NAME = /^pgorbit-(\d+)-(\d+)-([0-9a-f]+)-[0-9a-f]+$/;
/** A new replica rather gets a snapshot of its own than replays more WAL than this. */
const SHARED_WITHIN_BYTES = 128n * 2n ** 20n;

/** The WAL that the primary keeps for a new replica. */
export interface KeptWal {
  from: Lsn;
  to: Lsn;
}

/** The newest snapshot from which a replica can catch up at once. Pure. */
export function sharedSnapshot(
  register: Register,
  { clusterId, term }: Claim,
  wal: KeptWal,
  except: string | null,
): string | undefined {
  const generation = register.requireOwner(clusterId);
  const usable = register.snapshots.flatMap((name) => {
    const [, of, inTerm, hex] = NAME.exec(name) ?? [];
    if (Number(of) !== generation || Number(inTerm) !== term || name === except) return [];
    const lsn = BigInt(`0x${hex}`);
    const isNear = lsn >= wal.from && wal.to - lsn <= SHARED_WITHIN_BYTES;
    return isNear && register.isReadable(name) ? { name, lsn } : [];
  });
  return usable.sort((a, b) => Number(b.lsn - a.lsn))[0]?.name;
}

/**
 * `rbd` asks the holder of the lock to take the snapshot. If that has been silent for 30 s, `rbd`
 * breaks the lock instead. The image's settings keep that from fencing the holder, but its writes
 * could then still change the snapshot, which is therefore not used.
 * @param lsn a position that the primary has flushed
 * @param unique digits that no other snapshot has had in its name
 */
export async function takeSnapshot(
  image: RbdImage,
  { clusterId, term }: Claim,
  lsn: Lsn,
  unique: string,
): Promise<string> {
  const [register, before] = await allEnded([Register.read(image), image.lock()]);
  const generation = register.requireOwner(clusterId);
  if (before === null || !register.writers.some(({ address }) => address === before.address))
    throw new PgorbitError('volume-failed', `the primary does not hold the lock of ${image.name}`, {
      hint: 'the next attempt follows. If this lasts, `pgorbit switchover` or `pgorbit restart` attaches the image anew',
    });
  const name = `pgorbit-${generation}-${term}-${lsn.toString(16)}-${unique}`;
  await image.addEntry(ENTRY.snapshot(name));
  await image.createSnapshot(name);
  const after = await image.lock();
  if (after?.address !== before.address || after.cookie !== before.cookie)
    throw new PgorbitError('volume-failed', `the primary lost touch with Ceph during a snapshot`, {
      hint: 'another one is taken',
    });
  await image.addEntry(ENTRY.sound(name));
  return name;
}

/** @returns whether the client may read the snapshot */
export async function recordReader(image: RbdImage, reader: Reader): Promise<boolean> {
  await image.addEntry(ENTRY.reader(reader));
  const [register] = await allEnded([Register.read(image), requireWatcher(image, reader.address)]);
  return register.isReadable(reader.snapshot);
}

/** From now on, the snapshot gets no new reader. removeRetired() does the rest. */
export const retireSnapshot = (image: RbdImage, name: string): Promise<void> =>
  image.removeEntry(ENTRY.snapshot(name));

/** Removes pgorbit's snapshots that the register does not have. Other snapshots stay. */
export async function removeRetired(image: RbdImage): Promise<void> {
  // An entry is added before its snapshot exists, so the order of these two matters.
  const existing = await image.snapshots();
  const register = await Register.read(image);
  const isRetired = (name: string): boolean => !register.has(ENTRY.snapshot(name));
  const readers = register.readers.filter(({ snapshot }) => isRetired(snapshot));
  await blocklistAll(
    image,
    readers.map(({ address }) => address),
  );
  for (const name of existing)
    if (NAME.test(name) && isRetired(name)) await image.removeSnapshot(name);
  for (const reader of readers) await image.removeEntry(ENTRY.reader(reader));
  for (const name of register.sound.filter(isRetired)) await image.removeEntry(ENTRY.sound(name));
}

export const isOwnSnapshot = (name: string): boolean => NAME.test(name);
