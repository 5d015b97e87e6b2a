/**
 * Watches the space on a member's disk, and whether it is read-only. It has timers of its own,
 * because the member's loop may be in a long step, or pause after a failure that only space can end.
 */
import type { DiskReport, DiskSpace, DiskUsage } from '../model/disk.ts';
import type { MemberProblem } from '../model/report.ts';
import { inStep, sleep } from '../system/lifecycle.ts';
import type { MemberBase } from './base.ts';
import { diskProblem, isLow, READ_ONLY, type Shortage, type WalHolder } from './disk-problems.ts';
import { compareProblems } from './postgres/problems.ts';
import { WAL_FILE } from '../volume/wal-disk/marks.ts';
import { hasReplaced } from '../model/restore.ts';

const EVERY_MS = 1_000;
const READ_ONLY_ROUNDS = 3;
const MB = 2 ** 20;
/** The files are measured this often, and sooner if the free space changes by CHANGE of their size. */
const MEASURE_MS = { least: 5_000, inShortage: 15_000, most: 300_000 };
const CHANGE = 0.1;
/** Measuring takes at most this share of the time, however many files there are. */
const MEASURE_SHARE = { usual: 0.005, inShortage: 0.05 };

export class DiskWatch {
  /** What the member's runner has last learned from its server. */
  segmentBytes = 16 * MB;
  walHolder: WalHolder | null = null;
  /** Set if the WAL is on a disk of its own. */
  walFolder: string | null = null;
  #walSpace: DiskSpace | null = null;
  readonly #member: () => MemberBase;
  readonly #changed: (isFull: boolean) => void;
  #space: DiskReport | undefined;
  #homeSpace: DiskSpace | null = null;
  #usage: DiskUsage | null = null;
  #measured = { at: -Infinity, notBefore: -Infinity, freeBytes: 0 };
  #shortage: Shortage | null = null;
  /** The shortage of the last event. */
  #told: Shortage | null = null;
  #problems: MemberProblem[] = [];
  #readOnly: MemberProblem[] = [];
  /** Whether no table can grow. Until then, a full disk takes writes, since WAL files are reused. */
  #isExhausted = false;

  /** @param changed is called when the disk has become full or read-only, and when that ends */
  constructor(member: () => MemberBase, changed: (isFull: boolean) => void) {
    this.#member = member;
    this.#changed = changed;
  }

