/** The safety rules of an image on Ceph. */
import { Violation } from '../kernel/violation.ts';
import type { CephClient } from '../world/ceph.ts';
import type { World } from '../world/world.ts';

const termOf = ({ purpose }: CephClient): number => purpose?.term ?? 0;

export class CephInvariants {
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  /** A client that has died counts too, because its last writes may still be under way. */
  writes(client: CephClient): void {
    const ceph = this.#world.ceph!;
    const other = ceph.writers.find((one) => !ceph.refuses(one) || termOf(one) > termOf(client));
    if (other !== undefined)
      this.#fail(
        'two-writers',
        `${client.address} of term ${termOf(client)} writes after ${other.address} of term ${termOf(other)}, which is ${ceph.refuses(other) ? '' : 'not '}fenced`,
      );
  }

  /** An entry of the blocklist has expired. */
  unfenced(address: string): void {
    const former = this.#world.ceph!.writers.slice(0, -1);
    if (former.some((one) => one.address === address && one.process.alive))
      this.#fail('two-writers', `${address} can write again, although it has a successor`);
  }

  /** @param term the newest that the agent knows which blocklists the address */
  fences(address: string, term: number): void {
    const writer = this.#world.ceph!.writers.find((one) => one.address === address);
    if (writer !== undefined && termOf(writer) > term)
      this.#fail('fenced-successor', `an agent in term ${term} fences a writer of a later term`);
  }

  reads({ snapshot, address }: CephClient): void {
    if (!this.#world.ceph!.snapshots.has(snapshot!))
      this.#fail('zeros', `${address} reads ${snapshot}, which has been removed`);
  }

  snapshotRemoved(): void {
    const ceph = this.#world.ceph!;
    for (const one of ceph.clients)
      if (one.snapshot !== null && one.isConnected && !ceph.refuses(one)) this.reads(one);
  }

  #fail(rule: string, message: string): void {
    this.#world.clock.failure ??= new Violation(rule, message);
  }
}

/** What is left that nothing needs, a long time after the last fault. */
export function cephLeftovers({ ceph, store, troubled }: World): string | null {
  if (ceph === null || troubled) return null;
  const { members = {}, primary } = store.documents.record?.value ?? {};
  const overlays = [...ceph.overlays];
  const replicas = Object.values(members).filter(({ name }) => name !== primary);
  if (overlays.length > replicas.length) return 'an overlay still exists';
  const snapshot = [...ceph.snapshots.keys()].find(
    (name) => !overlays.some(([, one]) => one.snapshot === name),
  );
  return snapshot === undefined ? null : `the snapshot ${snapshot} still exists`;
}
