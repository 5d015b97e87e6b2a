/**
 * A session's hold on a server connection. The session gives the connection up when another one needs
 * it, or when it needs another server. Its state goes with it, or else it keeps the connection.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { parameterStatus, type ServerError } from '../../wire/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { CANCELED, isTermination } from '../client-errors.ts';
import type { Backend, BackendUser } from '../servers/backend.ts';
import type { Backends } from './backends.ts';
import { CanceledCommits } from './canceled-commits.ts';
import type { Conversation } from './conversation.ts';
import type { Route } from './route.ts';
import { restoreState } from './session-state.ts';
import { RETRY_LOCKED_MS } from './stamps.ts';
import { StateTracker } from './state-tracker.ts';
import { Turn } from './turn.ts';

export interface LeaseHolder extends BackendUser {
  readonly conversation: Conversation;
  /** Whether the client has sent only whole messages, and all are answered. */
  readonly isIdle: boolean;
  readonly hasEnded: boolean;
  /** The session has got another connection. */
  moved(): void;
}

/**
 * The SQLSTATEs after which a session gets no connection any more: its login is refused, a setting
 * can't be restored, or its state was lost.
 */
export const FATAL_CODES = /^(?:28|3D|22|42|57P01)/;

/** Ends a session that has lost what it had in its server process. */
export const stateLost = (what: string, cause: ServerError | null = null): ClientError =>
  new ClientError(cause?.code ?? '57P01', cause?.message ?? 'the server has stopped', {
    detail: `The session can't continue with another server, because it has ${what}.`,
  });

export class BackendLease {
  backend: Backend | null = null;
  /** Backend.hasNonstandardBackslash under the session's settings. */
  hasNonstandardBackslash: boolean;
  readonly tracker = new StateTracker(false);
  readonly cancels: CanceledCommits;
  /**
   * The queries that precede a hand-over, or follow it. The client's next request waits for them, or else a fast
   * client would keep its connection for ever.
   */
  yielding: Promise<unknown> | null = null;
  readonly #holder: LeaseHolder;
  readonly #backends: Backends;
  /** The server parameters last reported to the client, in the form of Backend.reported. */
  #reported: string;
  /** Ends the wait for a server connection. */
  #wait: { giveUp: (reason: Error) => void } | null = null;
  /** Whether somebody has terminated the last server process. */
  #wasTerminated = false;
  /** The number of the next request at the last call of mayBeIdle(). */
  #seenAt = 0;
  /** Likewise at the last call of Backends.rests(). */
  #restedAt = -1;
  readonly #turn = new Turn(() => this.rests && this.#holder.answered());
  /** Ends when the session offers its connection again, which it has kept because of a lock. */
  #postponed: Promise<void> | null = null;

  /** @param backend the connection with which the session begins; the client knows its parameters */
  constructor(holder: LeaseHolder, backends: Backends, backend: Backend) {
    this.#holder = holder;
    this.#backends = backends;
    this.cancels = new CanceledCommits(holder.conversation, backends);
    holder.conversation.onOutcome = (outcome) => this.tracker.followed.ended(outcome);
    this.#reported = backend.reported;
    this.hasNonstandardBackslash = backend.hasNonstandardBackslash;
    if (backend.closed) return;
    // The login has reset the connection.
    void this.tracker.clean(backend);
    this.backend = backend;
    backend.user = holder;
  }

  /** Whether the session has a server connection, and is idle outside a transaction. */
  get rests(): boolean {
    return this.#isFree(this.backend) && this.#holder.conversation.status === 'I';
  }

