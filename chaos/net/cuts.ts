/**
 * Keeps track of blocked network paths. Faults may overlap: a path is opened again when the last
 * fault that blocks it ends.
 */
import { setPath, setPlugged, type Network } from './network.ts';

/** One direction between two nodes. */
export interface Path {
  from: string;
  to: string;
}

/** All paths between the two sides, in the given directions. */
export function pathsBetween(
  side: readonly string[],
  others: readonly string[],
  direction: 'both' | 'out' | 'in',
): Path[] {
  return side.flatMap((a) =>
    others.flatMap((b) => [
      ...(direction === 'in' ? [] : [{ from: a, to: b }]),
      ...(direction === 'out' ? [] : [{ from: b, to: a }]),
    ]),
  );
}

const keyOf = ({ from, to }: Path): string => `${from}>${to}`;

export class Cuts {
  readonly #network: Network;
  /** How many faults block each path, and how many have unplugged each node. */
  readonly #cut = new Map<string, number>();
  readonly #pulled = new Map<string, number>();

  constructor(network: Network) {
    this.#network = network;
  }

  async cut(paths: readonly Path[]): Promise<void> {
    for (const path of paths) {
      const count = this.#cut.get(keyOf(path)) ?? 0;
      this.#cut.set(keyOf(path), count + 1);
      if (count === 0) await setPath(this.#network, path.from, path.to, false);
    }
  }

  async mend(paths: readonly Path[]): Promise<void> {
    for (const path of paths) {
      const count = (this.#cut.get(keyOf(path)) ?? 0) - 1;
      if (count > 0) this.#cut.set(keyOf(path), count);
      else if (this.#cut.delete(keyOf(path)))
        await setPath(this.#network, path.from, path.to, true);
    }
  }

  async unplug(node: string): Promise<void> {
    const count = this.#pulled.get(node) ?? 0;
    this.#pulled.set(node, count + 1);
    if (count === 0) await setPlugged(this.#network, node, false);
  }

  async plug(node: string): Promise<void> {
    const count = (this.#pulled.get(node) ?? 0) - 1;
    if (count > 0) {
      this.#pulled.set(node, count);
      return;
    }
    if (!this.#pulled.delete(node)) return;
    await setPlugged(this.#network, node, true);
    // Paths are blocked by entries in the node's ARP table. Unplugging has cleared this table, so
    // the entries have to be added again.
    for (const key of this.#cut.keys()) {
      const [from = '', to = ''] = key.split('>');
      if (from === node) await setPath(this.#network, from, to, false);
    }
  }
}
