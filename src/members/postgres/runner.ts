/**
 * Runs a member that has a data directory and a PostgreSQL server, in the loop of members/loop.ts.
 */
import { inStep } from '../../system/lifecycle.ts';
import { displayName } from '../../decide/group/goals.ts';
import type { ErrorReport } from '../../system/errors.ts';
import type { Goal } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import { MemberLoop, UNREACHED_MS, type Rest } from '../loop.ts';
import type { MemberEnvironment, Orders } from '../orders.ts';
import { unlessPaused } from '../paused.ts';
import { Finisher } from './after-upgrade.ts';
import { DivergenceWatch } from './divergence.ts';
import { FirstQuorum } from './first-quorum.ts';
import { StaleValues } from './compat.ts';
import { divergedFrom, ReceiverLog } from './receiver-log.ts';
import { Member } from './member.ts';
import { examine, type Examined } from './examine.ts';
import { dataProven, nextStep, type Step } from './next-step.ts';
import { perform, type Attached } from './perform.ts';
import { Preparation } from './preparation.ts';
import { Reach } from './reach.ts';
import { awaitReaders } from './steps/drain.ts';
import { reportOf } from './report.ts';
import type { Place } from '../../common/place.ts';
import { IDLE_MS, restAsFollower, restAsPrimary } from './rest.ts';
import { processKey } from './runtime.ts';
import { promise } from './steps/promise.ts';
import { stopServer } from './steps/stop.ts';
import { Ports } from '../ports.ts';
import { SortOrder } from './sort-order.ts';
import { StallWatch } from './stall-watch.ts';
import { UpstreamWatch } from './upstream-watch.ts';

type Doing = Exclude<Step, { do: 'nothing' }>;

export class MemberRunner extends MemberLoop<Examined, Doing> {
  readonly member: Member;
  #attached: Attached | null = null;
  /**
   * The number of the latest change of the voters in a primary's goal, and when this agent first
   * saw it.
   */
  #asks = { change: -1, since: 0 };
  readonly #reach: Reach;
  readonly #receiverLog: ReceiverLog;
  readonly #divergence: DivergenceWatch;
  readonly #ports: Ports;
  readonly #watch: StallWatch;
  readonly #upstream: UpstreamWatch;
  readonly #preparation: Preparation;
  readonly #finisher: Finisher;
  readonly #firstQuorum: FirstQuorum;
  readonly #staleValues: StaleValues;
  readonly #sortOrder: SortOrder;

  constructor(
    place: Place,
    environment: Omit<MemberEnvironment, 'wake' | 'progressed'>,
    orders: Orders,
    publish: (report: MemberReport) => void,
  ) {
    super(publish, environment.machine.clock);
    this.#reach = new Reach(environment.machine.knock);
    this.member = new Member(
      place,
      { ...environment, wake: () => this.woken(), progressed: () => this.tell() },
      orders,
    );
    this.#receiverLog = new ReceiverLog(environment.machine, place.logFile);
    this.#divergence = new DivergenceWatch(this.member);
    this.#ports = new Ports(environment.machine.knock);
    this.#watch = new StallWatch(this.member);
    this.#upstream = new UpstreamWatch(this.member);
    this.#preparation = new Preparation(this.member);
    this.#finisher = new Finisher(this.member);
    this.#firstQuorum = new FirstQuorum(this.member);
    this.#staleValues = new StaleValues(this.member);
    this.#sortOrder = new SortOrder(this.member);
  }

