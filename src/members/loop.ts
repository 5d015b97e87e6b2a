/**
 * The loop that runs a member, whatever its role. Each round gathers the facts, decides on one
 * step, takes it, and reports. The loop wakes immediately when the member's orders (its goal and
 * settings) change or its process exits.
 */
import { toReport, type ErrorReport } from '../system/errors.ts';
import type { Clock } from '../system/clock.ts';
import { Bell, sleep, type Lifecycle } from '../system/lifecycle.ts';
import { same } from '../system/same.ts';
import type { MemberProblem, MemberReport } from '../model/report.ts';
import { isNews } from '../decide/group/report-filter.ts';
import type { KeptFolder } from '../model/restore.ts';
import type { SecretsDocument } from '../model/spec.ts';
import type { MemberBase } from './base.ts';
import { DiskWatch } from './disk-watch.ts';
import type { Orders } from './orders.ts';
import { keptProblems } from './kept.ts';
import { ReplacedFolders } from './replaced.ts';
import { backOff } from '../system/wait.ts';

/** There is no step to take: the goal is reached (`reached`), or the member has to wait. */
export interface Rest {
  do: 'nothing';
  reached: boolean;
  error?: ErrorReport;
}

/**
 * The pause between rounds while the member waits for something. Within these limits, the pause is
 * a twentieth of the time already waited, so polling adds little to the total wait.
 */
export const WAITING_MS = 50;
const WAITING_LIMIT_MS = 500;
/**
 * How long a member may fail to stream before the cause is determined and reported. A short delay
 * is normal while the member or its upstream is starting.
 */
export const UNREACHED_MS = 2_000;

/** Do the new orders make a step that is under way pointless? */
const otherGoal = (before: Orders, after: Orders): boolean =>
  before.goal.kind !== after.goal.kind ||
  before.term !== after.term ||
  before.record.incarnation !== after.record.incarnation;

/** `F` are the facts about the member, `S` the steps that change something. */
export abstract class MemberLoop<F, S extends { do: string }> {
  abstract readonly member: MemberBase;
  protected facts: F | null = null;
  /**
   * The orders that were in force when `facts` and `step` were determined. A report must not
   * combine these with newer orders.
   */
  protected seenUnder: Orders | null = null;
  protected step: S | Rest | null = null;
  protected failures = 0;
  protected error: ErrorReport | null = null;
  protected halted = false;
  /** The problem that data with lost WAL are kept, if there are any. */
  protected kept: MemberProblem[] = [];
  /** See `MemberReport.keptData`. They are never older than `facts`. */
  protected keptData: KeptFolder[] | undefined;
  protected readonly clock: Clock;
  protected readonly disk = new DiskWatch(
    () => this.member,
    (isFull) => {
      // Each attempt of a delta restore frees what the last one has written, which is no new room.
      if (this.member.orders.goal.kind === 'restore') return this.tell();
      // Failures for lack of space must neither delay the next attempt nor count against the data.
      if (!isFull) [this.failures, this.error] = [0, null];
      this.woken();
    },
  );
  readonly #replaced = new ReplacedFolders();
  readonly #bell: Bell;
  readonly #publish: (report: MemberReport) => void;
  #aborter: AbortController | null = null;
  #published: MemberReport | null = null;
  #waitingSince: number | null = null;

  constructor(publish: (report: MemberReport) => void, clock: Clock) {
    this.#publish = publish;
    this.clock = clock;
    this.#bell = new Bell(clock);
  }

  abstract report(): MemberReport;
  /** The last facts if they are enough for the first step under new orders; otherwise null. */
  protected knownFacts?(orders: Orders): F | null;
  /** Takes charge of a process that runs already, and gathers the facts. */
  protected abstract examine(): Promise<F>;
  protected abstract decide(orders: Orders, facts: F): S | Rest;
  /** @param signal aborts when newer orders, or the agent's shutdown, make the step pointless */
  protected abstract take(step: S, signal: AbortSignal): Promise<void>;
  /** @returns the pause until the next round, in milliseconds */
  protected abstract rest(step: Rest): Promise<number>;
  /** Stops watching the member's process, which keeps running. */
  protected abstract release(): Promise<void> | void;

