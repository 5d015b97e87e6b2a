/**
 * What the kinds of storage have in common. Data that are set aside are known by a suffix to the name
 * of the member's folder. By default they lie beside it on this host.
 */
import { basename, dirname, join, relative } from 'node:path';
import type { DiskSpace, DiskUsage } from '../../model/disk.ts';
import { BEFORE_RESTORE } from '../../model/images.ts';
import type { MemberRecord } from '../../model/record.ts';
import { keeps } from '../../model/repair.ts';
import type { KeptFolder } from '../../model/restore.ts';
import { PgorbitError } from '../../system/errors.ts';
import { lockedError } from '../../volume/lock.ts';
import { folderOfLeftover } from '../../volume/member-folder.ts';
import { judgeSpace, type SpaceFacts } from '../../volume/space.ts';
import type { MarkedClone } from '../../volume/driver.ts';
import type { MemberEnvironment, Orders } from '../orders.ts';
import { holdingOf, type Place } from '../../common/place.ts';
import type { Marker } from '../../contract/member-files.ts';
import type { MemberProblem } from '../../model/report.ts';
import {
  acceptingLoss,
  type Absence,
  type Predecessor,
  type RestoreDisks,
  type Room,
  type User,
} from './storage.ts';
import {
  type Disk,
  disksInUse,
  type MemberDisks,
  movedWal,
  recloneNeeds,
  requireRoom,
  withoutFollowers,
} from '../../model/space.ts';
import { walRootOf } from '../../model/storage.ts';

export type StorageEnvironment = Pick<
  MemberEnvironment,
  'machine' | 'account' | 'volume' | 'storageHost' | 'others'
> &
  Partial<Pick<MemberEnvironment, 'log'>>;

/** Data are set aside as `<member>.aside-<incarnation>`. */
export const ASIDE = '.aside-';
/** Data that only a person may delete are set aside as `<member>.aside-kept-<number>`. */
const KEPT = `${ASIDE}kept-`;
/** The data that a restore in place has replaced. The number of the restore follows. */
export const REPLACED = BEFORE_RESTORE;
/** The data that a restore in place prepares. A random name follows. */
export const PREPARED = `${ASIDE}restoring-`;

export abstract class Folders {
  protected readonly place: Place;
  protected readonly environment: StorageEnvironment;
  protected readonly orders: () => Orders;

  constructor(place: Place, environment: StorageEnvironment, orders: () => Orders) {
    this.place = place;
    this.environment = environment;
    this.orders = orders;
  }

  async open(_user: User): Promise<Absence | null> {
    return null;
  }

  async close(): Promise<void> {}

  release(): void {}

  get problems(): MemberProblem[] {
    return [];
  }

  create(marker: Marker): Promise<void> {
    return this.environment.volume.createMember(this.place.dir, marker);
  }

  async discard(): Promise<void> {
    const { machine, volume } = this.environment;
    // A copy of another member's folder names that member's WAL.
    if ((await holdingOf(this.place, machine).catch(() => null))?.kind === 'debris')
      await machine.walDisk.disownWal(this.place.dir);
    return volume.removeMember(this.place.dir);
  }

  releaseLeftWal(): Promise<void> {
    return this.environment.machine.closeRestore(this.place.homeDir);
  }

  space(): Promise<DiskSpace | null> {
    return this.environment.machine.diskSpace(this.place.dir).catch(() => null);
  }

  async usage(signal: AbortSignal): Promise<DiskUsage | null> {
    const { machine, account } = this.environment;
    const { dataDir, homeDir, logFile, isInImage } = this.place;
    // An image that is lost would block the threads that read it.
    if (isInImage) return null;
    const asides = (await this.asides()).map((suffix) =>
      relative(dataDir, join(this.pathOf(suffix), 'data')),
    );
    const logs = dataDir.startsWith(homeDir) ? [relative(dataDir, dirname(logFile))] : [];
    return machine.diskUsage(account, { dataDir, logs, asides }, signal);
  }

  async setAside(kept?: MemberRecord['kept']): Promise<void> {
    const holding = await holdingOf(this.place, this.environment.machine);
    if (holding.kind === 'nothing') return;
    const incarnation =
      holding.kind === 'debris' ? 0 : (holding.marker.rewinding ?? holding.marker.incarnation);
    if (incarnation === 0) return this.discard();
    const replaced = this.orders().record.replaced?.find((one) => incarnation <= one.incarnation);
    if (replaced !== undefined) return this.moveAside(`${REPLACED}${replaced.number}`, false);
    // A rewind that has begun to write has found no commit to keep.
    const isCleared = kept?.unlessRewound && holding.kind === 'data' && holding.marker.rewinding;
    if (!keeps(kept, incarnation) || isCleared)
      return incarnation <= (this.orders().record.givenUp ?? 0)
        ? this.discard()
        : this.moveAside(`${ASIDE}${incarnation}`, true);
    const taken = new Set(await this.asides());
    let { number } = kept;
    while (taken.has(`${KEPT}${number}`)) number += 1;
    return this.moveAside(`${KEPT}${number}`, false);
  }

