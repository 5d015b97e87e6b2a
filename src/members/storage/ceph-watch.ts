/**
 * Watches a member's client and Ceph. The member's loop may itself be waiting for Ceph, so this has a
 * timer of its own. All members ask Ceph for the same object: if only the primary gets no answer,
 * the fault is on its machine, and another member can do better.
 */
import type { Place } from '../../common/place.ts';
import type { ClientPurpose } from '../../contract/member-files.ts';
import type { OverlayReport } from '../../model/ceph.ts';
import type { DiskSpace } from '../../model/disk.ts';
import type { MemberProblem } from '../../model/report.ts';
import { stallTimeoutOf } from '../../model/stall.ts';
import { hasCode, PgorbitError, toReport, type ErrorReport } from '../../system/errors.ts';
import { requireFencing } from '../../volume/ceph/fence.ts';
import type { RbdImage } from '../../volume/ceph/image.ts';
import { poolIsFull } from '../../volume/ceph/programs.ts';
import { Register } from '../../volume/ceph/register.ts';
import type { Orders } from '../orders.ts';
import { compareProblems, type Finding } from '../postgres/problems.ts';
import { StuckClient } from './ceph-stuck.ts';
import { ImageUpkeep } from './ceph-upkeep.ts';
import type { StorageEnvironment } from './folders.ts';
import type { User } from './storage.ts';

const WATCH_MS = 500;
const PROBE = { everyMs: 5_000, timeoutMs: 4_000, retryMs: 500 };
/** One bad answer means nothing: an OSD or a monitor may be restarting. */
const BAD_ANSWERS = 2;
/** After an outage, a replica is no candidate until the primary must have found Ceph again, too. */
const HOLD_DOWN_MS = 10_000;
const SLOW_MS = 3_000;
const ASK_CLIENT_MS = 2_000;
/** Each try makes a new OSD map. */
const TRY_FENCE_MS = 3_600_000;
const MB = 2 ** 20;

/** An overlay leaves this much of its disk to the agent and to other members. */
export const overlayReserve = ({ totalBytes }: DiskSpace): number =>
  Math.min(1024 * MB, Math.max(128 * MB, totalBytes / 50));

export const tablespaceOutside = (): PgorbitError =>
  new PgorbitError(
    'setting-refused',
    'a tablespace is outside the image, so no other member can be promoted or cloned',
    {
      hint: 'move its tables and indexes with ALTER … SET TABLESPACE pg_default, and drop it',
    },
  );

interface CephFacts {
  isWriter: boolean;
  /** Why the last requests of this machine have failed. */
  failure: ErrorReport | null;
  isClientStopped: boolean;
  isClientStuck: boolean;
  /** Whether the member's own requests have waited for some seconds. */
  isWaiting: boolean;
  /** The name of the pool, if that is full. */
  fullPool: string | null;
}

/** Pure. */
function judgeCeph(facts: CephFacts): Finding | null {
  const { isWriter, failure, isClientStopped, isClientStuck, isWaiting, fullPool } = facts;
  const warn = (
    code: 'storage-silent' | 'storage-slow' | 'storage-full' | 'fence-unavailable',
    message: string,
    hint = 'see `pgorbit doctor` on its host',
  ): Finding => ({
    code,
    level: 'warning',
    message,
    hint,
  });
  if (failure?.code === 'host-unreachable')
    return warn('storage-silent', 'Ceph does not answer its machine', failure.hint);
  if (isClientStopped)
    return warn(
      'storage-silent',
      "Ceph's client has been stopped by a signal",
      'send SIGCONT to its qemu-nbd and nbdfuse',
    );
  if (isClientStuck)
    return warn(
      'storage-silent',
      "its client of Ceph is stuck: Ceph serves a new client, but not the member's own",
      'the client is replaced, unless the cluster is paused',
    );
  if (isWaiting && fullPool !== null) {
    const { message, hint } = poolIsFull(fullPool);
    return warn('storage-full', message, hint);
  }
  if (failure !== null) {
    const what = isWriter ? 'attach the image again' : 'take over in a failover';
    return warn('fence-unavailable', `it could not ${what}: ${failure.message}`, failure.hint);
  }
  if (!isWaiting) return null;
  return warn(
    'storage-slow',
    'Ceph answers, but requests for the image wait',
    '`ceph health detail` names slow OSDs and inactive placement groups; a client that still waits when Ceph serves others is replaced',
  );
}

export interface Watched {
  place: Place;
  environment: StorageEnvironment;
  /** That of the attachment. */
  folder: string;
  orders: () => Orders;
  open: (signal: AbortSignal) => RbdImage;
  measured: (overlay: OverlayReport) => void;
}

