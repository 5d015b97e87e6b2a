/**
 * Removes a member's data. They are set aside if the member is reinitialized, and deleted if the
 * member is removed.
 */
import { basename, dirname, join } from 'node:path';
import { lockedError } from '../volume/lock.ts';
import type { Machine } from './machine.ts';
import type { MemberEnvironment } from './base.ts';
import { holdingOf, type Place } from './place.ts';

type Storage = Pick<MemberEnvironment, 'machine' | 'volume'>;

const ASIDE = '.aside-';

/**
 * Moves the data to `<member>.aside-<incarnation>`, where they remain until the member works again.
 * This includes data whose rewind was interrupted: their WAL may contain commits that no other
 * member has. Only an unfinished copy of another member's data is deleted.
 */
export async function setAside(place: Place, { machine, volume }: Storage): Promise<void> {
  const holding = await holdingOf(place, machine);
  if (holding.kind === 'nothing') return;
  const incarnation =
    holding.kind === 'debris' ? 0 : (holding.marker.rewinding ?? holding.marker.incarnation);
  if (incarnation === 0) {
    await volume.removeMember(place.dir);
    return;
  }
  const aside = `${place.dir}${ASIDE}${incarnation}`;
  await volume.removeMember(aside);
  await volume.moveMember(place.dir, aside);
}

/**
 * Deletes data that were set aside. This must be called only when the member streams again or is
 * the primary. Then the current primary is known to have everything that the failed member could
 * have held: either the promotion replayed the WAL up to its last record, or the member was able to
 * stream from the primary.
 */
export async function dropAside(place: Place, { machine, volume }: Storage): Promise<void> {
  for (const dir of await asides(place, machine)) {
    const marker = await machine.readMarker(dir);
    if (marker?.clusterId === place.clusterId && marker.member === place.member)
      await volume.removeMember(dir);
  }
}

/**
 * Deletes the member's folder and the data that were set aside. Nothing is deleted if the folder
 * belongs to another cluster or group, or if a server on another host uses it. On a shared volume,
 * such a server is a new member of the same name of which this host has not been informed yet.
 * @throws `not-ours`, `locked`
 */
export async function removeFolders(place: Place, storage: Storage): Promise<void> {
  const { machine, volume } = storage;
  const { dir, host } = place;
  const holding = await holdingOf(place, machine);
  const user = holding.kind === 'data' ? await machine.userOf(dir) : null;
  if (user !== null && user.host !== host) throw lockedError(dir, user);
  await volume.removeMember(dir);
  await dropAside(place, storage);
}

/** The folders that contain data that were set aside. */
export async function asides(
  place: Pick<Place, 'dir'>,
  machine: Pick<Machine, 'list'>,
): Promise<string[]> {
  const parent = dirname(place.dir);
  const prefix = `${basename(place.dir)}${ASIDE}`;
  return (await machine.list(parent))
    .filter((name) => name.startsWith(prefix))
    .map((name) => join(parent, name));
}