  get report(): DiskReport | undefined {
    const usage = this.#usage;
    if (this.#space === undefined || usage === null) return this.#space;
    return { ...this.#space, dataBytes: usage.tables, usage };
  }

  get problems(): MemberProblem[] {
    const stops = this.#isExhausted && { stops: 'writes' as const };
    return [...this.#readOnly, ...this.#problems.map((problem) => ({ ...problem, ...stops }))];
  }

  async run(signal: AbortSignal): Promise<void> {
    const {
      place,
      environment: { machine },
    } = this.#member();
    const { clock } = machine;
    for (let round = 0; !signal.aborted; round += 1) {
      if (!place.dir.startsWith(place.homeDir))
        this.#homeSpace = await machine.diskSpace(place.homeDir).catch(() => null);
      await this.look();
      // An image that is lost would block the thread that opens a file on it.
      if (!place.isInImage && round % READ_ONLY_ROUNDS === 0)
        this.#noteReadOnly(
          (await machine.isReadOnly(place.dir)) ||
            (this.walFolder !== null && (await machine.isReadOnly(this.walFolder, WAL_FILE))),
        );
      if (this.#isDue(clock.now())) void this.#measure(signal);
      await sleep(inStep(EVERY_MS, clock.now()), signal, clock);
    }
  }

  async look(): Promise<void> {
    const { storage, environment } = this.#member();
    const space = await storage.space();
    this.#walSpace =
      this.walFolder === null
        ? null
        : await environment.machine.diskSpace(this.walFolder).catch(() => null);
    const wasFull = this.#space?.full ?? false;
    // A server that tries to create a WAL segment takes its space for a moment.
    const full = [space, this.#walSpace].some(
      (one) => one !== null && one.freeBytes < this.segmentBytes * (wasFull ? 2 : 1) + MB,
    );
    this.#space =
      space === null
        ? undefined
        : { ...space, full, ...(this.#walSpace && { wal: this.#walSpace }) };
    const wasExhausted = this.#isExhausted;
    this.#isExhausted = space !== null && space.freeBytes < (wasExhausted ? 2 : 1) * MB;
    const shortage = this.#judge();
    if (shortage !== this.#shortage) {
      this.#shortage = shortage;
      this.#describe(new Date().toISOString());
    }
    if (full !== wasFull || this.#isExhausted !== wasExhausted) this.#changed(full);
  }

  #noteReadOnly(isReadOnly: boolean): void {
    if (isReadOnly === this.#readOnly.length > 0) return;
    const member = this.#member();
    const found = isReadOnly ? [READ_ONLY] : [];
    const { problems, events } = compareProblems(this.#readOnly, found, new Date().toISOString());
    this.#readOnly = problems;
    for (const event of events)
      member.tell({ ...event, message: `${member.place.member}: ${event.message}` });
    this.#changed(this.#space?.full ?? false);
  }

  /** Volumes have early warnings of their own (volume/space.ts). */
  #judge(): Shortage | null {
    const [space, home] = [this.#space, this.#homeSpace];
    if (space?.full === true) return 'full';
    const wasLow = this.#shortage !== null;
    const isLocal = this.#member().place.storage === 'local';
    if (space !== undefined && isLocal && isLow(space, this.#usage, wasLow)) return 'low';
    if (this.#walSpace !== null && isLow(this.#walSpace, null, wasLow)) return 'wal-low';
    return home !== null && isLow(home, null, wasLow) ? 'home-low' : null;
  }

  /** The figures change only with a measurement, because each new message causes a decision. */
  #describe(since: string): void {
    const shortage = this.#shortage;
    const isOfWal =
      shortage === 'wal-low' ||
      (shortage === 'full' && (this.#walSpace?.freeBytes ?? Infinity) < this.#space!.freeBytes);
    const space = isOfWal
      ? this.#walSpace
      : shortage === 'home-low'
        ? this.#homeSpace
        : this.#space;
    // Clones share their blocks, so their sizes do not add up.
    const usage = this.#member().place.storage === 'local' && !isOfWal ? this.#usage : null;
    const { record } = this.#member().orders;
    const facts = {
      isLogger: record.role === 'logger',
      isOfWal,
      hasAside: hasReplaced(record),
      isOnCeph: this.#member().place.storage === 'ceph',
    };
    this.#problems =
      shortage && space
        ? [{ ...diskProblem(shortage, space, usage, this.walHolder, facts), since }]
        : [];
  }

  #isDue(now: number): boolean {
    const { at, notBefore, freeBytes } = this.#measured;
    if (this.#space === undefined || notBefore === Infinity) return false;
    if (this.#shortage !== this.#told) return true;
    const every = this.#shortage === null ? MEASURE_MS.most : MEASURE_MS.inShortage;
    const change = Math.abs(this.#space.freeBytes - freeBytes);
    return now >= notBefore && (now - at >= every || change > (this.#usage?.tables ?? 0) * CHANGE);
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
    const share = this.#shortage === null ? MEASURE_SHARE.usual : MEASURE_SHARE.inShortage;
    this.#measured.notBefore = at + Math.max(MEASURE_MS.least, (clock.now() - at) / share);
    for (const { since } of this.#problems) this.#describe(since);
    if (this.#shortage !== this.#told && !signal.aborted) this.#tell();
  }

  #tell(): void {
    const member = this.#member();
    const name = member.place.member;
    if (this.#told === 'full' || this.#shortage === null)
      member.tell({
        level: 'info',
        kind: 'problem-solved',
        message: `${name}: resolved: the disk is ${this.#told === 'full' ? 'full' : 'low on space'}`,
      });
    for (const { code, message, hint } of this.#problems)
      member.tell({ level: 'warning', kind: code, message: `${name}: ${message} (${hint})` });
    this.#told = this.#shortage;
  }
}
