/** Keeps copies from taking the last space of a file system, which members may need. */
import { PgorbitError } from '../../system/errors.ts';
import { nearestFolder } from '../../system/nearest-folder.ts';
import { readSpace, type SpaceFacts } from '../../volume/space.ts';

const MB = 1024 ** 2;

/** The bytes that a new copy has to leave free: a tenth of the file system, at most 10 GB. */
export const reserveOf = ({ total }: Pick<SpaceFacts, 'total'>): number =>
  Math.min(total / 10, 10_240 * MB);

/**
 * @param bytes how much the copy will write at first
 * @throws `volume-full`
 */
export async function requireRoom(folder: string, bytes: number, hint: string): Promise<void> {
  const space = await readSpace(await nearestFolder(folder));
  const reserve = reserveOf(space);
  if (space.free >= bytes + reserve) return;
  const mb = (count: number): string => `${Math.ceil(count / MB)} MB`;
  throw new PgorbitError(
    'volume-full',
    `${folder} has ${mb(space.free)} free, but the copy needs ${mb(bytes)} and has to leave ${mb(reserve)}`,
    { hint },
  );
}
