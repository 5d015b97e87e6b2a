/**
 * A volume on Ceph. The member's folder is in the group's image if the member is the primary, is
 * becoming it, or leads a standby site, and otherwise in an overlay on a snapshot. An overlay can be
 * thrown away at any time. Only such a leader, whose data are a copy, replaces the folder in the image.
 */
import { dirname, join } from 'node:path';
import { holdingOf } from '../../common/place.ts';
import { formatBytes } from '../../common/units.ts';
import type { ClientPurpose, Marker } from '../../contract/member-files.ts';
import { deviceSize, imageName, type OverlayReport, type WriterRequest } from '../../model/ceph.ts';
import type { DiskSpace } from '../../model/disk.ts';
import type { MemberRecord } from '../../model/record.ts';
import { keeps } from '../../model/repair.ts';
import type { MemberProblem, MemberReport } from '../../model/report.ts';
import type { KeptFolder } from '../../model/restore.ts';
import { stallTimeoutOf } from '../../model/stall.ts';
import { allEnded } from '../../system/all-ended.ts';
import { hasCode, PgorbitError, toReport, type ErrorReport } from '../../system/errors.ts';
import type { Lsn } from '../../system/lsn.ts';
import type { ClientTarget } from '../../volume/ceph/client.ts';
import { isRolledBack, raiseCounter, type CounterFile } from '../../volume/ceph/counter.ts';
import type { Claim } from '../../volume/ceph/fence.ts';
import type { RbdImage } from '../../volume/ceph/image.ts';
import { overlayFile } from '../../volume/ceph/overlays.ts';
import { ENTRY, Register } from '../../volume/ceph/register.ts';
import {
  recordReader,
  retireSnapshot,
  sharedSnapshot,
  takeSnapshot,
  type KeptWal,
} from '../../volume/ceph/snapshots.ts';
import { attachmentOf } from '../../volume/network/attachment.ts';
import type { MarkedClone } from '../../volume/driver.ts';
import type { CephOrders } from '../orders.ts';
import { CephWatch, overlayReserve, tablespaceOutside } from './ceph-watch.ts';
import { ImageWriter } from './ceph-writer.ts';
import { Folders, REPLACED } from './folders.ts';
import type { Absence, GroupImage, MemberStorage, User } from './storage.ts';

/** The goals under which a member that has an overlay runs on it. */
const READING: ReadonlySet<string> = new Set(['follow', 'drain', 'promise']);

/** With less free space, no further segment of WAL fits. */
const FULL_BYTES = 20 * 2 ** 20;

