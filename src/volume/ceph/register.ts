/**
 * The register of an image is the object `pgorbit.IMAGE` in its pool, whose keys are the entries
 * below. Ceph's programs have no compare-and-set, so every protocol first adds or removes its entry,
 * and then reads all of them: of two that race, at least one sees the other. RBD's own metadata can't
 * serve, because a change of them needs the image's lock. Pure.
 *
 *     format VERSION                   of these entries; without one, it is 1
 *     owner GENERATION CLUSTER-ID      the highest one owns the image; a take-over adds the next
 *     destroying CLUSTER-ID            that owner has begun to remove the image
 *     image ID                         pgorbit has created the image with this ID
 *     formatted ID                     it has a file system, and is never formatted again
 *     writer GENERATION TERM ADDRESS   this client may have written
 *     counter N                        the image has had this number (counter.ts)
 *     snapshot NAME                    the snapshot is being taken, or is in use
 *     sound NAME                       the writer has taken part in it
 *     reader NAME ADDRESS              this client may read the snapshot
 */
import { refuseNewer } from '../../contract/format.ts';
import { PgorbitError } from '../../system/errors.ts';

export interface Owner {
  generation: number;
  clusterId: string;
}

export interface Writer {
  generation: number;
  term: number;
  address: string;
}

export interface Reader {
  snapshot: string;
  address: string;
}

const VERSION = 1;

export const ENTRY = {
  format: `format ${VERSION}`,
  owner: ({ generation, clusterId }: Owner): string => `owner ${generation} ${clusterId}`,
  destroying: (clusterId: string): string => `destroying ${clusterId}`,
  image: (id: string): string => `image ${id}`,
  formatted: (id: string): string => `formatted ${id}`,
  writer: ({ generation, term, address }: Writer): string =>
    `writer ${generation} ${term} ${address}`,
  counter: (value: number): string => `counter ${value}`,
  snapshot: (name: string): string => `snapshot ${name}`,
  sound: (name: string): string => `sound ${name}`,
  reader: ({ snapshot, address }: Reader): string => `reader ${snapshot} ${address}`,
};

export class Register {
  readonly #image: string;
  readonly #entries: readonly string[];

  /** @param image its name, for messages @throws `newer-release` */
  constructor(image: string, entries: readonly string[]) {
    this.#image = image;
    this.#entries = entries;
    for (const [version] of this.#fieldsOf('format'))
      refuseNewer(`the register of ${image}`, Number(version), VERSION);
  }

  static async read(image: { name: string; entries(): Promise<string[]> }): Promise<Register> {
    return new Register(image.name, await image.entries());
  }

  has(entry: string): boolean {
    return this.#entries.includes(entry);
  }

  get owner(): Owner | null {
    const owners = this.#fieldsOf('owner')
      .map(([generation, clusterId = '']) => ({ generation: Number(generation), clusterId }))
      .sort((a, b) => b.generation - a.generation || (a.clusterId < b.clusterId ? 1 : -1));
    return owners[0] ?? null;
  }

  get writers(): Writer[] {
    return this.#fieldsOf('writer').map(([generation, term, address = '']) => ({
      generation: Number(generation),
      term: Number(term),
      address,
    }));
  }

  get counters(): number[] {
    return this.#fieldsOf('counter').map(([value]) => Number(value));
  }

  get snapshots(): string[] {
    return this.#fieldsOf('snapshot').map(([name = '']) => name);
  }

  /** The snapshots of which an entry says that they are sound, even if they are retired. */
  get sound(): string[] {
    return this.#fieldsOf('sound').map(([name = '']) => name);
  }

  get readers(): Reader[] {
    return this.#fieldsOf('reader').map(([snapshot = '', address = '']) => ({ snapshot, address }));
  }

  isReadable(snapshot: string): boolean {
    return this.has(ENTRY.snapshot(snapshot)) && this.has(ENTRY.sound(snapshot));
  }

  /** @returns the generation @throws `not-ours` */
  requireOwner(clusterId: string): number {
    const { owner } = this;
    if (owner?.clusterId === clusterId && !this.has(ENTRY.destroying(clusterId)))
      return owner.generation;
    if (owner === null || owner.clusterId === clusterId)
      throw new PgorbitError(
        'not-ours',
        `nothing marks the image ${this.#image} as this cluster's`,
        {
          hint: `it has been destroyed, or its register was deleted. If the image exists, stop this cluster, and run \`pgorbit up --take-over\` with a new PGORBIT_HOME`,
        },
      );
    throw new PgorbitError(
      'not-ours',
      `another cluster (id ${owner.clusterId}) has taken the image ${this.#image} over`,
      { hint: '`pgorbit destroy` removes what is left of this one, and leaves the image alone' },
    );
  }

  #fieldsOf(kind: keyof typeof ENTRY): string[][] {
    return this.#entries.flatMap((entry) => {
      const [first, ...fields] = entry.split(' ');
      return first === kind ? [fields] : [];
    });
  }
}