export class CephWatch {
  problems: MemberProblem[] = [];
  /** Of the member's file system. */
  space: DiskSpace | null = null;
  /** Set when the member has to give up its overlay on this snapshot. */
  spoiled: { snapshot: string; why: string } | null = null;
  readonly #of: Watched;
  readonly #user: User;
  readonly #upkeep: ImageUpkeep;
  readonly #stuck: StuckClient;
  readonly #stopped = new AbortController();
  readonly #running = new Set<string>();
  #cancel: () => void;
  #probeAt = 0;
  #askClientAt = 0;
  /** The address of the client, if Ceph has accepted another key from this machine at the last try. */
  #withOldKey: string | null = null;
  #failure: { error: ErrorReport; times: number; at: number } | null = null;
  #tryFenceAt = 0;
  #mayNotFence: ErrorReport | null = null;
  #fullPool: string | null = null;
  #backlog: { mark: number | null; since: number } = { mark: null, since: 0 };
  #hasTablespaceOutside = false;

  constructor(of: Watched, user: User) {
    const { machine } = of.environment;
    this.#of = of;
    this.#user = user;
    this.#upkeep = new ImageUpkeep(machine.clock);
    this.#stuck = new StuckClient(machine.clock);
    this.#cancel = machine.clock.after(0, () => this.#tick());
  }

  stop(): void {
    this.#cancel();
    this.#stopped.abort();
  }

  /** Whether a new client would have another key, which works. */
  hasOldKey(purpose: ClientPurpose | null): boolean {
    return purpose?.address === this.#withOldKey;
  }