export class CephStorage extends Folders implements MemberStorage, GroupImage {
  readonly image: GroupImage = this;
  readonly #folder = attachmentOf(this.place.dir);
  readonly #machine = this.environment.machine;
  readonly #writer = new ImageWriter({
    place: this.place,
    machine: this.#machine,
    orders: this.orders,
    open: (signal) => this.#open(signal),
    target: () => this.#target(),
    detach: () => this.#detach(false),
    publish: () => this.#user?.wake(),
  });
  #user: User | null = null;
  #watch: CephWatch | null = null;
  #overlay: OverlayReport | null = null;
  /** The snapshot of the last overlay, which a new one is not to have again. */
  #formerSnapshot: string | null = null;
  /** Why nothing is attached, although it should be, and the term in which that was found. */
  #lost: { error: ErrorReport; term: number } | null = null;

  get #ceph(): CephOrders {
    const { ceph } = this.orders();
    if (ceph === undefined) throw new Error(`${this.place.member} has no pool of Ceph`);
    return ceph;
  }

  get #claim(): Claim {
    return { clusterId: this.place.clusterId, term: this.orders().term };
  }

  get #purpose(): ClientPurpose | null {
    return this.#machine.ceph.clients.purposeOf(this.#folder);
  }

  get #holdsImage(): boolean {
    const purpose = this.#purpose;
    return purpose !== null && purpose.snapshot === undefined;
  }

  get #holdsCopy(): boolean {
    return this.#ceph.leads === true && this.term === this.orders().term;
  }

  get #counter(): CounterFile {
    return this.#machine.ceph.clients.counterOf(this.#folder, this.#purpose?.address);
  }

  get #absence(): Absence {
    return { error: this.#lost?.term === this.orders().term ? this.#lost.error : null };
  }

  #open(signal?: AbortSignal): RbdImage {
    const { cluster, group } = this.place;
    return this.#machine.ceph.openImage(this.#ceph.pool, imageName(cluster, group), signal);
  }

  #target(): ClientTarget {
    const { cluster, group, logFile } = this.place;
    return {
      folder: this.#folder,
      pool: this.#ceph.pool,
      image: imageName(cluster, group),
      logFile: join(dirname(logFile), 'image.log'),
      user: this.environment.account.user,
    };
  }

  #noteLost(error: unknown): Absence {
    this.#lost = { error: toReport(error), term: this.orders().term };
    return this.#absence;
  }

  // ------------------------------------------------------------------ attaching

  override async open(user: User): Promise<Absence | null> {
    const { attachments, ceph } = this.#machine;
    const { goal, term } = this.orders();
    if (this.#watch === null) this.#overlay = await ceph.overlays.find(this.place.homeDir);
    this.#user = user;
    this.#watch ??= this.#newWatch(user);
    await this.#dropSpoiledOverlay(user, this.#watch);
    const [state, purpose] = [attachments.stateOf(this.#folder), this.#purpose];
    if (state.is === 'ended') return this.#giveUp(user, state.why);
    if (state.is === 'none' && user.runs()) return this.#giveUp(user, 'its attachment is gone');
    if (state.is !== 'none') {
      if (purpose === null || !(await attachments.works(this.#folder, false)))
        return this.#giveUp(user, 'its file system has failed');
      const isReplaced = (goal.kind === 'follow' && !this.#ceph.leads) || goal.kind === 'remove';
      const isActive = goal.kind === 'follow' || goal.kind === 'primary';
      // The orderly restart that enlarges it waits for healthy members, which a full one never is.
      const isFull = (this.#watch.space?.freeBytes ?? Infinity) < FULL_BYTES;
      const isDue = user.runs() ? isFull && this.#isTooSmall : this.outdated.length > 0;
      if (this.#holdsImage && isReplaced && user.isCurrent() && purpose.term <= term)
        await this.#detach(false);
      else if (isActive && isDue && user.isCurrent()) {
        if (user.runs()) user.expectExit();
        await this.#detach(true);
      } else return purpose.isSettled ? null : this.#absence;
    }
    if (goal.kind === 'remove') return null;
    if (goal.kind === 'stop' || !user.isCurrent()) return { error: null };
    // The step `take-image` attaches the image.
    if (!READING.has(goal.kind) || this.#ceph.leads) return this.#absence;
    return this.#attachOverlay().then(
      () => null,
      (error: unknown) => this.#noteLost(error),
    );
  }

  #newWatch(user: User): CephWatch {
    return new CephWatch(
      {
        place: this.place,
        environment: this.environment,
        folder: this.#folder,
        orders: this.orders,
        open: (signal) => this.#open(signal),
        measured: (overlay) => {
          if (overlay.snapshot === this.#overlay?.snapshot) this.#overlay = overlay;
        },
      },
      user,
    );
  }

  /** Ends the server together with its attachment. What it has cached can't be trusted any more. */
  async #giveUp(user: User, why: string): Promise<Absence> {
    const [ran, what] = [user.runs(), this.#holdsImage ? 'the image' : 'its snapshot'];
    await this.#detach(false);
    user.wake();
    if (!ran) return this.#absence;
    return this.#noteLost(
      new PgorbitError('host-unreachable', `lost ${what} on Ceph: ${why}`, {
        hint: 'it is attached again as soon as possible',
      }),
    );
  }

  /** @param flushes whether the file system is unmounted in order, for which Ceph has to answer */
  async #detach(flushes: boolean): Promise<void> {
    const { attachments } = this.#machine;
    const { snapshot, address } = this.#purpose ?? {};
    if (flushes && address !== undefined) await this.limitWaits();
    else await attachments.disconnect(this.#folder);
    await attachments.detach(this.#folder);
    await this.#user?.ended();
    // A reader that has not signed off is blocklisted when its snapshot is removed.
    if (snapshot !== undefined && address !== undefined)
      void this.#open()
        .removeEntry(ENTRY.reader({ snapshot, address }))
        .catch(() => undefined);
  }

  /** Attaches the member's overlay, if it has one. It is deleted if it can never be read again. */
  async #attachOverlay(signal?: AbortSignal): Promise<void> {
    if (this.#overlay === null) return void (this.#lost = null);
    const { clients, overlays } = this.#machine.ceph;
    const { homeDir, dir, clusterId } = this.place;
    const [{ snapshot }, image] = [this.#overlay, this.#open(signal)];
    const [register, info, existing] = await allEnded([
      Register.read(image),
      image.info(),
      image.snapshots(),
    ]);
    // An administrator may have enlarged the image.
    const size = deviceSize(this.#ceph.size, info?.size ?? 0);
    register.requireOwner(clusterId);
    if (!existing.includes(snapshot)) await retireSnapshot(image, snapshot).catch(() => undefined);
    if (!register.isReadable(snapshot) || !existing.includes(snapshot))
      return this.#dropOverlay('its snapshot has been removed');
    await this.#detach(false);
    try {
      await overlays.grow(homeDir, snapshot, size);
      const target = {
        ...this.#target(),
        overlay: { file: overlayFile(homeDir, snapshot), snapshot },
      };
      const { address, keyDigest } = await clients.start(target);
      const { term } = this.#claim;
      const purpose = { address, snapshot, size, term, fenced: [], isSettled: true };
      await clients.notePurpose(this.#folder, { ...purpose, ...(keyDigest && { keyDigest }) });
      if (!(await recordReader(image, { snapshot, address })))
        throw new PgorbitError('volume-failed', 'its snapshot has been removed');
      await clients.mount(this.#folder, target.user, (name) => name === 'member');
      await this.#machine.clearLock(dir);
      this.#lost = null;
    } catch (error) {
      await this.#detach(false);
      if (!hasCode(error, 'volume-failed', 'unsafe')) throw error;
      await this.#dropOverlay(toReport(error).message);
    }
  }

  /** @param why is told, unless the overlay was due to go */
  async #dropOverlay(why?: string): Promise<void> {
    if (!this.#holdsImage) await this.#detach(false);
    await this.#machine.ceph.overlays.remove(this.place.homeDir);
    this.#formerSnapshot = this.#overlay?.snapshot ?? this.#formerSnapshot;
    this.#overlay = this.#lost = null;
    if (why !== undefined)
      this.#user?.tell({
        level: 'warning',
        kind: 'member-reinitialize',
        message: `its overlay is replaced by a new one: ${why}`,
      });
  }

  async #dropSpoiledOverlay(user: User, watch: CephWatch): Promise<void> {
    const { spoiled } = watch;
    watch.spoiled = null;
    if (spoiled === null || spoiled.snapshot !== this.#overlay?.snapshot || this.#holdsImage)
      return;
    user.expectExit();
    await this.#dropOverlay(spoiled.why);
  }

  override release(): void {
    this.#watch?.stop();
    this.#watch = null;
  }

  override async close(): Promise<void> {
    const { attachments } = this.#machine;
    if (this.term !== null && attachments.stateOf(this.#folder).is === 'working') {
      await this.limitWaits();
      const image = this.#open(AbortSignal.timeout(stallTimeoutOf(this.orders().spec)));
      // Without Ceph, the cluster has to stop all the same.
      await raiseCounter(image, this.#counter).catch(() => undefined);
    }
    if (attachments.stateOf(this.#folder).is !== 'none') await this.#detach(true);
    await attachments.forget(this.#folder);
  }

  override get problems(): MemberProblem[] {
    return this.#watch?.problems ?? [];
  }

  /** As of a moment ago, because the file system may be waiting for Ceph. */
  override async space(): Promise<DiskSpace | null> {
    return this.#watch?.space ?? null;
  }

  // ------------------------------------------------------------------ GroupImage

  get term(): number | null {
    const purpose = this.#purpose;
    return purpose?.isSettled && purpose.snapshot === undefined ? purpose.term : null;
  }

  get #isTooSmall(): boolean {
    return (this.#purpose?.size ?? Infinity) < this.#ceph.size;
  }

  get outdated(): string[] {
    const hasOldKey = this.#watch?.hasOldKey(this.#purpose) ?? false;
    return [...(this.#isTooSmall ? ['size'] : []), ...(hasOldKey ? ["Ceph's key"] : [])];
  }

  get report(): Pick<MemberReport, 'writer' | 'overlay'> {
    const writer: WriterRequest | null = this.#writer.request;
    return { ...(writer && { writer }), ...(this.#overlay && { overlay: this.#overlay }) };
  }

  async take(stopServer: () => Promise<void>, signal: AbortSignal): Promise<void> {
    if (this.#holdsImage && this.#purpose?.term === this.orders().term) return;
    const makeWay = async (): Promise<void> => {
      // After a restore or a change of the site's role, the same member has the image in the next term.
      const { goal, term } = this.orders();
      const isOfSite =
        goal.kind === 'promote'
          ? goal.predecessors.length === 0 && !goal.acceptLoss
          : goal.kind === 'follow';
      const flushes =
        this.#holdsImage && (goal.kind === 'restore' || (isOfSite && this.term === term - 1));
      this.#user?.expectExit();
      if (!flushes) await this.#machine.attachments.disconnect(this.#folder);
      await stopServer();
      await this.#detach(flushes);
    };
    try {
      // The fence would end the member's own client.
      if (this.#holdsImage) await makeWay();
      await this.#writer.attach(makeWay, signal);
      this.#lost = null;
    } catch (error) {
      if (!signal.aborted) this.#noteLost(error);
      throw error;
    }
  }

  async limitWaits(): Promise<void> {
    if (this.#purpose !== null)
      await this.#machine.attachments.setPatience(this.#folder, stallTimeoutOf(this.orders().spec));
  }

  isRolledBack(accepts: boolean, signal: AbortSignal): Promise<boolean> {
    return isRolledBack(this.#open(signal), this.#counter, accepts);
  }

  async settle(): Promise<void> {
    const purpose = this.#purpose;
    if (purpose !== null)
      await this.#machine.ceph.clients.notePurpose(this.#folder, { ...purpose, isSettled: true });
  }

  async requireRoom(): Promise<void> {
    const { homeDir } = this.place;
    const space = await this.#machine.diskSpace(homeDir);
    const missing = 2 * overlayReserve(space) - space.freeBytes;
    if (missing > 0)
      throw new PgorbitError('volume-full', `the disk of ${homeDir} has no room for an overlay`, {
        hint: `free at least ${formatBytes(missing)} there: a replica on Ceph keeps its WAL and all pages that it has replayed on its own machine`,
      });
  }

  async findSnapshot(wal: KeptWal, signal: AbortSignal): Promise<string | undefined> {
    const register = await Register.read(this.#open(signal));
    return sharedSnapshot(register, this.#claim, wal, this.#formerSnapshot);
  }

  takeSnapshot(lsn: Lsn, signal: AbortSignal): Promise<string> {
    return takeSnapshot(this.#open(signal), this.#claim, lsn, this.#machine.ceph.unique());
  }

  async overlay(snapshot: string, marker: Marker, signal: AbortSignal): Promise<void> {
    const { homeDir, dir } = this.place;
    await this.#machine.ceph.overlays.create(homeDir, snapshot, this.#ceph.size);
    this.#overlay = { snapshot, bytes: 0 };
    await this.#attachOverlay(signal);
    if (this.#purpose === null || (await holdingOf(this.place, this.#machine)).kind === 'nothing') {
      await this.#dropOverlay();
      throw new PgorbitError('volume-failed', `the snapshot ${snapshot} can't be used`, {
        hint: 'another one is taken',
      });
    }
    if ((await this.#machine.disownClone(dir, this.environment.account)).length > 0)
      throw tablespaceOutside();
    await this.#machine.writeMarker(dir, marker);
  }

  // ------------------------------------------------------------------ the member's folder

  /** A replica's data come from overlay(). */
  clonerOf(): null {
    return null;
  }

  /** The step `take-image` has fenced every writer. */
  async fence(): Promise<never> {
    throw new PgorbitError('internal', 'on Ceph, the clients of the image are fenced, not members');
  }

  #requireImage(): void {
    if (!this.#holdsImage)
      throw new PgorbitError('operation-failed', `${this.place.member} does not have the image`, {
        hint: 'run the command again when the group has a primary, or restore as a new cluster',
      });
  }

  override async create(marker: Marker): Promise<void> {
    this.#requireImage();
    await super.create(marker);
  }

  /** Of a primary's data, only what an interrupted initdb has left is deleted. */
  override async discard(): Promise<void> {
    if (!this.#holdsImage) return this.#dropOverlay();
    if (this.#holdsCopy) return super.discard();
    const holding = await holdingOf(this.place, this.#machine);
    if (holding.kind === 'nothing') return;
    const isUnfinished = holding.kind === 'data' && holding.marker.incarnation === 0;
    if (!isUnfinished || this.orders().goal.kind !== 'create')
      throw new PgorbitError('unsafe', "the image has the only copy of the group's data");
    await super.discard();
  }

  /** An overlay can't be set aside, so one that is to be kept stays where it is. */
  async #dropOverlayUnless(kept: MemberRecord['kept']): Promise<void> {
    const { dir, member } = this.place;
    const holding = await holdingOf(this.place, this.#machine);
    if (holding.kind === 'data' && keeps(kept, holding.marker.incarnation || Infinity))
      throw new PgorbitError('unsafe', kept.message, {
        hint: `copy ${dir} to recover the rows, and then give them up with \`pgorbit reinit ${member} --accept-loss\``,
      });
    await this.#dropOverlay();
  }

  /** A primary's data are set aside only by a restore. They stay until a person discards them. */
  override async setAside(kept?: MemberRecord['kept']): Promise<void> {
    if (!this.#holdsImage) return this.#dropOverlayUnless(kept);
    if (this.#holdsCopy) return super.setAside(kept);
    const { goal, record } = this.orders();
    const number = record.replaced?.at(-1)?.number;
    if (goal.kind !== 'restore' || number === undefined)
      throw new PgorbitError('unsafe', "the image has the only copy of the group's data");
    if ((await this.#machine.readMarker(this.place.dir)) !== null)
      await this.moveAside(`${REPLACED}${number}`, false);
  }

  /** The former data of a site's leader are in place whenever no copy is under way. */
  override async putBack(): Promise<void> {
    const aside = this.#holdsCopy && !this.orders().record.joined ? await this.dispensable() : null;
    if (aside === null) return;
    const { machine, volume } = this.environment;
    const [former, present] = [
      await machine.readMarker(aside),
      await machine.readMarker(this.place.dir),
    ];
    if (!former?.incarnation || present?.incarnation) return;
    await this.discard();
    await volume.moveMember(aside, this.place.dir);
  }

  override async hasAside(): Promise<boolean> {
    return this.#overlay !== null;
  }

  /** A successor keeps its overlay until it is the primary. */
  override async dropAside(): Promise<void> {
    if (this.#holdsImage && this.#overlay !== null) await this.#dropOverlay();
    if (this.#holdsCopy) await super.dropAside();
  }

  override async remove(): Promise<void> {
    await this.#detach(false);
    await this.#dropOverlay();
    await this.close();
  }

  // ------------------------------------------------------------------ data beside it in the image

  override async replaced(): Promise<KeptFolder[] | undefined> {
    return this.#holdsImage ? super.replaced() : undefined;
  }

  override async beginPrepared(): Promise<void> {
    this.#requireImage();
  }

  override async clonePrepared(suffix: string, options: MarkedClone): Promise<void> {
    this.#requireImage();
    await super.clonePrepared(suffix, options);
  }

  override async copyReplaced(number: number, suffix: string, options: MarkedClone): Promise<void> {
    this.#requireImage();
    await super.copyReplaced(number, suffix, options);
  }

  override async dropPrepared(except: string | undefined): Promise<void> {
    if (this.term !== null) await super.dropPrepared(except);
  }

  /** A snapshot has them too, but they are not the replica's. */
  protected override async asides(): Promise<string[]> {
    return this.#holdsImage ? super.asides() : [];
  }

  /** They may have been set aside by an earlier primary. */
  protected override async drop(suffix: string): Promise<void> {
    if (this.#holdsImage) await this.environment.volume.removeMember(this.pathOf(suffix));
  }
}
