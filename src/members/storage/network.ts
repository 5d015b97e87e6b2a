/**
 * A volume on another host. The member's folder is inside a disk image, which that host stores and
 * exports (volume/network). A server can acknowledge a commit only while it has the export.
 */
import { basename, dirname, join } from 'node:path';
import type { DiskSpace } from '../../model/disk.ts';
import type { Marker } from '../../contract/member-files.ts';
import {
  type ImageExport,
  type ImageOrder,
  type ImageState,
  type StorageHost,
} from '../../model/images.ts';
import type { Endpoint } from '../../model/record.ts';
import type { MemberProblem } from '../../model/report.ts';
import type { KeptFolder } from '../../model/restore.ts';
import { stallTimeoutOf } from '../../model/stall.ts';
import { hasCode, PgorbitError, toReport, type ErrorReport } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { attachmentOf, memberDirIn } from '../../volume/network/attachment.ts';
import type { MarkedClone } from '../../volume/driver.ts';
import {
  ASIDE,
  Folders,
  missingData,
  preparedAreGone,
  REPLACED,
  requireRoomIn,
} from './folders.ts';
import { ImageWatch } from './image-watch.ts';
import { PreparedImages, volumeDisk } from './prepared-images.ts';
import {
  acceptingLoss,
  type Absence,
  type Cloner,
  type MemberStorage,
  type Predecessor,
  type Room,
  type User,
} from './storage.ts';

/** How long a fence waits for the agent of the storage host, which may just be restarting. */
const FENCE_MS = 5_000;
const RETRY_MS = 250;

