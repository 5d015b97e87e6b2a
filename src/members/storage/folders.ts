/** The operations that are the same for all kinds of storage whose folders are on this host. */
import { basename, dirname, join } from 'node:path';
import type { MemberRecord } from '../../model/record.ts';
import { ifMissing } from '../../system/errors.ts';
import { lockedError } from '../../volume/lock.ts';
import type { SpaceFacts } from '../../volume/space.ts';
import type { MemberEnvironment } from '../base.ts';
import { holdingOf, type Place } from '../place.ts';
import type { Marker } from '../../contract/member-files.ts';

export type StorageEnvironment = Pick<MemberEnvironment, 'machine' | 'account' | 'volume'>;

/** Data are set aside as `<member>.aside-<incarnation>`. */
const ASIDE = '.aside-';
/** Data that only a person may delete are set aside as `<member>.aside-kept-<number>`. */
const KEPT = `${ASIDE}kept-`;

export abstract class Folders {
  protected readonly place: Place;
  protected readonly environment: StorageEnvironment;

  constructor(place: Place, environment: StorageEnvironment) {
    this.place = place;
    this.environment = environment;
  }

  create(marker: Marker): Promise<void> {
    return this.environment.volume.createMember(this.place.dir, marker);
  }

  discard(): Promise<void> {
    return this.environment.volume.removeMember(this.place.dir);
  }

  releaseLeftWal(): Promise<void> {
    return this.environment.machine.closeRestore(this.place.homeDir);
  }

  usage(): Promise<SpaceFacts | null> {
    return this.environment.machine.readSpace(this.place.dir).catch(ifMissing(null));
  }

  async setAside(kept?: MemberRecord['kept']): Promise<void> {
    const { place } = this;
    const { machine, volume } = this.environment;
    const holding = await holdingOf(place, machine);
    if (holding.kind === 'nothing') return;
    const incarnation =
      holding.kind === 'debris' ? 0 : (holding.marker.rewinding ?? holding.marker.incarnation);
    if (incarnation === 0) return this.discard();
    if (kept !== undefined && incarnation <= kept.incarnation) {
      const taken = new Set(await this.kept());
      let { number } = kept;
      while (taken.has(`${place.dir}${KEPT}${number}`)) number += 1;
      return volume.moveMember(place.dir, `${place.dir}${KEPT}${number}`);
    }
    const aside = `${place.dir}${ASIDE}${incarnation}`;
    await volume.removeMember(aside);
    await volume.moveMember(place.dir, aside);
  }

  async hasAside(): Promise<boolean> {
    return (await this.#asides()).length > 0;
  }

  async kept(): Promise<string[]> {
    return (await this.#asides()).filter((dir) => this.#isKept(dir));
  }

  async dropAside(): Promise<void> {
    await this.#drop((await this.#asides()).filter((dir) => !this.#isKept(dir)));
  }

  #isKept(dir: string): boolean {
    return basename(dir).startsWith(`${basename(this.place.dir)}${KEPT}`);
  }

  async #drop(dirs: string[]): Promise<void> {
    const { place } = this;
    const { machine, volume } = this.environment;
    for (const dir of dirs) {
      const marker = await machine.readMarker(dir);
      if (marker?.clusterId === place.clusterId && marker.member === place.member)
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
    await this.#drop(await this.#asides());
  }

  async #asides(): Promise<string[]> {
    const parent = dirname(this.place.dir);
    const prefix = `${basename(this.place.dir)}${ASIDE}`;
    return (await this.environment.machine.list(parent))
      .filter((name) => name.startsWith(prefix))
      .map((name) => join(parent, name));
  }
}
