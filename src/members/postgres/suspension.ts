/**
 * Suspends a server that accepts writes without the lease, and later lets it go on or ends it. The
 * member's loop may be waiting for that server or for a disk, so this has a timer of its own and
 * opens no file. If the agent itself can't act, the server's watchdog does (guard.ts).
 */
import type { Postmaster } from '../../engine/postmaster.ts';
import { traitsOf } from '../../model/storage.ts';
import {
  fateOf,
  mayWrite,
  mustPause,
  needsLease,
  NO_LEASE,
  SUPERSEDED,
  writes,
  type Writer,
} from './may-write.ts';
import type { MemberBase } from '../base.ts';
import type { Guard } from './guard.ts';
import type { Observer } from './observer.ts';

type Parts = Writer &
  Pick<MemberBase, 'tell'> & { guard: Guard; observer: Observer; now(): number };

/** The interval between two looks while the server waits for a lease. */
const WAITING_MS = 50;

interface Suspended {
  postmaster: Postmaster;
  since: number;
  isEnded: boolean;
}

export class Suspension {
  readonly #member: Parts;
  #suspended: Suspended | null = null;
  /** The postmaster of the last look. */
  #known: Postmaster | null = null;
  #cancel: (() => void) | null = null;

  constructor(member: Parts) {
    this.#member = member;
  }

  /** Whether the server is suspended. If it is ended, this holds until it has exited. */
  get isOn(): boolean {
    return (
      this.#suspended !== null && this.#suspended.postmaster === this.#member.server.postmaster
    );
  }

  /** Whether the member's last server was ended here, and so has not crashed. */
  get hasEnded(): boolean {
    return this.#suspended?.isEnded === true;
  }

  /** To be called whenever the server, its orders or its lease have changed. */
  look({ byWatchdog = false } = {}): void {
    const member = this.#member;
    const { postmaster } = member.server;
    this.stop();
    if (postmaster === null) return void member.guard.update();
    member.guard.adopt(postmaster);
    if (!this.isOn) this.#suspendIfDue(postmaster, byWatchdog);
    if (this.isOn) this.#decide(this.#suspended!);
    // SIGCONT also discards a SIGSTOP that has not taken effect yet.
    if (member.guard.update() && !this.isOn && mayWrite(member))
      member.environment.machine.continuePostgres(postmaster);
    if (this.isOn ? !this.hasEnded : writes(member) && !mayWrite(member))
      this.#cancel = member.environment.machine.clock.after(WAITING_MS, () => this.look());
  }

  /** Stops the timer. A suspended server stays so, and the next agent finds it. */
  stop(): void {
    this.#cancel?.();
    this.#cancel = null;
  }

  /** Kills the suspended server, which does not run again before that. */
  end(why: string): void {
    const member = this.#member;
    const suspended = this.#suspended;
    if (suspended === null || suspended.isEnded) return;
    suspended.isEnded = true;
    member.environment.machine.killPostgres(suspended.postmaster);
    member.tell({
      level: 'warning',
      kind: 'primary-stopped',
      message: `stopped ${member.place.member} at once: ${why}`,
    });
  }

  #suspendIfDue(postmaster: Postmaster, byWatchdog: boolean): void {
    const member = this.#member;
    const { environment, place } = member;
    const { machine } = environment;
    // The postmaster is suspended first and continued last, so it shows what an earlier agent began.
    const wasSuspended =
      (this.#known !== postmaster || member.guard.hasInherited) &&
      traitsOf(place).needsLease &&
      (writes(member) || ['promote', 'promise'].includes(member.orders.goal.kind)) &&
      machine.activityOf(postmaster.id.pid)?.state === 'stopped';
    this.#known = postmaster;
    this.#suspended = null;
    if (!wasSuspended && !byWatchdog && !mustPause(member)) return;
    machine.suspendPostgres(postmaster);
    this.#suspended = { postmaster, since: member.now(), isEnded: false };
    environment.progressed();
    if ((!wasSuspended || member.guard.hasInherited) && !environment.superseded())
      member.tell({
        level: 'warning',
        kind: 'primary-suspended',
        message: `suspended ${place.member}, whose clients wait: ${NO_LEASE}`,
      });
  }

  #decide({ postmaster, since, isEnded }: Suspended): void {
    if (isEnded) return;
    const member = this.#member;
    const { environment, orders, place } = member;
    const { machine } = environment;
    if (environment.superseded()) return this.end(SUPERSEDED);
    const forMs = member.now() - since;
    const fate = fateOf({
      forMs,
      goal: environment.current() ? orders.goal.kind : null,
      term: orders.term,
      grant: environment.lease.grant(),
      needsLease: needsLease(member),
    });
    if (fate.is === 'end') return this.end(fate.why);
    if (fate.is === 'wait') {
      // Somebody may have sent SIGCONT.
      if (machine.activityOf(postmaster.id.pid)?.state !== 'stopped')
        machine.suspendPostgres(postmaster);
      return;
    }
    member.guard.reset();
    machine.continuePostgres(postmaster);
    this.#suspended = null;
    member.observer.problems.started();
    environment.wake();
    member.tell({
      level: 'info',
      kind: 'primary-continued',
      message: `${place.member} is still the primary of term ${orders.term}, and goes on after ${(forMs / 1000).toFixed(1)} s`,
    });
  }
}
