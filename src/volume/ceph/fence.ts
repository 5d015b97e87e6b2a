/**
 * How a client becomes the only writer of an image. docs/decisions/041-one-writer-on-ceph.md has the argument.
 *
 * 1. fenceWriters() blocklists every client that may have written.
 * 2. The new client is started. It opens the image, and writes nothing.
 * 3. Its address is recorded in the consensus, and by recordWriter() in the register.
 * 4. The file system is mounted. That is the first write, which breaks the lock of a fenced client.
 */
import { allEnded } from '../../system/all-ended.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { OsdMap, RbdImage } from './image.ts';
import { ENTRY, Register, type Writer } from './register.ts';

const YEAR_S = 365 * 24 * 3600;
const FENCE_S = 10 * YEAR_S;
/** An entry that an earlier attempt has made still counts. */
const LEAST_FENCE_S = 9 * YEAR_S;

export interface Claim {
  clusterId: string;
  term: number;
}

/** The result of fenceWriters(). */
export interface Fence extends Claim {
  generation: number;
  addresses: string[];
  /** The first OSD map that is known to have all of them. */
  epoch: number;
}

/** What a client has shown of itself when it opened the image. */
export interface ClientIdentity {
  address: string;
  /** Of the OSD map with which it has sent its last request. */
  epoch: number;
}

/**
 * Blocklists the addresses for ten years, and reads the entries back.
 * @param isRetry whether an administrator may be removing an entry. Adding it again would cancel that.
 * @returns the epoch of an OSD map that has them
 * @throws `fence-failed` if an entry is missing, or ends sooner
 */
export async function blocklistAll(
  image: RbdImage,
  addresses: readonly string[],
  isRetry = false,
): Promise<number> {
  if (addresses.length === 0) return 0;
  if (isRetry) {
    const { blocklist } = await image.osdMap();
    requireLasting(
      image,
      addresses.filter((address) => blocklist.has(address)),
      blocklist,
    );
  }
  await allEnded(addresses.map((address) => image.blocklist(address, FENCE_S)));
  const { epoch, blocklist } = await image.osdMap();
  requireLasting(image, addresses, blocklist);
  return epoch;
}

function requireLasting(
  image: RbdImage,
  addresses: readonly string[],
  blocklist: OsdMap['blocklist'],
): void {
  const short = addresses.find((address) => !((blocklist.get(address) ?? 0) >= LEAST_FENCE_S));
  if (short === undefined) return;
  throw new PgorbitError(
    'fence-failed',
    `the client ${short} of ${image.name} is not fenced: Ceph's blocklist has no lasting entry for it, and can't extend an earlier one`,
    {
      hint: `as Ceph's administrator, run \`ceph osd blocklist rm ${short}\`; pgorbit then adds its own`,
    },
  );
}

/** @returns the generation @throws `not-ours`, and `fenced` if a later term has had a writer */
function requireCurrent(image: RbdImage, register: Register, { clusterId, term }: Claim): number {
  const generation = register.requireOwner(clusterId);
  const later = register.writers.find((one) => one.generation === generation && one.term > term);
  if (later === undefined) return generation;
  throw new PgorbitError(
    'fenced',
    `the image ${image.name} has a writer of term ${later.term}, and is not attached in term ${term}`,
    { hint: 'the member continues when its agent has heard from the leading agent' },
  );
}

/**
 * A caller whose orders are outdated fences nobody who has come after it, however long it sleeps.
 * @param recorded the addresses of the writers that the consensus has
 */
export async function fenceWriters(
  image: RbdImage,
  claim: Claim,
  recorded: readonly string[],
  isRetry = false,
): Promise<Fence> {
  const register = await Register.read(image);
  const generation = requireCurrent(image, register, claim);
  const addresses = [...new Set([...recorded, ...register.writers.map((one) => one.address)])];
  return { ...claim, generation, addresses, epoch: await blocklistAll(image, addresses, isRetry) };
}

/** An OSD refuses a fenced client only once it has the map. It gets that before it serves this client. */
export function requireNewMap(fence: Fence, client: ClientIdentity): void {
  if (client.epoch < fence.epoch)
    throw new PgorbitError(
      'fence-failed',
      `the new client has got Ceph's OSD map ${client.epoch}, but the fence is in ${fence.epoch}`,
      { hint: 'a monitor lags behind; the next attempt starts another client' },
    );
}

/** The address comes from the client's log, and the blocklist is compared with the one that the OSDs see. */
export async function requireWatcher(image: RbdImage, address: string): Promise<void> {
  if (!(await image.watchers()).includes(address))
    throw new PgorbitError('volume-failed', `Ceph does not know the new client as ${address}`, {
      hint: 'it could not be fenced later. Addresses must not be translated between this host and Ceph',
    });
}

/**
 * Afterwards the client may write, because whoever comes later finds its address.
 * @throws `fenced`, `not-ours`, and `fence-failed` if another client has been recorded meanwhile
 */
export async function recordWriter(
  image: RbdImage,
  fence: Fence,
  address: string,
): Promise<Register> {
  await image.addEntry(ENTRY.writer({ ...fence, address }));
  const [register] = await allEnded([Register.read(image), requireWatcher(image, address)]);
  requireCurrent(image, register, fence);
  const rival = register.writers.find(
    (one) => one.address !== address && !fence.addresses.includes(one.address),
  );
  if (rival !== undefined)
    throw new PgorbitError(
      'fence-failed',
      `the client ${rival.address} has opened ${image.name} meanwhile, in term ${rival.term}`,
      { hint: 'the next attempt fences it, too' },
    );
  return register;
}

/** Shortens the register. The writer's own entry stays, and keeps out all earlier terms. */
export async function forgetFenced(
  image: RbdImage,
  writers: readonly Writer[],
  fenced: readonly string[],
): Promise<void> {
  for (const writer of writers)
    if (fenced.includes(writer.address)) await image.removeEntry(ENTRY.writer(writer));
}

/** No client has this address: RFC 5737 reserves it for documentation. */
const NOBODY = '192.0.2.1:0/1';

/** Adds an entry of one second to the blocklist. @throws `permission` if the key may not */
export const requireFencing = (image: RbdImage): Promise<void> => image.blocklist(NOBODY, 1);