  override obey(orders: Orders): void {
    // An error about the former upstream says nothing about the new one.
    if (upstreamOf(orders) !== upstreamOf(this.member.orders)) {
      if (this.error?.code === 'host-unreachable') this.error = null;
      this.arrived();
    }
    super.obey(orders);
    if (this.#watch.stall !== null) this.#watch.look();
  }

  override look(): void {
    super.look();
    this.member.suspension.look();
  }

  /**
   * Stops the server regardless of the orders, because the agent is being stopped together with its
   * members. The loop must have ended.
   */
  async halt(): Promise<void> {
    this.halted = true;
    this.breakOff();
    const { server, storage } = this.member;
    try {
      await storage.image?.limitWaits();
      await server.adopt();
      this.member.suspension.look();
      await stopServer(this.member, 'fast');
    } finally {
      await storage.close();
    }
  }

  drain(signal: AbortSignal): Promise<void> {
    return awaitReaders(this.member, signal);
  }

  report(): MemberReport {
    const { member } = this;
    const { postmaster } = member.server;
    const { stall } = this.#watch;
    const upstreamStall = this.#upstream.stall;
    const report = reportOf({
      place: member.place,
      orders: this.seenUnder ?? member.orders,
      facts: this.facts,
      observation: member.observation,
      pid: member.server.pid,
      process: postmaster === null ? undefined : processKey(postmaster.id),
      verified: member.memory.verified !== null,
      crashed: member.server.crashed,
      exited: postmaster === null,
      suspended: member.suspension.isOn,
      ended: member.suspension.hasEnded,
      pausedSince: member.orders.pause?.since,
      step: this.step,
      doing: member.doing,
      isLong: member.isDoingLong,
      error:
        this.error ??
        (member.orders.goal.kind === 'primary'
          ? (member.accounts.refusal ?? member.observer.unanswered)
          : null),
      failures: this.failures,
      systemIdentifier: this.facts?.systemIdentifier ?? member.orders.systemIdentifier,
      pendingRestart: [
        ...(member.observer.settings.value?.pendingRestart ?? []),
        ...(member.observation !== null && member.wal.isMisplaced ? ['wal'] : []),
        ...(member.observation === null ? [] : (member.storage.image?.outdated ?? [])),
      ],
      reloads: this.facts?.reloads ?? null,
      check: member.copies.check,
      problems: [
        ...member.storage.problems,
        ...member.wal.problems,
        ...this.#watch.addTo(member.observer.problems.present),
        ...this.disk.problems,
        ...this.kept,
        ...this.#staleValues.problems,
        ...this.#sortOrder.problems,
      ],
      history: member.observer.history,
    });
    const { meter, inspector } = member.observer;
    if (report.ready) report.activity = meter.activity(member.now(), inspector.longWaits);
    if (this.#firstQuorum.isPending((this.seenUnder ?? member.orders).goal)) report.change = null;
    if (this.#sortOrder.isAsRecorded) report.sortsAsRecorded = true;
    if (member.observer.crash !== null) report.crash = member.observer.crash;
    if (report.ready && member.observer.problems.isUnchecked) report.unchecked = true;
    if (member.memory.unlogged.length > 0) report.unlogged = member.memory.unlogged;
    const { late } = member.memory;
    if (late?.unlogged.length || late?.slots.length) report.lateLosses = late;
    if (stall !== null) report.stall = stall;
    if (this.#watch.hasKilled) report.killed = true;
    if (upstreamStall !== null) report.upstreamStall = upstreamStall;
    report.disk = this.disk.report;
    const { derived } = member.configurator.fitted ?? member.orders.sizing ?? {};
    if (derived?.length) report.derivedSettings = derived;
    if (this.keptData !== undefined) report.keptData = this.keptData;
    const restore = member.delta.report ?? this.#preparation.report;
    if (restore !== undefined) report.restore = restore;
    if (this.#finisher.report !== undefined) report.upgrade = this.#finisher.report;
    return Object.assign(report, this.#ports.found, member.storage.image?.report);
  }

  /**
   * Reuses the last facts to save time, because clients wait during an election. This applies when
   * a running standby goes from following to its promise, from its promise to its promotion, or, in
   * a switchover, from following to its promotion. It is safe because both steps ask the server
   * whether it is still a standby, and the promotion checks the lease.
   */
  protected override knownFacts({ goal, term }: Orders): Examined | null {
    const { facts, member } = this;
    if (facts?.inRecovery !== true || !facts.current || member.observation?.inRecovery !== true)
      return null;
    const followed = this.seenUnder?.goal.kind === 'follow' && this.step?.do === 'nothing';
    const switchover = goal.kind === 'promote' && goal.atLeast !== null;
    const elected =
      goal.kind === 'promote' && this.step?.do === 'promise' && facts.promised?.term === term;
    return elected || (followed && (goal.kind === 'promise' || switchover)) ? facts : null;
  }

  protected async examine(): Promise<Examined> {
    const { member } = this;
    // First, because a restore is also the remedy for data that can't be examined.
    this.#preparation.look();
    const facts = await examine(member);
    if (this.facts?.absence !== undefined && facts.absence === undefined) this.error = null;
    this.#watch.look();
    this.#upstream.look();
    this.#finisher.look();
    this.#firstQuorum.look();
    this.#staleValues.look();
    this.#sortOrder.look();
    const control = member.folder.lastLook?.control;
    if (control && 'walSegmentSize' in control) this.disk.segmentBytes = control.walSegmentSize;
    this.disk.walFolder = member.wal.folder?.path ?? null;
    if (member.observation !== null) this.disk.walHolder = member.observation.walHolder ?? null;
    if (member.observation === null) this.#ports.stop();
    else this.#ports.look(member.orders, member.observation.heardMs, member.now());
    return facts;
  }

  protected decide(orders: Orders, facts: Examined): Step {
    const step = nextStep({ goal: orders.goal, member: orders.record, term: orders.term, facts });
    const pauses =
      (step.do === 'attach' ||
        step.do === 'initdb' ||
        (step.do === 'set-aside' && facts.data !== null)) &&
      this.member.copies.pausing;
    return pauses
      ? { do: 'nothing', reached: false, ...(this.error && { error: this.error }) }
      : unlessPaused(step, orders, facts);
  }

  protected async take(step: Doing, signal: AbortSignal): Promise<void> {
    if (step.do === 'attach' && this.member.copies.changed) this.#forgetFailures();
    try {
      if (step.do === 'start' && (this.failures > 0 || this.member.server.log.diedStarting))
        await this.#refuseDiverged(signal);
      if (step.do === 'promise') await this.#promise(signal);
      else this.#attached = (await perform(this.member, step, signal)) ?? this.#attached;
      // Earlier failures would end the promotion that has just succeeded.
      if (step.do === 'attach' || step.do === 'take-image' || step.do === 'take-over')
        this.#forgetFailures();
    } catch (error) {
      if (step.do === 'attach' || step.do === 'set-aside') await this.member.storage.putBack();
      throw error;
    } finally {
      this.member.nowDoing(null, { publish: false });
    }
  }

  /** A standby with another history may exit at each start, whatever its log says. */
  async #refuseDiverged(signal: AbortSignal): Promise<void> {
    const { goal } = this.member.orders;
    if (goal.kind !== 'follow') return;
    const why = await this.#divergence.findNow(goal.upstream, signal);
    signal.throwIfAborted();
    if (why === null) return;
    // Otherwise that exit would count against the repaired data.
    this.member.server.log.forgetExit();
    throw divergedFrom(displayName(goal.upstream), why);
  }

  #forgetFailures(): void {
    this.failures = 0;
    this.error = null;
    this.member.server.failsInReplay = false;
  }

  /** Promises the term and updates the facts directly, so that the promise is reported at once. */
  async #promise(signal: AbortSignal): Promise<void> {
    const { term } = this.member.orders;
    this.member.nowDoing('promising', { publish: false });
    await this.member.storage.putBack();
    await promise(this.member, term, signal, (position) => {
      this.member.memory.noteVerified(term, position);
      // Earlier failures would count against this member as the candidate.
      this.#forgetFailures();
      if (this.facts === null) return;
      this.facts = { ...this.facts, promisedTerm: term, promised: { term, ...position } };
      this.tell();
    });
  }

  protected async rest(step: Rest): Promise<number> {
    const { member } = this;
    member.nowDoing(null, { publish: false });
    const hadEvidence = this.#receiverLog.hasEvidence;
    const refusal = await this.#readReceiverLog();
    if (refusal !== null && this.#receiverLog.hasEvidence) {
      this.complain(refusal);
      return this.pause();
    }
    if (hadEvidence) this.error = null;
    if (!step.reached) {
      if (step.error !== undefined) this.complain(step.error);
      return step.error === undefined ? this.pause() : IDLE_MS;
    }
    const { goal } = member.orders;
    const isProven = dataProven(goal, member.observation?.streamingFrom ?? null);
    if (isProven || !member.server.failsInReplay || goal.kind !== 'follow') this.#forgetFailures();
    else this.error = null;
    if (isProven) await member.storage.dropAside();
    if (goal.kind === 'stop' && member.orders.isClusterStopped) await member.storage.close();
    if (goal.kind === 'follow') return this.#following(goal, refusal);
    this.arrived();
    if (goal.kind !== 'primary') return IDLE_MS;
    const now = this.clock.now();
    if (goal.change !== this.#asks.change) this.#asks = { change: goal.change, since: now };
    return inStep(
      restAsPrimary(goal, member.observation?.followers.length ?? 0, now - this.#asks.since),
      now,
    );
  }

  /** The error of a standby that can't get its next WAL. Each attempt streams for a moment. */
  async #readReceiverLog(): Promise<ErrorReport | null> {
    const { orders, observation, server, connections } = this.member;
    const streams = observation?.streamingFrom != null && !this.#receiverLog.hasEvidence;
    if (orders.goal.kind !== 'follow' || server.pid === null || streams) {
      this.#receiverLog.forget();
      return null;
    }
    const { upstream } = orders.goal;
    const name = displayName(upstream);
    const key = `${server.pid} ${name} ${orders.term}`;
    return this.#receiverLog.look(
      {
        name,
        connect: () => connections.to(upstream),
        comparison: this.#divergence.look(upstream, key),
      },
      `${key} ${observation?.lsn}`,
      this.clock.now(),
    );
  }

  protected async release(): Promise<void> {
    this.#reach.stop();
    this.#ports.stop();
    this.#watch.stop();
    this.#finisher.stop();
    this.#staleValues.stop();
    this.#sortOrder.stop();
    if (this.member.orders.record.hasPrepared) await this.#preparation.stop();
    return this.member.release();
  }

  /**
   * Handles a standby that has reached its goal. When it streams for the first time, its attach is
   * complete and is reported.
   * @returns the time until the next round, in ms
   */
  #following(goal: Extract<Goal, { kind: 'follow' }>, refusal: ErrorReport | null): number {
    const { member } = this;
    if (member.observation?.streamingFrom == null) {
      if (this.waited() >= UNREACHED_MS)
        this.error = this.#reach.look(goal.upstream, this.clock.now()) ?? refusal;
      return this.pause();
    }
    this.arrived();
    this.#reach.stop();
    if (this.#attached !== null) {
      const { checkpoint, copy, method, at } = this.#attached;
      this.#attached = null;
      const started = this.clock.now() - at;
      member.tell({
        level: 'info',
        kind: 'attached',
        message: `${member.place.member} attached in ${seconds(checkpoint + copy + started)}: checkpoint ${seconds(checkpoint)}, ${method} ${seconds(copy)}, start and catch-up ${seconds(started)}`,
      });
    }
    return restAsFollower(goal, member.observation.heardMs);
  }
}

const upstreamOf = ({ goal }: Orders): string | null =>
  goal.kind === 'follow' ? displayName(goal.upstream) : null;

const seconds = (ms: number): string => `${(ms / 1000).toFixed(2)} s`;
