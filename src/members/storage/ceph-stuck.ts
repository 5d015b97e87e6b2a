/**
 * Tells a client that is stuck from one that waits for Ceph. librados reads its key only once, and
 * gives up for good when a monitor refuses it. It then gets no more maps, and its requests wait for
 * OSDs that have long restarted. So a new client asks for the object that the member's has waited for
 * the longest.
 */
import type { Clock } from '../../system/clock.ts';
import type { PendingRequest } from '../../volume/ceph/client.ts';
import type { RbdImage } from '../../volume/ceph/image.ts';

/** After an outage, a sound client has this long to find Ceph again. */
const GRACE_MS = 10_000;
/**
 * An OSD serves reads of an object whose writes it holds back for a recovery or a scrub. A client that
 * still gets maps is probably waiting for that, and has this long.
 */
const SLOW_OSD_MS = 300_000;
const TIMEOUT_MS = 4_000;

export interface ClientLook {
  address: string;
  /** Oldest first; null if the client does not say. */
  requests: readonly PendingRequest[] | null;
  /** Of its map of the OSDs, if that is known. */
  epoch: number | null;
  /** Whether it is a writer whose device completes nothing. A replica's may wait for its overlay. */
  isWriterWaiting: boolean;
}

/** What the client waits for; `object` is absent if it has sent nothing to an OSD. Pure. */
function awaitedBy(look: ClientLook): { id: string; object?: string } | null {
  const { address, requests, isWriterWaiting } = look;
  if (requests === null) return null;
  // A watch that is being renewed does not always hold up the device.
  const request = requests.find((one) => !one.isWatch || isWriterWaiting);
  if (request !== undefined) return { id: `${address} ${request.id}`, object: request.object };
  return isWriterWaiting ? { id: address } : null;
}

export class StuckClient {
  /** Of the client, if it is stuck. */
  address: string | null = null;
  readonly #clock: Clock;
  /** `servedSince`: from when on new clients have been served without exception. */
  #wait: { id: string; since: number; servedSince: number | null } | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param patienceMs for how long a request may wait in any case */
  async check(look: ClientLook, image: RbdImage, patienceMs: number): Promise<void> {
    const [awaited, now] = [awaitedBy(look), this.#clock.now()];
    if (awaited === null || awaited.id !== this.#wait?.id) {
      this.#wait = awaited && { id: awaited.id, since: now, servedSince: null };
      this.address = null;
      return;
    }
    const wait = this.#wait;
    const epoch = await epochOfNewClient(image, awaited.object);
    const isCurrent = epoch !== null && look.epoch !== null && look.epoch >= epoch;
    const isServed = epoch !== null && (!isCurrent || now - wait.since >= SLOW_OSD_MS);
    wait.servedSince = isServed ? (wait.servedSince ?? this.#clock.now()) : null;
    // `now` is when the request was last seen, however long the new client has taken since.
    const isStuck = now - (wait.servedSince ?? now) >= GRACE_MS && now - wait.since >= patienceMs;
    this.address = isStuck ? look.address : null;
  }
}

/** Null if the new client is not served, or if a full pool holds all writes back. */
async function epochOfNewClient(
  image: RbdImage,
  object: string | undefined,
): Promise<number | null> {
  const options = { timeoutMs: TIMEOUT_MS };
  try {
    await (object === undefined ? image.entries(options) : image.hasObject(object, options));
    const { isFull, epoch } = await image.osdMap(options);
    return isFull ? null : epoch;
  } catch {
    return null;
  }
}