  async putBack(): Promise<void> {
    const { machine, volume } = this.environment;
    const { former, incarnation, joined, automatic } = this.orders().record;
    if (joined || automatic !== true || former?.replacedBy !== incarnation) return;
    const aside = this.pathOf(`${ASIDE}${former.incarnation}`);
    if ((await machine.readMarker(aside))?.incarnation !== former.incarnation) return;
    const holding = await holdingOf(this.place, machine);
    if (holding.kind === 'data' && (holding.marker.rewinding ?? holding.marker.incarnation) > 0)
      return;
    await this.discard();
    await volume.moveMember(aside, this.place.dir);
  }

  async hasAside(): Promise<boolean> {
    return (await this.asides()).length > 0;
  }

  async dispensable(): Promise<string | null> {
    const incarnations = (await this.asides()).map((suffix) => Number(suffix.slice(ASIDE.length)));
    const last = Math.max(0, ...incarnations.filter(Number.isInteger));
    return last === 0 ? null : this.pathOf(`${ASIDE}${last}`);
  }

  async kept(): Promise<string[]> {
    return (await this.asides()).filter(isKept).map((suffix) => this.pathOf(suffix));
  }

  async dropAside(): Promise<void> {
    for (const suffix of await this.asides())
      if (![KEPT, REPLACED, PREPARED].some((kind) => suffix.startsWith(kind)))
        await this.drop(suffix);
  }

  async replaced(): Promise<KeptFolder[] | undefined> {
    return (await this.asides())
      .filter((suffix) => suffix.startsWith(REPLACED))
      .map((suffix) => ({
        number: Number(suffix.slice(REPLACED.length)),
        path: this.pathOf(suffix),
      }))
      .filter(({ number }) => Number.isInteger(number));
  }

  dropReplaced(number: number): Promise<void> {
    return this.drop(`${REPLACED}${number}`);
  }

  preparedDir(suffix: string): string {
    return this.pathOf(suffix);
  }

  async beginPrepared(_suffix: string): Promise<void> {}

  async clonePrepared(suffix: string, options: MarkedClone): Promise<void> {
    await this.environment.volume.cloneMember(this.place.dir, this.pathOf(suffix), options);
  }

  async copyReplaced(number: number, suffix: string, options: MarkedClone): Promise<void> {
    const { volume, machine, account } = this.environment;
    const [kept, dir] = [await this.#dataBefore(number), this.pathOf(suffix)];
    const folders = { dataDir: join(kept, 'data'), logs: [], asides: [] };
    const usage = await machine.diskUsage(
      account,
      folders,
      options.signal ?? new AbortController().signal,
    );
    const { tables = 0, wal: walBytes = 0 } = usage ?? {};
    const disks = await this.restoreDisks();
    const copied = { disk: disks.disk, dataBytes: tables, walBytes };
    // `--discard` would delete the very data that are wanted.
    requireRoom(
      'restore',
      [
        ...(volume.driver === 'copy' ? [copied] : []),
        ...movedWal(disks.walDisk, walBytes),
        ...this.followerDisks().flatMap((one) => recloneNeeds(one, tables)),
      ],
      { hasAside: false, otherwise: withoutFollowers(this.followerDisks()) },
    );
    await volume.cloneMember(kept, dir, options);
    if (kept === this.pathOf(`${REPLACED}${number}`)) return;
    // A member that reuses its old files renames their control file before it changes any of them.
    const data = machine.openData(account, join(kept, 'data'));
    if ('unreadable' in (await data.look({ written: null, quorum: false })).control)
      throw new PgorbitError('unsafe', `${this.place.member} no longer has its old data`, {
        hint: 'it has got the upgraded data meanwhile; see `pgorbit status`',
      });
  }

  /**
   * A member that has not followed a major upgrade still has the old data in its own folder, or has
   * just set them aside. They serve if the primary's are lost.
   */
  async #dataBefore(restore: number): Promise<string> {
    const { record, restore: { wanted } = {} } = this.orders();
    const system = wanted?.source.kind === 'kept' ? wanted.source.system : undefined;
    const kept = `${REPLACED}${restore}`;
    if (system === undefined) return this.pathOf(kept);
    for (const dir of [kept, '', `${ASIDE}${record.incarnation - 1}`].map((one) =>
      this.pathOf(one),
    )) {
      const marker = await this.environment.machine.readMarker(dir);
      if (marker?.systemIdentifier === system.systemIdentifier && marker.incarnation > 0)
        return dir;
    }
    throw new PgorbitError(
      'operation-failed',
      `${this.place.member} has no data of PostgreSQL ${system.engine.version} any more`,
      { hint: '`pgorbit restore --as NAME` restores a backup of that version as a new cluster' },
    );
  }

  async restoreDisks(): Promise<RestoreDisks> {
    const { dir, member } = this.place;
    const measure = async (path: string): Promise<Disk> => ({
      ...(await this.environment.machine.diskSpace(path)),
      place: `the disk of ${path}`,
    });
    const root = walRootOf(this.orders().spec, member);
    return {
      disk: await measure(dirname(dir)),
      walDisk: root === null ? undefined : await measure(root),
    };
  }