  #tick(): void {
    const { environment, folder, orders } = this.#of;
    const { clock, attachments, ceph } = environment.machine;
    this.#cancel = clock.after(WATCH_MS, () => this.#tick());
    const [{ is }, purpose] = [attachments.stateOf(folder), ceph.clients.purposeOf(folder)];
    const isWriter = purpose !== null && purpose.snapshot === undefined;
    const mark = purpose === null ? null : ceph.clients.backlogOf(folder);
    if (is !== 'silent' && (mark === null || mark !== this.#backlog.mark))
      this.#backlog = { mark, since: clock.now() };
    const waitedMs = clock.now() - this.#backlog.since + (is === 'silent' ? SLOW_MS : 0);
    const isWaiting = waitedMs >= SLOW_MS;
    if (is === 'ended') this.#user.wake();
    const isClientStuck = purpose?.address === this.#stuck.address;
    // That is a crash of the member. Whoever attaches the image next fences this client.
    const isGivenUp = isClientStuck && orders().pause === undefined;
    if (isGivenUp || (isWaiting && purpose !== null && this.#isUseless(purpose, waitedMs)))
      this.#begin('disconnecting', () => attachments.disconnect(folder));
    if (purpose !== null && clock.now() >= this.#askClientAt)
      this.#begin('asking the client', () => this.#askClient(purpose, isWriter && isWaiting));
    if (clock.now() >= this.#probeAt)
      this.#begin('asking Ceph', () => this.#probe(purpose, isWaiting));
    if (is === 'working' || is === 'silent')
      this.#begin('measuring', () => this.#measure(purpose?.snapshot));
    else this.space = null;
    const { error = null, times = 0 } = this.#failure ?? {};
    const found = judgeCeph({
      isWriter,
      failure: times >= BAD_ANSWERS ? error : this.#mayNotFence,
      isClientStopped: isWaiting && ceph.clients.isStopped(folder),
      isClientStuck,
      isWaiting,
      fullPool: this.#fullPool,
    });
    this.#report([...(found === null ? [] : [found]), ...this.#tablespaces(isWriter)]);
  }

  /** Whether the member's orders no longer need the client, whose requests hold up its loop. */
  #isUseless({ snapshot, term: attachedIn }: ClientPurpose, waitedMs: number): boolean {
    const { goal, term, spec, isClusterStopped, ceph } = this.#of.orders();
    if (isClusterStopped) return waitedMs >= stallTimeoutOf(spec);
    const takesImage = goal.kind === 'promote' || ceph!.leads === true;
    if (snapshot !== undefined) return takesImage || goal.kind === 'remove';
    return attachedIn < term && (!ceph!.isHolder || takesImage);
  }

  /** Runs the work in the background, unless it is still running. */
  #begin(what: string, work: () => Promise<void>): void {
    if (this.#running.has(what)) return;
    this.#running.add(what);
    void work()
      .catch((err: unknown) => {
        if (!this.#stopped.signal.aborted)
          this.#of.environment.log?.debug({ err }, `${what} has failed`);
      })
      .finally(() => this.#running.delete(what));
  }

  async #askClient({ address }: ClientPurpose, isWriterWaiting: boolean): Promise<void> {
    const { environment, folder, orders, open } = this.#of;
    const { clock, ceph } = environment.machine;
    const requests = ceph.clients.isStopped(folder) ? null : await ceph.clients.requestsOf(folder);
    const epoch = requests?.length ? await ceph.clients.epochOf(folder) : null;
    const look = { address, requests, epoch, isWriterWaiting };
    await this.#stuck.check(look, open(this.#stopped.signal), stallTimeoutOf(orders().spec));
    this.#askClientAt = clock.now() + ASK_CLIENT_MS;
  }

  async #probe(purpose: ClientPurpose | null, isWaiting: boolean): Promise<void> {
    const { place, environment, orders, open } = this.#of;
    const { clock, ceph } = environment.machine;
    const isWriter = purpose !== null && purpose.snapshot === undefined;
    const image = open(this.#stopped.signal);
    const { timeoutMs } = PROBE;
    try {
      const keyDigest = await ceph.clients.keyDigestOf(orders().ceph!.pool);
      const register = new Register(image.name, await image.entries({ timeoutMs }));
      const isOld = purpose?.keyDigest && keyDigest && purpose.keyDigest !== keyDigest;
      this.#withOldKey = isOld ? purpose.address : null;
      // A standby site knows its system before it has an image.
      const exists = orders().systemIdentifier !== null && orders().ceph!.writers.length > 0;
      if (exists) register.requireOwner(place.clusterId);
      // Its client has been blocklisted, but notices only when it needs a page that the overlay lacks.
      if (purpose?.snapshot !== undefined && !register.isReadable(purpose.snapshot))
        this.#spoil(purpose.snapshot, 'its snapshot has been removed');
      const isFull = isWaiting && (await image.osdMap({ timeoutMs })).isFull;
      this.#fullPool = isFull ? orders().ceph!.pool.pool : null;
      const { error, times = 0, at = 0 } = this.#failure ?? {};
      const wasOutage = error?.code === 'host-unreachable' && times >= BAD_ANSWERS;
      if (isWriter || !wasOutage || clock.now() - at >= HOLD_DOWN_MS) this.#failure = null;
      this.#probeAt = clock.now() + PROBE.everyMs;
      if (clock.now() >= this.#tryFenceAt)
        this.#begin('trying to fence', () => this.#tryFence(image));
      if (
        isWriter &&
        purpose.isSettled &&
        (orders().goal.kind === 'primary' || orders().ceph!.leads) &&
        this.#user.isCurrent()
      )
        this.#begin('the upkeep of the image', () =>
          this.#upkeep.run(
            image,
            register,
            purpose,
            orders().ceph!.snapshots,
            ceph.clients.counterOf(this.#of.folder, purpose.address),
          ),
        );
    } catch (error) {
      if (this.#stopped.signal.aborted) return;
      if (hasCode(error, 'permission')) this.#withOldKey = null;
      const times = (this.#failure?.times ?? 0) + 1;
      this.#failure = { error: toReport(error), times, at: clock.now() };
      const isUrgent = times < BAD_ANSWERS || hasCode(error, 'host-unreachable');
      this.#probeAt = clock.now() + (isUrgent ? PROBE.retryMs : PROBE.everyMs);
    }
    this.#begin('looking at the files', () => this.#lookAtFiles(isWriter));
  }

  async #tryFence(image: RbdImage): Promise<void> {
    try {
      await requireFencing(image);
      this.#mayNotFence = null;
      this.#tryFenceAt = this.#of.environment.machine.clock.now() + TRY_FENCE_MS;
    } catch (error) {
      if (hasCode(error, 'permission')) this.#mayNotFence = toReport(error);
    }
  }

  async #lookAtFiles(isWriter: boolean): Promise<void> {
    const { place, environment, measured } = this.#of;
    const { machine, account } = environment;
    const overlay = await machine.ceph.overlays.find(place.homeDir);
    if (overlay !== null) measured(overlay);
    this.#hasTablespaceOutside =
      isWriter && (await machine.hasLinkedTablespaces(place.dir, account));
  }

  async #measure(snapshot: string | undefined): Promise<void> {
    const { place, environment, folder } = this.#of;
    const { machine } = environment;
    if (snapshot !== undefined) {
      const home = await machine.diskSpace(place.homeDir);
      if (home.freeBytes < overlayReserve(home))
        this.#spoil(snapshot, `the disk of ${place.homeDir} is nearly full`);
    }
    const space = await machine.diskSpace(place.dir);
    // Without the mount, that is the space of /run.
    if (await machine.attachments.works(folder, false)) this.space = space;
  }

  #spoil(snapshot: string, why: string): void {
    this.spoiled = { snapshot, why };
    this.#user.wake();
  }

  #tablespaces(isWriter: boolean): Finding[] {
    if (!isWriter || !this.#hasTablespaceOutside) return [];
    const { message, hint = '' } = toReport(tablespaceOutside());
    return [{ code: 'tablespace-outside', level: 'warning', message, hint }];
  }

  #report(found: Finding[]): void {
    if (found.length + this.problems.length === 0) return;
    const { problems, events } = compareProblems(this.problems, found, new Date().toISOString());
    if (events.length === 0) return;
    this.problems = problems;
    this.#user.wake();
    for (const event of events) this.#user.tell(event);
  }
}
