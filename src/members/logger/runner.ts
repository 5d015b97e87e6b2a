/** The loop of a logger, a member that stores only WAL. */
import { inStep, sleep } from '../../system/lifecycle.ts';
import { MemberLoop, UNREACHED_MS, type Rest } from '../loop.ts';
import type { Orders } from '../orders.ts';
import { unlessPaused } from '../paused.ts';
import type { Place } from '../../common/place.ts';
import type { MemberReport } from '../../model/report.ts';
import { processKey } from '../postgres/runtime.ts';
import { LoggerMember, type LoggerEnvironment } from './member.ts';
import { nextStep, type Facts, type Step } from './next-step.ts';
import { reportOf } from './report.ts';
import { Ports } from '../ports.ts';
import { backOff } from '../../system/wait.ts';

/** The pause between rounds when the goal is reached. */
const IDLE_MS = 1_000;
/** Pause between rounds while the process connects to its upstream, which it does by itself. */
const CONNECTING_MS = 200;
/** A process that exits sooner than this after its start counts as a failed start. */
const LONG_MS = 10_000;

type Doing = Exclude<Step, { do: 'nothing' }>;

export class LoggerRunner extends MemberLoop<Facts, Doing> {
  readonly member: LoggerMember;
  /**
   * How many times in a row the process exited soon after its start. The next start is delayed
   * accordingly.
   */
  #deaths = 0;
  readonly #ports: Ports;

  constructor(
    place: Place,
    environment: Omit<LoggerEnvironment, 'wake'>,
    orders: Orders,
    publish: (report: MemberReport) => void,
  ) {
    super(publish, environment.machine.clock);
    this.member = new LoggerMember(place, { ...environment, wake: () => this.#died() }, orders);
    this.#ports = new Ports(environment.machine.knock);
  }

  /**
   * Sets which WAL the logger must not purge: the oldest positions (X/Y) that other members and the
   * archive still need. Null, the value before the first call, means unknown: nothing is purged.
   */
  setHolds(positions: string[] | null): void {
    if (JSON.stringify(positions) === JSON.stringify(this.member.holds)) return;
    this.member.holds = positions;
    this.look();
  }

  /**
   * Stops the process, whatever the orders are, because the agent stops together with its members.
   * The loop must have ended.
   */
  async halt(): Promise<void> {
    this.halted = true;
    await this.member.adopt();
    await this.member.stop();
  }

  /** How far the replacement of a process of another build has got. */
  get replacement(): 'unknown' | 'due' | 'begun' | 'done' {
    const { process, spared, status, orders } = this.member;
    if (this.facts === null) return 'unknown';
    if (process?.outdated === true) return spared ? 'begun' : 'due';
    const isBack = orders.goal.kind !== 'follow' || status?.upstream?.state === 'streaming';
    return spared && !isBack ? 'begun' : 'done';
  }

  /** Restarts the process if it belongs to another build. */
  replace(): void {
    this.member.spared = true;
    this.look();
  }

  report(): MemberReport {
    const { member } = this;
    const report = reportOf({
      place: member.place,
      orders: this.seenUnder ?? member.orders,
      facts: this.facts,
      status: member.status,
      promised: member.promised,
      pid: member.process?.id.pid ?? null,
      process: member.process === null ? undefined : processKey(member.process.id),
      problems: [...this.disk.problems, ...this.kept],
      pausedSince: member.orders.pause?.since,
      step: this.step,
      error: this.error,
      failures: this.failures,
    });
    report.disk = this.disk.report;
    if (this.keptData !== undefined) report.keptData = this.keptData;
    return Object.assign(report, this.#ports.found);
  }

  protected async examine(): Promise<Facts> {
    const { member } = this;
    const facts = await member.examine();
    const upstream = member.status?.upstream;
    const heardMs = upstream?.state === 'streaming' ? (upstream.heardMs ?? 0) : null;
    if (member.status === null) this.#ports.stop();
    else this.#ports.look(member.orders, heardMs, this.clock.now());
    return facts;
  }

  protected decide(orders: Orders, facts: Facts): Step {
    const { goal, record: member, term, pause } = orders;
    // During a pause, a logger that stopped for new settings would not start again.
    const settings = pause !== undefined && facts.settings === 'restart' ? 'same' : facts.settings;
    const step = nextStep({ goal, member, term, facts: { ...facts, settings } });
    return unlessPaused(step, orders, facts);
  }

  /** @param signal aborts the delay before a start; a step that has begun is completed */
  protected async take(step: Doing, signal: AbortSignal): Promise<void> {
    const { member } = this;
    const { orders } = member;
    if (step.do === 'start' && this.#deaths > 1)
      await sleep(backOff(this.#deaths - 1), signal, this.clock);
    if (member.orders === orders && !signal.aborted) await member.take(step);
  }

  protected release(): void {
    this.#ports.stop();
    this.member.release();
  }

  protected async rest(step: Rest): Promise<number> {
    const { member } = this;
    if (!step.reached) {
      if (step.error !== undefined) this.complain(step.error);
      return step.error === undefined ? this.pause() : IDLE_MS;
    }
    this.failures = 0;
    const upstream = member.status?.upstream ?? null;
    if (member.orders.goal.kind !== 'follow' || upstream?.state === 'streaming') {
      this.error = null;
      this.arrived();
      if (member.orders.goal.kind === 'follow') await member.settle();
      return inStep(IDLE_MS, this.clock.now());
    }
    // A full disk and WAL that is gone are reported as events. Other errors, such as an upstream
    // that is still starting, are usually transient and are only shown in the status.
    const lasts = upstream?.state === 'disk-full' || upstream?.error?.code === 'wal-invalid';
    if (lasts && upstream.error !== null) this.complain(upstream.error);
    else
      this.error =
        upstream?.state === 'failed' || this.waited() >= UNREACHED_MS
          ? (upstream?.error ?? null)
          : null;
    return Math.max(CONNECTING_MS, this.pause());
  }

  /** Called when the process has exited. */
  #died(): void {
    const { member } = this;
    if (!member.stopping) {
      const lived = this.clock.now() - member.since;
      this.#deaths = lived < LONG_MS ? this.#deaths + 1 : 0;
      if (!this.halted)
        member.tell({
          level: 'warning',
          kind: 'logger-ended',
          message: `the process of ${member.place.member} ended${member.orders.pause === undefined ? ': it is started again' : ''}`,
        });
    }
    this.woken();
  }
}
