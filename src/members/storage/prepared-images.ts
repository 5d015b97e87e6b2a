/**
 * On a network volume, data are prepared in an image of their own, which the member's host attaches
 * beside the member's. So they outlast the loss of the member's image, no clone of that contains
 * them, and the switch only renames two images.
 */
import { basename, dirname, join } from 'node:path';
import type { ImageExport, ImageOrder, ImageState } from '../../model/images.ts';
import { PgorbitError } from '../../system/errors.ts';
import { attachmentOf, memberDirIn } from '../../volume/network/attachment.ts';
import type { MarkedClone } from '../../volume/driver.ts';
import type { Place } from '../../common/place.ts';
import { ASIDE, PREPARED, type StorageEnvironment } from './folders.ts';
import { type Disk, requireRoom } from '../../model/space.ts';
import type { SpaceFacts } from '../../volume/space.ts';

/** How a member reaches its images. */
export interface ImageAccess {
  look(): Promise<ImageState>;
  ask(order: ImageOrder, signal?: AbortSignal): Promise<ImageExport | null>;
  mount(folder: string, granted: ImageExport): Promise<void>;
  /** The place of an image, in words for people. */
  pathOf(suffix: string): string;
}

export class PreparedImages {
  readonly #place: Place;
  readonly #environment: StorageEnvironment;
  readonly #images: ImageAccess;
  /** What the folders of these attachments begin with. */
  readonly #prefix: string;

  constructor(place: Place, environment: StorageEnvironment, images: ImageAccess) {
    this.#place = place;
    this.#environment = environment;
    this.#images = images;
    this.#prefix = `${attachmentOf(place.dir)}+`;
  }

  dirOf(suffix: string): string {
    return memberDirIn(this.#folderOf(suffix));
  }

  /** Creates and attaches an image: an empty one, or a clone of the member's image `from`. */
  async create(suffix: string, from: string | null, signal?: AbortSignal): Promise<void> {
    await this.#images.ask({ do: 'create-aside', suffix, from }, signal);
    await this.#require(suffix, false);
  }

  /** Creates an image as a clone of the member's image `from`, and gives it the marker. */
  async clone(from: string, suffix: string, { marker, signal }: MarkedClone): Promise<void> {
    const { machine, volume, account } = this.#environment;
    const dir = this.dirOf(suffix);
    await this.create(suffix, from, signal);
    const outside = await machine.disownClone(dir, account);
    // The files of a running server could not be copied as of the moment of the clone.
    if (from === '' && outside.length > 0)
      throw new PgorbitError('operation-failed', 'a tablespace was created during the clone', {
        hint: 'run the command again',
      });
    await volume.ownTablespaces(dir);
    await machine.writeMarker(dir, marker);
  }

  /** Fills a new image with the data of one that is set aside, and leaves that as it is. */
  async copy(from: string, suffix: string, options: MarkedClone): Promise<void> {
    const { volume } = this.#environment;
    const dir = this.dirOf(suffix);
    const { clones, space } = await this.#images.look();
    if (clones) return this.clone(from, suffix, options);
    // The storage host could copy the image, but could fence nobody meanwhile.
    try {
      await this.#require(from, true);
      const source = { name: this.#place.member, dir: this.dirOf(from) };
      const { logical: dataBytes } = await volume.usage([source]);
      const disk = volumeDisk(this.#images.pathOf(suffix), space);
      requireRoom('restore', [{ disk, dataBytes }], { hasAside: false });
      await this.create(suffix, null, options.signal);
      await volume.cloneMember(source.dir, dir, options);
    } finally {
      await this.detach(from);
    }
  }

  /** Attaches the image again if it was lost. @returns false if it does not exist */
  async reach(suffix: string): Promise<boolean> {
    const { attachments } = this.#environment.machine;
    const folder = this.#folderOf(suffix);
    const isUp = attachments.stateOf(folder).is === 'working';
    return (isUp && (await attachments.works(folder, true))) || this.#attach(suffix, false);
  }

  /** Also kills the servers that run in it. */
  detach(suffix: string): Promise<void> {
    return this.#environment.machine.attachments.forget(this.#folderOf(suffix));
  }

  async detachAll(except?: string): Promise<void> {
    const { list, attachments } = this.#environment.machine;
    const parent = dirname(this.#prefix);
    const spared = except === undefined ? null : this.#folderOf(except);
    for (const name of await list(parent))
      if (name.startsWith(basename(this.#prefix)) && join(parent, name) !== spared)
        await attachments.forget(join(parent, name));
  }

  async drop(except: string | undefined): Promise<void> {
    await this.detachAll(except);
    for (const suffix of (await this.#images.look()).suffixes)
      if (suffix.startsWith(PREPARED) && suffix !== except)
        await this.#images.ask({ do: 'delete', suffix });
  }

  #folderOf(suffix: string): string {
    return `${this.#prefix}${suffix.slice(ASIDE.length)}`;
  }

  async #attach(suffix: string, isView: boolean): Promise<boolean> {
    await this.detach(suffix);
    const granted = await this.#images.ask({ do: 'export-aside', suffix, isView });
    if (granted !== null) await this.#images.mount(this.#folderOf(suffix), granted);
    return granted !== null;
  }

  async #require(suffix: string, isView: boolean): Promise<void> {
    if (!(await this.#attach(suffix, isView)))
      throw new PgorbitError('volume-failed', `the image ${this.#images.pathOf(suffix)} is gone`, {
        hint: 'move it back, or restore a backup with `pgorbit restore --in-place`',
      });
  }
}

/** The volume of a storage host that has the image at `path`. */
export const volumeDisk = (path: string, { free, total }: SpaceFacts): Disk => ({
  place: dirname(path),
  freeBytes: free,
  totalBytes: total,
});
