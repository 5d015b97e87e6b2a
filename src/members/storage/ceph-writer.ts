/** Attaches a group's image for writing, by the steps of volume/ceph/fence.ts. */
import type { Place } from '../../common/place.ts';
import { deviceSize, type WriterRequest } from '../../model/ceph.ts';
import { allEnded } from '../../system/all-ended.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { backOff } from '../../system/wait.ts';
import type { ClientTarget } from '../../volume/ceph/client.ts';
import { fenceWriters, recordWriter, requireNewMap, type Fence } from '../../volume/ceph/fence.ts';
import type { RbdImage } from '../../volume/ceph/image.ts';
import { provideImage, restoreSettings } from '../../volume/ceph/ownership.ts';
import { ENTRY } from '../../volume/ceph/register.ts';
import type { Machine } from '../machine.ts';
import type { Orders } from '../orders.ts';
import { PREPARED } from './folders.ts';

const RECORD_MS = 10_000;
const POLL_MS = 5;
/** Each attempt leaves an entry in Ceph's blocklist, so an image that can't be mounted is tried rarely. */
const PAUSE_MS = { first: 1_000, most: 300_000 };

export interface WriterParts {
  place: Place;
  machine: Machine;
  orders: () => Orders;
  open: (signal: AbortSignal) => RbdImage;
  target: () => ClientTarget;
  detach: () => Promise<void>;
  /** Sends the member's report. */
  publish: () => void;
}

export class ImageWriter {
  /** The client that waits to be recorded in the consensus. */
  request: WriterRequest | null = null;
  readonly #parts: WriterParts;
  /** Stays true if fencing fails. */
  #isFencing = false;
  #failed: { error: unknown; times: number; until: number } | null = null;

  constructor(parts: WriterParts) {
    this.#parts = parts;
  }

  /** @param makeWay frees the member's folder. It is called when the fence holds. */
  async attach(makeWay: () => Promise<void>, signal: AbortSignal): Promise<void> {
    const { place, machine, orders, open, target, detach } = this.#parts;
    const { goal, term, record, ceph } = orders();
    const { size: wanted, writers, leads = false } = ceph!;
    const mayFormat = goal.kind === 'create' || (leads && !record.joined);
    if (this.#failed !== null && machine.clock.now() < this.#failed.until) throw this.#failed.error;
    const image = open(signal);
    if (mayFormat) await provideImage(image, place.clusterId, deviceSize(wanted, 0));
    const isRetry = this.#isFencing;
    this.#isFencing = true;
    const [info, metadata, fence] = await allEnded([
      image.info(),
      image.metadata(),
      fenceWriters(image, { clusterId: place.clusterId, term }, writers, isRetry),
    ]);
    this.#isFencing = false;
    if (info === null) throw notTheImage(image);
    await restoreSettings(image, metadata);
    const size = deviceSize(wanted, info.size);
    if (info.size < size) await image.grow(size);
    await makeWay();
    signal.throwIfAborted();
    // A mount that waits for Ceph ends only with its client.
    const disconnect = (): void =>
      void machine.attachments.disconnect(target().folder).catch(() => undefined);
    signal.addEventListener('abort', disconnect);
    try {
      await this.#connect(image, fence, { id: info.id, size, mayFormat }, signal);
      this.#failed = null;
    } catch (error) {
      await detach();
      if (hasCode(error, 'volume-failed', 'unsafe', 'not-ours')) {
        const times = (this.#failed?.times ?? 0) + 1;
        const until = machine.clock.now() + backOff(times, PAUSE_MS.first, PAUSE_MS.most);
        this.#failed = { error, times, until };
      }
      throw error;
    } finally {
      signal.removeEventListener('abort', disconnect);
    }
  }

  async #connect(
    image: RbdImage,
    fence: Fence,
    { id, size, mayFormat }: { id: string; size: number; mayFormat: boolean },
    signal: AbortSignal,
  ): Promise<void> {
    const { place, machine, orders } = this.#parts;
    const { clients } = machine.ceph;
    const target = this.#parts.target();
    const client = await clients.start(target);
    const { address, keyDigest } = client;
    requireNewMap(fence, client);
    const request = { address, term: fence.term, fenced: fence.addresses };
    await clients.notePurpose(target.folder, {
      ...request,
      size,
      isSettled: false,
      ...(keyDigest && { keyDigest }),
    });
    await this.#recordInConsensus(request, signal);
    const register = await recordWriter(image, fence, address);
    signal.throwIfAborted();
    if (!register.has(ENTRY.formatted(id))) {
      if (!mayFormat || !register.has(ENTRY.image(id))) throw notTheImage(image);
      await clients.format(target.folder);
      await image.addEntry(ENTRY.formatted(id));
    }
    const prepared = orders().restore?.wanted.prepared?.suffix;
    const isUsed = (name: string): boolean =>
      !name.includes(PREPARED) || (prepared !== undefined && name.endsWith(prepared));
    await clients.mount(target.folder, target.user, isUsed);
    // No other machine can write, whatever process the lock names.
    await machine.clearLock(place.dir);
  }

  /** The leading agent records only a client of the present term's primary or candidate. */
  async #recordInConsensus(request: WriterRequest, signal: AbortSignal): Promise<void> {
    const { machine, orders, publish } = this.#parts;
    const end = machine.clock.now() + RECORD_MS;
    this.request = request;
    publish();
    try {
      while (!orders().ceph!.writers.includes(request.address)) {
        signal.throwIfAborted();
        if (machine.clock.now() > end)
          throw new PgorbitError(
            'host-unreachable',
            'no leading agent has recorded it as the writer',
            {
              hint: 'it continues when its agent has heard from the leading agent',
            },
          );
        await sleep(POLL_MS, signal, machine.clock);
      }
    } finally {
      this.request = null;
    }
  }
}

const notTheImage = ({ name }: RbdImage): PgorbitError =>
  new PgorbitError('not-ours', `${name} is missing, or is not the image that pgorbit has created`, {
    hint: 'if it is in the trash, `rbd trash restore` brings it back. `pgorbit up --take-over` with a new PGORBIT_HOME accepts a copy',
  });