  start(life: Lifecycle): void {
    life.run(`member ${this.member.place.member}`, (signal) => this.#loop(signal));
    life.run(`disk of ${this.member.place.member}`, (signal) => this.disk.run(signal));
  }

  /**
   * Gives the member new orders. If they make the step that is under way pointless, it is aborted.
   */
  obey(orders: Orders): void {
    const before = this.member.orders;
    if (same(before, orders)) return;
    this.member.obey(orders);
    if (otherGoal(before, orders)) {
      this.failures = 0;
      this.error = null;
      this.arrived();
      this.breakOff();
    }
    this.look();
  }

  /** Gives the member the current passwords. */
  useSecrets(secrets: SecretsDocument): void {
    if (this.member.environment.secrets === secrets) return;
    this.member.useSecrets(secrets);
    this.look();
  }

  /** Wakes the loop: something outside the member has changed on which its next step may depend. */
  look(): void {
    this.#bell.ring();
  }

  /** Resets the waiting time, because the member's wait is over. */
  protected arrived(): void {
    this.#waitingSince = null;
  }

  /** How long the member has been waiting, in milliseconds. */
  protected waited(): number {
    const now = this.clock.now();
    this.#waitingSince ??= now;
    return now - this.#waitingSince;
  }

  /** The pause until the next round while the member waits for something, in milliseconds. */
  protected pause(): number {
    return Math.min(WAITING_LIMIT_MS, Math.max(WAITING_MS, this.waited() / 20));
  }

  protected breakOff(): void {
    this.#aborter?.abort();
  }

  protected woken(): void {
    this.tell();
    this.look();
  }

  /** Publishes the report if it has changed. */
  protected tell(): void {
    const report = this.report();
    if (!isNews(this.#published, report)) return;
    this.#published = report;
    this.#publish(report);
  }

  /** Reports an error as an event once, not at every attempt. */
  protected complain(error: ErrorReport): void {
    if (this.error?.message !== error.message) {
      const { member } = this;
      member.tell({
        level: 'error',
        kind: 'member-error',
        message: `${member.place.member}: ${error.message}${error.hint === undefined ? '' : ` (${error.hint})`}`,
      });
    }
    this.error = error;
  }

  async #loop(signal: AbortSignal): Promise<void> {
    while (!signal.aborted && !this.halted) {
      const pause = await this.#round(signal);
      this.tell();
      await this.#bell.wait(pause, signal);
    }
    await this.release();
  }

  /** @returns the pause until the next round, in milliseconds */
  async #round(signal: AbortSignal): Promise<number> {
    const { member } = this;
    try {
      const { orders } = member;
      const known = this.knownFacts?.(orders) ?? null;
      // The report of a crash has to say whether the disk is full.
      if (known === null) await this.disk.look();
      const facts = known ?? (await this.examine());
      const { kept } = orders.record;
      if (kept !== undefined && known === null)
        this.kept = await keptProblems(member, kept, this.kept);
      const keptData = orders.record.replaced && (await this.#replaced.look(member));
      // There are newer orders, or the loop is being stopped: begin no step.
      if (member.orders !== orders || signal.aborted) return 0;
      this.facts = facts;
      this.keptData = keptData;
      this.seenUnder = orders;
      const step = this.decide(orders, facts);
      this.step = step;
      if (isRest(step)) return await this.rest(step);
      if (known === null) this.tell();
      this.arrived();
      await this.#take(step, signal);
      // New orders arrive soon after a promise. Gathering the facts again now would delay them.
      return step.do === 'promise' ? WAITING_MS : 0;
    } catch (error) {
      return this.#failed(error, signal);
    }
  }

  async #take(step: S, signal: AbortSignal): Promise<void> {
    const aborter = new AbortController();
    this.#aborter = aborter;
    const forward = (): void => aborter.abort();
    signal.addEventListener('abort', forward, { once: true });
    try {
      await this.take(step, aborter.signal);
    } catch (error) {
      // A step that newer orders aborted has not failed.
      if (!aborter.signal.aborted) throw error;
      this.member.environment.log.info({ step: step.do }, 'a step was interrupted by newer orders');
    } finally {
      signal.removeEventListener('abort', forward);
      this.#aborter = null;
    }
  }

  async #failed(error: unknown, signal: AbortSignal): Promise<number> {
    if (signal.aborted) return 0;
    // The report of a failure has to say whether the disk is full.
    await this.disk.look();
    this.failures += 1;
    this.complain(toReport(error));
    this.member.environment.log.warn(
      { err: error, step: this.step?.do, failures: this.failures },
      'a step failed',
    );
    this.tell();
    await sleep(0, signal, this.clock);
    return backOff(this.failures);
  }
}

const isRest = (step: { do: string }): step is Rest => step.do === 'nothing';
