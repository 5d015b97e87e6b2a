/** The primary's periodic work on the image: it raises its counter, and removes the snapshots that no replica holds. */
import type { ClientPurpose } from '../../contract/member-files.ts';
import type { Clock } from '../../system/clock.ts';
import { raiseCounter, type CounterFile } from '../../volume/ceph/counter.ts';
import { forgetFenced } from '../../volume/ceph/fence.ts';
import type { RbdImage } from '../../volume/ceph/image.ts';
import { prepareRegister } from '../../volume/ceph/ownership.ts';
import { ENTRY, type Register } from '../../volume/ceph/register.ts';
import { removeRetired, retireSnapshot } from '../../volume/ceph/snapshots.ts';

/** A new snapshot has this long to get its first replica. */
const UNCLAIMED_MS = 60_000;
/** Snapshots are listed this often even if none was retired, for what an interruption has left. */
const SWEEP_MS = 600_000;
const RAISE_MS = 30_000;

export class ImageUpkeep {
  readonly #clock: Clock;
  /** When each snapshot may be retired if nobody holds it. */
  #due = new Map<string, number>();
  #sweepAt = 0;
  #raiseAt = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * A snapshot that is retired by mistake costs its replicas a reclone, and nothing else.
   * @param held the snapshots of the group's record
   */
  async run(
    image: RbdImage,
    register: Register,
    { address, term, fenced }: ClientPurpose,
    held: readonly string[],
    counter: CounterFile,
  ): Promise<void> {
    const { writers, snapshots, readers } = register;
    const generation = register.owner?.generation ?? 0;
    // A successor has taken over.
    if (writers.some((one) => one.generation === generation && one.term > term)) return;
    if (!writers.some((one) => one.address === address))
      await image.addEntry(ENTRY.writer({ generation, term, address }));
    await forgetFenced(image, writers, fenced);
    const now = this.#clock.now();
    if (now >= this.#raiseAt) {
      this.#raiseAt = now + RAISE_MS;
      await raiseCounter(image, counter);
      if (!register.has(ENTRY.format)) await prepareRegister(image);
      // An administrator may have removed one. Its replicas would notice only in a failed query.
      const existing = snapshots.length === 0 ? [] : await image.snapshots();
      for (const name of snapshots)
        if (register.isReadable(name) && !existing.includes(name)) {
          this.#sweepAt = 0;
          await retireSnapshot(image, name);
        }
    }
    const before = this.#due;
    const dueOf = (name: string): number =>
      held.includes(name) ? now : (before.get(name) ?? now + UNCLAIMED_MS);
    this.#due = new Map(snapshots.map((name) => [name, dueOf(name)]));
    for (const name of snapshots) {
      // Its last holder has gone, but a replica that has just begun to share it is not recorded yet.
      const graceMs = readers.some(({ snapshot }) => snapshot === name) ? UNCLAIMED_MS : 0;
      if (held.includes(name) || now < dueOf(name) + graceMs) continue;
      this.#sweepAt = 0;
      await retireSnapshot(image, name);
    }
    if (now < this.#sweepAt) return;
    await removeRetired(image);
    this.#sweepAt = now + SWEEP_MS;
  }
}
