/**
 * Watches the space on a member's disk. It has timers of its own, because the member's loop may be
 * in a long step, or pause after a failure that only free space can end.
 */
import type { DiskReport, DiskUsage } from '../model/disk.ts';
import { inStep, sleep } from '../system/lifecycle.ts';
import type { MemberBase } from './base.ts';

const EVERY_MS = 1_000;
/** PostgreSQL needs at least one more WAL segment, which has 16 MB by default. */
const FULL_BYTES = 17 * 2 ** 20;
/** The files are measured this often, and sooner if the free space changes by CHANGE of their size. */
const MEASURE_MS = { least: 5_000, most: 300_000 };
const CHANGE = 0.1;
/** Measuring takes at most this share of the time, however many files there are. */
const MEASURE_SHARE = 0.005;

export class DiskWatch {
  readonly #member: () => MemberBase;
  readonly #changed: () => void;
  #space: DiskReport | undefined;
  #usage: DiskUsage | null = null;
  #measured = { at: -Infinity, notBefore: -Infinity, freeBytes: 0 };

  /** @param changed is called when the disk has become full, or has room again */
  constructor(member: () => MemberBase, changed: () => void) {
    this.#member = member;
    this.#changed = changed;
  }

  get report(): DiskReport | undefined {
    const usage = this.#usage;
    if (this.#space === undefined || usage === null) return this.#space;
    return { ...this.#space, dataBytes: usage.tables, usage };
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#member().environment.machine;
    while (!signal.aborted) {
      await this.look();
      if (this.#isDue(clock.now())) void this.#measure(signal);
      await sleep(inStep(EVERY_MS, clock.now()), signal, clock);
    }
  }

  async look(): Promise<void> {
    const space = await this.#member().storage.space();
    const wasFull = this.#space?.full ?? false;
    const full = space !== null && space.freeBytes < FULL_BYTES * (wasFull ? 2 : 1);
    this.#space = space === null ? undefined : { ...space, full };
    if (full !== wasFull) this.#changed();
  }

  #isDue(now: number): boolean {
    const { at, notBefore, freeBytes } = this.#measured;
    if (this.#space === undefined || now < notBefore) return false;
    const change = Math.abs(this.#space.freeBytes - freeBytes);
    return now - at >= MEASURE_MS.most || change > (this.#usage?.tables ?? 0) * CHANGE;
  }

  async #measure(signal: AbortSignal): Promise<void> {
    const { storage, environment } = this.#member();
    const { clock } = environment.machine;
    const at = clock.now();
    this.#measured = { at, notBefore: Infinity, freeBytes: this.#space?.freeBytes ?? 0 };
    try {
      this.#usage = await storage.usage(signal);
    } catch (error) {
      environment.log.debug({ err: error }, "could not measure the member's files");
    }
    this.#measured.notBefore = at + Math.max(MEASURE_MS.least, (clock.now() - at) / MEASURE_SHARE);
  }
}
