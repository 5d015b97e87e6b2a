/** The simulated counterpart of src/volume/network/shelf.ts. Time passes before each change. */
import { PgorbitError } from '../../src/system/errors.ts';
import type { Shelf } from '../../src/volume/network/keeper.ts';
import { Image } from '../world/images.ts';
import type { ModelAgent } from './agent.ts';

export function shelfOf(agent: ModelAgent): Shelf {
  const { world } = agent;
  const storage = world.storage!;
  const { images } = storage;
  const pause = async (most?: number): Promise<void> => {
    await agent.pause(world.slow.has(agent.host) ? 2_000 : most);
    await agent.awaitDisk();
  };
  const imageOf = (name: string): Image => {
    const image = images.get(name);
    if (image === undefined) throw new PgorbitError('not-ours', `${name} is not an image`);
    return image;
  };
  const requireAbsent = (name: string): void => {
    if (images.has(name)) throw new PgorbitError('unsafe', `the image ${name} exists already`);
  };
  const trace = (what: string): void => world.trace(() => `storage: ${what}`);
  return {
    clearLeftovers: async () => undefined,
    names: async () => [...images.keys()],
    hostOf: async (name) => images.get(name)?.host,
    fencedTerm: async () => Math.max(0, ...[...images.values()].map(({ fenced }) => fenced)),
    async markFenced(name, term) {
      await pause();
      const image = imageOf(name);
      image.fenced = Math.max(image.fenced, term);
      trace(`${name} is fenced in term ${term}`);
    },
    async create(name, host, source) {
      requireAbsent(name);
      await pause(100);
      if (source !== null && world.copiesFail.has(name))
        throw new PgorbitError('volume-full', 'no space left on the volume');
      if (source !== null && !storage.clones)
        throw new PgorbitError('volume-failed', 'the volume cannot clone');
      const folder = source === null ? undefined : imageOf(source).copy();
      // The image gets its name only when it is complete.
      await pause(300);
      const image = new Image(world, name, host);
      image.folder = folder && { ...folder, host };
      images.set(name, image);
      trace(`${name} is ${source === null ? 'created' : `cloned from ${source}`}`);
    },
    async revoke(name) {
      if (!images.has(name)) return;
      const image = imageOf(name);
      await pause();
      const { user } = image;
      image.wasInUse =
        user?.isConnected === true && world.disks.serverIn(user.folder) !== undefined;
      for (const exporter of storage.exporters) {
        if (exporter.image !== image) continue;
        storage.endExporter(exporter);
        trace(`the export of ${name} is revoked`);
      }
      await pause(20);
      image.flush();
    },
    // The image's flock(2) is left out. It would hide a keeper that forgets to revoke.
    async export(name, address, isView) {
      await pause(20);
      if (!isView) world.invariants.imageExported(imageOf(name), name);
      const { key } = storage.startExporter(name, imageOf(name), isView);
      trace(`${name} is exported${isView ? ' as a view' : ''}`);
      await pause(20);
      return { address, port: 0, key };
    },
    async move(from, to) {
      await pause();
      requireAbsent(to);
      const image = imageOf(from);
      world.invariants.imageTaken(image, from);
      image.rename(to);
      images.delete(from);
      images.set(to, image);
      trace(`${from} is renamed to ${to}`);
    },
    async delete(name) {
      await pause(20);
      const image = imageOf(name);
      world.invariants.imageTaken(image, name);
      if (image.folder !== undefined) world.invariants.deleted(image.folder, `the image ${name}`);
      image.folder = undefined;
      images.delete(name);
      trace(`${name} is deleted`);
    },
  };
}