  /** Like `rests`, even if the client believes that it is in a transaction. */
  #isFree(backend: Backend | null): boolean {
    return (
      backend === this.backend && backend?.status === 'I' && !backend.closed && this.#holder.isIdle
    );
  }

  /** The server has answered everything. */
  answered(backend: Backend): void {
    // Even a Parse message can run stored code.
    this.tracker.uses(backend);
    const { followed } = this.tracker;
    const isExplained = followed.explainsReports;
    followed.explainsReports = false;
    if (this.#reported === backend.reported) return;
    if (!isExplained) this.tracker.doubt();
    // Stored code has run RESET.
    const name = backend.borrowedName === null ? null : backend.parameters.get('application_name');
    if (name === backend.initialName && !followed.hasResetName) this.tracker.assigned([]);
    this.#reported = backend.reported;
    this.hasNonstandardBackslash = backend.hasNonstandardBackslash;
  }

  /** The session rests: others may take its connection, as soon as its state is known. */
  offer(backend: Backend): void {
    const { tracker } = this;
    tracker.transactionEnded();
    if (tracker.reading !== null || this.cancels.sending > 0 || this.yielding !== null) return;
    const work = tracker.stale === 'yes' ? tracker.read(backend) : tracker.restoreName(backend);
    if (work !== null) return void work.then(() => this.#holder.answered());
    const before = this.#restedAt;
    this.#restedAt = this.#holder.conversation.request;
    const hasRun = this.#restedAt !== before;
    if (hasRun) this.#turn.answered();
    this.#backends.rests(backend, hasRun, !backend.retired && this.#turn.goesOn());
  }

  /** Uses a pause of the client to read what a crash would lose. */
  mayBeIdle(): void {
    const { backend, tracker } = this;
    const { request } = this.#holder.conversation;
    const isIdle = request === this.#seenAt && this.rests;
    this.#seenAt = request;
    if (isIdle) tracker.recheck();
    if (isIdle && tracker.isAtRisk)
      void tracker
        .update(backend!, () => this.#isFree(backend) && this.rests)
        .then(() => this.#holder.answered());
  }

  /** Cancels the statement that runs, or waits for a server. */
  async cancel(): Promise<void> {
    this.#wait?.giveUp(new ClientError(CANCELED.code, CANCELED.message));
    const { backend } = this;
    const { conversation } = this.#holder;
    if (backend === null || (!conversation.isBusy && !conversation.isUnsynced)) return;
    try {
      await this.cancels.cancel(backend);
    } finally {
      if (this.backend?.isAnswered === true) this.#holder.answered();
    }
  }

  /**
   * Gives the connection up, and returns false if the session still needs it.
   * @param isMove whether the session wants another one. The client may then be in a transaction
   * that the router has ended on this one.
   */
  async yield(isMove = false): Promise<boolean> {
    while (this.yielding !== null) await this.yielding;
    const { backend, tracker } = this;
    if (backend === null) return false;
    const isFree = (): boolean => this.#isFree(backend) && (isMove || this.rests);
    while (isFree()) {
      tracker.recheck();
      if (tracker.isCurrent) break;
      if (backend.code.isLocked) return this.#postpone();
      await (this.yielding = tracker.update(backend, isFree));
      this.yielding = null;
    }
    if (!isFree() || tracker.state.tie !== null || this.cancels.sending > 0) return false;
    this.backend = backend.user = null;
    tracker.handOver(backend);
    this.#backends.release(backend, true);
    return true;
  }

  #postpone(): false {
    this.#postponed ??= sleep(RETRY_LOCKED_MS).then(() => {
      this.#postponed = null;
      if (this.rests) this.offer(this.backend!);
    });
    return false;
  }

  /** Has the next request run in a new process, if that may not give this error. */
  retriesInNewProcess(backend: Backend, errorCode: string | null): boolean {
    if (!this.tracker.blamesOthers(backend, errorCode)) return false;
    backend.retired = this.tracker.needsNewProcess = true;
    return true;
  }

  /** @returns why the session has to end; null if it can go on */
  lost(cause: ServerError | null): string | null {
    const { backend, tracker } = this;
    this.backend = null;
    if (backend !== null) this.#backends.release(backend, false);
    this.#wasTerminated ||= isTermination(cause);
    tracker.lost(this.#holder.conversation.mayHaveCommitted());
    return tracker.unrestorable;
  }

  /**
   * The session has ended.
   * @param hangsUp as for Backend.abandon()
   */
  leave(hangsUp: boolean): void {
    const { backend, rests } = this;
    this.backend = null;
    if (backend === null) return;
    backend.user = null;
    if (this.#holder.conversation.isBusy) backend.standFor([backend], hangsUp);
    const release = (isUsable: boolean): void => this.#backends.release(backend, isUsable);
    const isUsable = rests && this.cancels.sending === 0 && this.tracker.leave(backend);
    if (typeof isUsable === 'boolean') release(isUsable);
    else void isUsable.then(release);
  }

  /**
   * Gets the connection that the route wants. A session that is tied to its own keeps that. If the
   * client is in a transaction, the new server is, too.
   * @throws the errors of Backends.acquire(), and ClientError
   */
  async move(route: Route): Promise<void> {
    await this.#move(route);
    const { backend } = this;
    if (backend === null || this.yielding !== null || !route.needsLook(backend)) return;
    await (this.yielding = route.look(backend));
    this.yielding = null;
  }

  async #move(route: Route): Promise<void> {
    const { conversation } = this.#holder;
    if (this.backend === null || this.yielding !== null) this.#turn.awaits();
    while (this.yielding !== null) await this.#outwait(() => this.yielding!);
    const held = this.backend;
    if (held?.status === 'I' && conversation.status === 'I' && route.mayStay(held)) {
      const stays = await this.#waitFor((isWanted) => route.stays(held, this.tracker, isWanted));
      while (this.yielding !== null) await this.#outwait(() => this.yielding!);
      if (stays && this.backend === held && !held.retired) return;
    }
    const old = this.backend;
    if (old !== null && old.status !== 'I') await old.run(route.leaveBy).catch(() => old.cut());
    if (old !== null) await this.#outwait((isWanted) => this.#giveUp(old, isWanted));
    if (this.backend !== null) await this.#begin(this.backend, route).catch(() => old?.cut());
    while (this.backend === null && conversation.refusal === null && !this.#holder.hasEnded) {
      const onLate = (late: Backend): void => this.#backends.release(late, true);
      const backend = await this.#waitFor(
        (isWanted) => route.acquire(this.tracker, isWanted),
        onLate,
      );
      const reset = this.#holder.hasEnded ? null : this.tracker.clean(backend);
      if (reset !== null) await this.#waitFor(() => reset.then(() => backend), onLate);
      if (!this.#holder.hasEnded && !this.#isReady(backend)) await this.#prepare(backend, route);
      if (this.#holder.hasEnded || backend.closed || backend.retired)
        this.#backends.release(backend, backend.status === 'I' && !backend.closed);
      else this.#take(backend);
    }
  }

  /** While a catalog is locked, a session stays on the primary, which can run any request. */
  async #giveUp(old: Backend, isWanted: () => boolean): Promise<void> {
    while (isWanted() && !(await this.yield(true))) {
      if (this.#postponed === null || !(old.isReplica || old.retired)) return;
      await this.#postponed;
    }
  }

  #isReady({ state }: Backend): boolean {
    const { tracker } = this;
    const isUsual = !this.#wasTerminated && !tracker.hasLostUnchecked;
    return isUsual && state === tracker.state && this.#holder.conversation.status === 'I';
  }

  /** Like #waitFor(), except in a transaction, which the connection that is still held would lack. */
  #outwait(work: (isWanted: () => boolean) => Promise<unknown>): Promise<unknown> {
    return this.#holder.conversation.status === 'I' ? this.#waitFor(work) : work(() => true);
  }

  /** A cancel request ends the wait. */
  #waitFor<T>(
    work: (isWanted: () => boolean) => Promise<T>,
    onLate?: (result: T) => void,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const wait = {
        giveUp: (reason: Error): void => {
          this.#wait = null;
          reject(reason);
        },
      };
      this.#wait = wait;
      const isWanted = (): boolean => this.#wait === wait;
      work(isWanted).then((result) => (isWanted() ? resolve(result) : onLate?.(result)), reject);
    });
  }

  /** Gives the connection the session's state and transaction, or closes it. */
  async #prepare(backend: Backend, route: Route): Promise<void> {
    const { tracker } = this;
    try {
      if (this.#wasTerminated) await this.#backends.requirePassword();
      this.#wasTerminated = false;
      const missing = tracker.hasLostUnchecked ? await tracker.reviewLoss(backend) : null;
      if (missing !== null) throw stateLost(missing);
      if (backend.state !== tracker.state) await restoreState(backend, tracker.state);
      backend.state = tracker.state;
      await this.#begin(backend, route);
    } catch (error) {
      const hasStopped = backend.closed;
      this.#backends.release(backend, false);
      // What other sessions have done in the process may stand in the way of a setting.
      tracker.needsNewProcess = error instanceof UpstreamError && backend.served === 'several';
      if (tracker.needsNewProcess) return;
      // A replica may not know the session's role yet.
      if (!hasStopped && !(error instanceof UpstreamError && route.leavesReplica(backend)))
        throw error;
    }
  }

  #take(backend: Backend): void {
    if (backend.reported !== this.#reported) {
      const known = new Map(JSON.parse(this.#reported) as [string, string][]);
      for (const [name, value] of backend.parameters)
        if (known.get(name) !== value) this.#holder.reply(parameterStatus(name, value));
    }
    this.#reported = backend.reported;
    this.hasNonstandardBackslash = backend.hasNonstandardBackslash;
    this.backend = backend;
    backend.user = this.#holder;
    this.#turn.begin();
    this.#holder.moved();
  }

  /** Puts the server into the client's transaction, which has run nothing yet or has failed. */
  async #begin(backend: Backend, route: Route): Promise<void> {
    const { conversation } = this.#holder;
    if (conversation.status === 'T') await backend.run(route.beginning);
    if (conversation.status !== 'E') return;
    await backend.run('begin; rollback to pgorbit').catch((error: unknown) => {
      if (backend.status !== 'E') throw error;
    });
    conversation.standIn();
  }
}