  followerDisks(): MemberDisks[] {
    const { others, volume } = this.environment;
    const { storage, isInImage } = this.place;
    const copies = storage === 'local' || (!isInImage && volume.driver === 'copy');
    if (!copies) return [];
    return (others?.() ?? []).flatMap((one) =>
      one.role === 'logger' ? [] : (disksInUse(one) ?? []),
    );
  }

  async preparedRoom(_suffix: string): Promise<Room | undefined> {
    return undefined;
  }

  async openPrepared(suffix: string): Promise<void> {
    if ((await this.environment.machine.readMarker(this.preparedDir(suffix))) === null)
      throw preparedAreGone(this.pathOf(suffix));
  }

  usePrepared(suffix: string): Promise<void> {
    return this.environment.volume.moveMember(this.pathOf(suffix), this.place.dir);
  }

  async dropPrepared(except: string | undefined): Promise<void> {
    const { machine, volume } = this.environment;
    const parent = dirname(this.place.dir);
    for (const name of await machine.list(parent)) {
      // A crash may also have interrupted the creation or the deletion of such a folder.
      const dir = folderOfLeftover(join(parent, name)) ?? join(parent, name);
      if (!dir.startsWith(this.pathOf(PREPARED)) || dir === this.pathOf(except ?? '')) continue;
      await machine.upgrades.endProcesses(basename(dir));
      await machine.fence(join(dir, 'data'), this.place.cgroupOf(basename(dir)));
      await volume.removeMember(dir);
    }
  }

  async remove(): Promise<void> {
    const { machine } = this.environment;
    const { dir, host } = this.place;
    const holding = await holdingOf(this.place, machine);
    const user = holding.kind === 'data' ? await machine.userOf(dir) : null;
    if (user !== null && user.host !== host) throw lockedError(dir, user);
    await this.discard();
    for (const suffix of await this.asides()) await this.drop(suffix);
  }

  protected async asides(): Promise<string[]> {
    const own = basename(this.place.dir);
    return (await this.environment.machine.list(dirname(this.place.dir)))
      .filter((name) => name.startsWith(`${own}${ASIDE}`))
      .map((name) => name.slice(own.length));
  }

  protected pathOf(suffix: string): string {
    return `${this.place.dir}${suffix}`;
  }

  /** @param replace whether data that already have this suffix are deleted */
  protected async moveAside(suffix: string, replace: boolean): Promise<void> {
    const { volume } = this.environment;
    if (replace) await volume.removeMember(this.pathOf(suffix));
    await volume.moveMember(this.place.dir, this.pathOf(suffix));
  }

  protected async drop(suffix: string): Promise<void> {
    const { place } = this;
    const { machine, volume } = this.environment;
    const marker = await machine.readMarker(this.pathOf(suffix));
    if (marker?.clusterId === place.clusterId && marker.member === place.member)
      await volume.removeMember(this.pathOf(suffix));
  }

  /** The fenced member whose folder this host finds at `dir`. */
  protected leftIn(dir: string, how: string): Predecessor {
    const { machine, account } = this.environment;
    const dataDir = join(dir, 'data');
    const data = machine.openData(account, dataDir);
    return {
      how,
      marker: () => machine.readMarker(dir),
      hasLeftRecovery: async () =>
        !(await data.look({ written: null, quorum: false })).standbySignal,
      leftWal: async (successor, signal) => {
        await machine.walDisk.requireWholeWal(dir);
        const left = await data.leftWal(successor, signal);
        if (left.doubt === null && (await machine.walDisk.isCutShort(dir, account)))
          left.doubt = `${join(dataDir, 'pg_wal')} lacks a segment that the server has written`;
        return left;
      },
      offerWal: async () =>
        machine.openRestore(
          this.place.homeDir,
          join(await machine.reach(dataDir, account.user), 'pg_wal'),
        ),
    };
  }
}

const isKept = (suffix: string): boolean => suffix.startsWith(KEPT);

/** @throws `volume-full` */
export function requireRoomIn(volume: string, space: SpaceFacts): void {
  const { level, sentence } = judgeSpace(space);
  if (level === 'refuse' || level === 'critical')
    throw new PgorbitError(
      'volume-full',
      `the volume ${volume} has no room for another member: ${sentence}`,
      { hint: 'pgorbit volume reclaim, or pgorbit volume grow' },
    );
}

export const preparedAreGone = (path: string): PgorbitError =>
  new PgorbitError('operation-failed', `the restored data in ${path} are gone`, {
    hint: 'run `pgorbit restore --in-place` again, or `pgorbit restore --undo`',
  });

export const missingData = (predecessor: string, where: string, candidate: string): PgorbitError =>
  new PgorbitError(
    'fence-failed',
    `the data of ${predecessor} are not ${where}: what it acknowledged can't be read. Mount the volume or restore that folder, or go on without it: ${acceptingLoss(candidate)}`,
  );