export class NetworkStorage extends Folders implements MemberStorage {
  readonly #folder = attachmentOf(this.place.dir);
  /** The storage host's last answer. */
  #known: ImageState | null = null;
  /**
   * The term in which the member's round began. With a later one, a request that the old goal has
   * caused could undo that term's fence.
   */
  #term: number | null = null;
  #patienceMs: number | null = null;
  #watch: ImageWatch | null = null;
  /** Why the image is not attached, although it should be. */
  #lost: ErrorReport | null = null;
  /** False once it is certain that no image of a predecessor is attached. */
  #mayHaveViews = true;
  /** A restore asks beside the member's loop, and a ticket is good for one request. */
  #lastRequest: Promise<unknown> = Promise.resolve();
  #answers = 0;
  readonly #prepared = new PreparedImages(this.place, this.environment, {
    look: () => this.#look(),
    // These requests can't undo a fence, so they need not fail because a failover has happened.
    ask: (order, signal) =>
      this.#ask(order, undefined, { term: this.orders().term, ...(signal && { signal }) }),
    mount: (folder, granted) => this.#mount(folder, granted),
    pathOf: (suffix) => this.pathOf(suffix),
  });

  get #host(): StorageHost {
    const { storageHost } = this.environment;
    if (storageHost === undefined) throw new Error(`${this.place.member} has no storage host`);
    return storageHost;
  }

  override get problems(): MemberProblem[] {
    return this.#watch?.problems ?? [];
  }

  override async open(user: User): Promise<Absence | null> {
    const { attachments, clock } = this.environment.machine;
    const { goal, spec, term } = this.orders();
    this.#term = term;
    if (goal.kind !== 'promote') await this.#dropViews();
    this.#watch ??= new ImageWatch(
      {
        clock,
        host: this.#host.name,
        state: () => attachments.stateOf(this.#folder),
        look: () => this.#look(),
        hasError: () => this.#lost !== null,
      },
      user,
    );
    const state = attachments.stateOf(this.#folder);
    if (state.is !== 'none') {
      // A switchover revokes the export of a stopped server, which must not start on a dead disk.
      const mayStart = !user.runs() && goal.kind !== 'stop';
      if (state.is === 'ended' || !(await attachments.works(this.#folder, mayStart)))
        return this.#giveUp(user, state.is === 'ended' ? state.why : 'its file system has failed');
      if (this.#patienceMs !== stallTimeoutOf(spec))
        await attachments.setPatience(this.#folder, (this.#patienceMs = stallTimeoutOf(spec)));
      return null;
    }
    // Somebody may have deleted the attachment's files.
    if (user.runs()) return this.#giveUp(user, 'its attachment is gone');
    if (goal.kind === 'remove' || goal.kind === 'stop') this.#lost = null;
    if (goal.kind === 'remove') return null;
    // A predecessor must leave its image to the candidate that reads it.
    if (goal.kind === 'stop' || !user.isCurrent()) return { error: null };
    try {
      await this.#attach().catch((error: unknown) => this.#setUnreadableAside(error));
      this.#lost = null;
      return null;
    } catch (error) {
      return { error: (this.#lost = toReport(error)) };
    }
  }

  /**
   * A member that is to get new data needs nothing from its image. This is done once for each
   * incarnation, because it may be this machine that can't mount any image.
   */
  async #setUnreadableAside(error: unknown): Promise<void> {
    const { goal, record } = this.orders();
    if (!hasCode(error, 'volume-failed')) throw error;
    if (goal.kind !== 'follow' && goal.kind !== 'restore') throw error;
    const { suffixes } = await this.#look();
    // Otherwise the switch is over, and this is the image with the restored data.
    if (goal.kind === 'restore' && !suffixes.includes(goal.suffix)) throw error;
    const replaced = record.replaced
      ?.filter(({ discarded }) => !discarded)
      .map(({ number }) => `${REPLACED}${number}`)
      .find((kept) => !suffixes.includes(kept));
    const suffix = replaced ?? `${ASIDE}unreadable-${record.incarnation}`;
    if (suffixes.includes(suffix)) throw error;
    if (!record.joined) return this.moveAside(suffix, false);
    throw new PgorbitError('volume-failed', toReport(error).message, {
      hint: `if the image is damaged, \`pgorbit reinit ${record.name}\` replaces it`,
    });
  }

  /** Ends the server together with its attachment. What it has cached can't be trusted any more. */
  async #giveUp(user: User, why: string): Promise<Absence> {
    const ran = user.runs();
    await this.environment.machine.attachments.detach(this.#folder);
    await user.ended();
    user.wake();
    if (!ran && this.problems.length === 0) return { error: this.#lost };
    this.#watch?.forget();
    this.#lost = {
      code: 'host-unreachable',
      message: `lost its image on the storage host ${this.#host.name}: ${why}`,
      hint: 'it is attached again as soon as possible',
    };
    return { error: this.#lost };
  }

  override release(): void {
    this.#watch?.stop();
    this.#watch = null;
  }

  override async close(): Promise<void> {
    await this.#dropViews();
    await this.#prepared.detachAll();
    await this.environment.machine.attachments.forget(this.#folder);
  }

  /** Attaches the member's image, if it has one. */
  async #attach(): Promise<void> {
    const known = await this.#look();
    if (!known.suffixes.includes('')) return;
    const granted = await this.#ask({ do: 'export' }, known);
    if (granted === null) return;
    await this.#mount(this.#folder, granted);
    this.#lost = null;
    // No other machine has the export, whatever process the lock names.
    await this.environment.machine.clearLock(this.place.dir);
  }

  #mount(folder: string, granted: ImageExport): Promise<void> {
    const { machine, account } = this.environment;
    return machine.attachments.attach({
      folder,
      export: granted,
      patienceMs: stallTimeoutOf(this.orders().spec),
      user: account.user,
      logFile: join(dirname(this.place.logFile), 'image.log'),
    });
  }

  async #look(): Promise<ImageState> {
    const { group, member } = this.place;
    const before = this.#answers;
    const state = await this.#host.look({ group, member });
    // An older list would lack the data that have just been replaced, and they would be forgotten.
    if (this.#answers === before) this.#known = state;
    return state;
  }

  #ask(
    order: ImageOrder,
    known?: ImageState,
    {
      term = this.#term ?? this.orders().term,
      signal,
    }: { term?: number; signal?: AbortSignal } = {},
  ): Promise<ImageExport | null> {
    const { group, member } = this.place;
    const asking = this.#lastRequest.then(async () => {
      const { ticket } = known ?? (await this.#look());
      const answer = await this.#host.ask({ group, member, term, ticket, order }, signal);
      this.#known = answer;
      this.#answers += 1;
      return answer.export;
    });
    this.#lastRequest = asking.catch(() => undefined);
    return asking;
  }

  /** Gives the member a new image. One that had no data of the member is set aside. */
  async #replace(order: ImageOrder, signal?: AbortSignal): Promise<void> {
    if ((await this.#look()).suffixes.includes('')) await this.moveAside(`${ASIDE}0`, true);
    await this.#ask(order, undefined, signal && { signal });
    await this.#attach();
  }

  override async create(marker: Marker): Promise<void> {
    await this.#replace({ do: 'create' });
    await super.create(marker);
  }

  override async discard(): Promise<void> {
    await this.environment.machine.attachments.detach(this.#folder);
    await this.#ask({ do: 'delete', suffix: '' });
  }

  clonerOf(source: Endpoint): Cloner | null {
    if (source.site !== undefined || this.#known?.clones === false) return null;
    const { machine, account } = this.environment;
    return {
      atomic: true,
      takesTablespaces: false,
      requireRoom: async () =>
        requireRoomIn(`on the storage host ${this.#host.name}`, (await this.#look()).space),
      clone: async (marker, signal) => {
        await this.#replace({ do: 'clone', source: source.member }, signal);
        // Until this is written, the source's marker shows that the clone is unfinished.
        const tablespaces = await machine.disownClone(this.place.dir, account);
        await machine.writeMarker(this.place.dir, marker);
        return { notes: [], tablespaces };
      },
    };
  }

  /** The storage host revokes the predecessor's export. The predecessor's host takes no part. */
  async fence(name: string, term: number, mayBeMissing: boolean): Promise<Predecessor> {
    const { place } = this;
    const { machine } = this.environment;
    const folder = `${this.#folder}.${name}`;
    const dir = memberDirIn(folder);
    this.#mayHaveViews = true;
    await machine.attachments.detach(folder);
    const granted = await this.#revoke(name, term);
    let isAttached = granted !== null;
    if (granted !== null)
      await this.#mount(folder, granted).catch((error: unknown) => {
        if (!hasCode(error, 'volume-failed')) throw error;
        if (!mayBeMissing)
          throw new PgorbitError(
            'fence-failed',
            `what ${name} acknowledged can't be read: ${toReport(error).message}. Repair its image with xfs_repair, or go on without it: ${acceptingLoss(place.member)}`,
          );
        isAttached = false;
      });
    /** A file that can't be read because the connection has ended must not count as missing. */
    const checked = <T>(reading: Promise<T>): Promise<T> =>
      reading.finally(async () => {
        if (isAttached && !(await machine.attachments.works(folder, true)))
          throw new PgorbitError(
            'host-unreachable',
            `lost the image of ${name} on the storage host ${this.#host.name} while reading it`,
          );
      });
    const left = this.leftIn(dir, 'its export was revoked');
    let marker = await checked(left.marker());
    // A clone has the marker of its source until its member finishes it. No server has run there.
    if (
      marker?.clusterId === place.clusterId &&
      marker.group === place.group &&
      marker.member !== name
    ) {
      await machine.attachments.detach(folder);
      isAttached = false;
      marker = null;
    }
    const gone = marker === null && mayBeMissing;
    if (!gone && (marker?.clusterId !== place.clusterId || marker.member !== name))
      throw missingData(name, `on the storage host ${this.#host.name}`, place.member);
    return {
      ...left,
      marker: async () => marker,
      hasLeftRecovery: () => checked(left.hasLeftRecovery()),
      leftWal: (successor, signal) => checked(left.leftWal(successor, signal)),
    };
  }

  async #revoke(predecessor: string, term: number): Promise<ImageExport | null> {
    const { clock } = this.environment.machine;
    for (const end = clock.now() + FENCE_MS; ; await sleep(RETRY_MS, undefined, clock)) {
      try {
        return await this.#ask({ do: 'fence', predecessor }, undefined, { term });
      } catch (error) {
        if (hasCode(error, 'host-unreachable') && clock.now() < end) continue;
        const { message, hint } = toReport(error);
        throw new PgorbitError('fence-failed', `could not fence ${predecessor}: ${message}`, {
          hint,
          cause: error,
        });
      }
    }
  }

  async #dropViews(): Promise<void> {
    if (!this.#mayHaveViews) return;
    const { list, attachments } = this.environment.machine;
    const parent = dirname(this.#folder);
    for (const name of await list(parent))
      if (name.startsWith(`${basename(this.#folder)}.`))
        await attachments.forget(join(parent, name));
    this.#mayHaveViews = false;
  }

  /** The space of the volume, as of a second ago. The image itself is much larger. */
  override async space(): Promise<DiskSpace | null> {
    const space = this.#known?.space;
    return space ? { freeBytes: space.free, totalBytes: space.total } : null;
  }

  /** A clone that the member has stopped waiting for may still appear. Only remove() prevents that. */
  override async hasAside(): Promise<boolean> {
    return true;
  }

  override async remove(): Promise<void> {
    await this.close();
    // Even without an image: earlier requests are then complete, or will be refused.
    await this.#ask({ do: 'delete', suffix: '' });
    for (const suffix of (await this.#look()).suffixes) await this.#ask({ do: 'delete', suffix });
  }

  override async replaced(): Promise<KeptFolder[] | undefined> {
    return this.#known === null ? undefined : super.replaced();
  }

  override preparedDir(suffix: string): string {
    return this.#prepared.dirOf(suffix);
  }

  override beginPrepared(suffix: string): Promise<void> {
    return this.#prepared.create(suffix, null);
  }

  override clonePrepared(suffix: string, options: MarkedClone): Promise<void> {
    return this.#prepared.clone('', suffix, options);
  }

  override copyReplaced(number: number, suffix: string, options: MarkedClone): Promise<void> {
    return this.#prepared.copy(`${REPLACED}${number}`, suffix, options);
  }

  override async preparedRoom(suffix: string): Promise<Room> {
    const { space, clones } = await this.#look();
    return { disk: volumeDisk(this.pathOf(suffix), space), clones };
  }

  override async openPrepared(suffix: string): Promise<void> {
    if (!(await this.#prepared.reach(suffix))) throw preparedAreGone(this.pathOf(suffix));
    await super.openPrepared(suffix);
  }

  override async usePrepared(suffix: string): Promise<void> {
    await this.#prepared.detach(suffix);
    await this.#replace({ do: 'put-in-place', suffix });
  }

  override dropPrepared(except: string | undefined): Promise<void> {
    return this.#prepared.drop(except);
  }

  protected override async asides(): Promise<string[]> {
    return this.#known?.suffixes.filter((suffix) => suffix !== '') ?? [];
  }

  protected override pathOf(suffix: string): string {
    return `${this.#host.name}:${this.#known?.dir ?? this.place.member}${suffix}`;
  }

  protected override async moveAside(suffix: string, replace: boolean): Promise<void> {
    await this.environment.machine.attachments.detach(this.#folder);
    if (replace) await this.#ask({ do: 'delete', suffix });
    await this.#ask({ do: 'set-aside', suffix });
  }

  /** A storage host that does not answer must not make a working member fail. */
  protected override async drop(suffix: string): Promise<void> {
    await this.#ask({ do: 'delete', suffix }).catch((error: unknown) => {
      if (!hasCode(error, 'host-unreachable') && !hasCode(error, 'fenced')) throw error;
      // Nothing more is tried until the storage host answers again.
      const suffixes = this.#known?.suffixes.filter((one) => one.startsWith(REPLACED)) ?? [];
      this.#known &&= { ...this.#known, suffixes };
    });
  }
}
