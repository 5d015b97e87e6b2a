/**
 * Keeps a watchdog (engine/watchdog.ts) on a server for as long as only the lease keeps it from
 * writing beside another one. The watchdog of an earlier agent stays until this agent has a lease.
 */
import type { Postmaster } from '../../engine/postmaster.ts';
import type { OwnWatchdog, Watchdog } from '../../engine/watchdog.ts';
import { traitsOf } from '../../model/storage.ts';
import { same } from '../../system/same.ts';
import type { MemberBase } from '../base.ts';
import { needsWatchdog, SUSPENDED_AT_MOST_MS, writes, type Writer } from './may-write.ts';

type Parts = Writer & Pick<MemberBase, 'tell'> & { now(): number };

/** An agent that works ends a suspended server itself, and says why. */
export const KILL_AFTER_MS = SUSPENDED_AT_MOST_MS + 5_000;
/** The least time between two replacements of a watchdog. */
const RETRY_MS = 1_000;

interface Guarded {
  postmaster: Postmaster;
  own: OwnWatchdog | null;
  inherited: Watchdog[];
  /** `starting` is a primary that the member does not watch yet. A `closed` one ends its sessions. */
  phase: 'starting' | 'watched' | 'closed';
}

export class Guard {
  readonly #member: Parts;
  readonly #onSuspend: () => void;
  #guarded: Guarded | null = null;
  /** Increases when a suspension is over, which makes a watchdog's news of it outdated. */
  #generation = 0;
  #replacedAt = -Infinity;

  /** @param onSuspend called when a watchdog of this agent suspends the member's server */
  constructor(member: Parts, onSuspend: () => void) {
    this.#member = member;
    this.#onSuspend = onSuspend;
  }

  /** The postmaster's process ID while it has a watchdog; otherwise null. */
  get pid(): number | null {
    return this.#guarded?.own || this.hasInherited ? this.#guarded!.postmaster.id.pid : null;
  }

  /** Whether the server still has a watchdog of an earlier agent, which tells this one nothing. */
  get hasInherited(): boolean {
    return (this.#guarded?.inherited.length ?? 0) > 0;
  }

  /** Whether an earlier agent's watchdog ends that agent's lease, and this one has had no answer. */
  get runsOnFormerLease(): boolean {
    return (
      this.#member.environment.lease.grant() === null &&
      this.#guarded?.inherited.some((one) => one.works()) === true
    );
  }

  /** Guards a primary from the moment when its process exists. */
  launched(postmaster: Postmaster): void {
    this.#begin({ postmaster, own: null, inherited: [], phase: 'starting' });
    this.update();
  }

  /** Finds the watchdogs of a server that the member has begun to watch. */
  adopt(postmaster: Postmaster): void {
    const { environment, place } = this.#member;
    const known = this.#guarded;
    if (known !== null && same(known.postmaster.id, postmaster.id)) {
      if (known.phase === 'starting') known.phase = 'watched';
      // The exit of a postmaster that was released in between would go unnoticed.
      if (known.postmaster !== postmaster) this.#begin(Object.assign(known, { postmaster }));
      return;
    }
    const { needsLease } = traitsOf(place);
    const inherited = needsLease ? environment.machine.findWatchdogs(postmaster.id) : [];
    this.#begin({ postmaster, own: null, inherited, phase: 'watched' });
  }

  /**
   * Starts, renews or ends the watchdog.
   * @returns whether it has ended an earlier agent's, which may just have begun to suspend the server
   */
  update(): boolean {
    const guarded = this.#guarded;
    const member = this.#member;
    if (guarded === null || this.runsOnFormerLease) return false;
    // A member that has let go of its server leaves the watchdog to the next agent.
    if (guarded.phase !== 'starting' && member.server.postmaster === null) return false;
    if (!this.#isNeeded(guarded)) {
      this.#use(guarded, null);
      // The stored orders may be older than those for which the watchdog was started.
      if (!member.environment.current()) return false;
    } else if (guarded.own === null) this.#use(guarded, this.#start(guarded));
    else if (guarded.own.works() || member.now() - this.#replacedAt < RETRY_MS) guarded.own.renew();
    else {
      this.#replacedAt = member.now();
      this.#use(guarded, this.#start(guarded));
    }
    return this.#dismissInherited(guarded);
  }

  /** To be called when the lease has been renewed. */
  renew(): void {
    if (this.#guarded?.own) this.update();
  }

  /** To be called before a suspended server goes on, because a watchdog keeps it suspended. */
  reset(): void {
    const guarded = this.#guarded;
    if (guarded === null) return;
    this.#generation += 1;
    this.#use(guarded, this.#isNeeded(guarded) ? this.#start(guarded) : null);
    this.#dismissInherited(guarded);
  }

  /** The server has been told to end its sessions. Its last checkpoint may outlast the lease. */
  close(): void {
    const guarded = this.#guarded;
    if (guarded === null) return;
    guarded.phase = 'closed';
    this.#use(guarded, null);
    this.#dismissInherited(guarded);
  }

  #begin(guarded: Guarded): void {
    this.#guarded = guarded;
    void guarded.postmaster.exited.then(() => {
      if (this.#guarded !== guarded) return;
      this.close();
      this.#guarded = null;
    });
  }

  #isNeeded({ phase, own, inherited }: Guarded): boolean {
    const member = this.#member;
    if (phase === 'closed' || !needsWatchdog(member)) return false;
    if (phase === 'starting' || writes(member)) return true;
    // Sessions go on in a smart shutdown, and a promotion ends before the agent has seen that.
    const hasOne = own !== null || inherited.length > 0;
    return hasOne && (member.server.stopping || member.orders.goal.kind !== 'follow');
  }

  #use(guarded: Guarded, next: OwnWatchdog | null): void {
    guarded.own?.dismiss();
    guarded.own = next;
  }

  #dismissInherited({ inherited }: Guarded): boolean {
    for (const one of inherited) one.dismiss();
    return inherited.splice(0).length > 0;
  }

  #start(guarded: Guarded): OwnWatchdog {
    const member = this.#member;
    const { machine, lease } = member.environment;
    const generation = this.#generation;
    return machine.startWatchdog(guarded.postmaster.id, {
      leftMs: () => lease.leftIn(member.orders.term),
      killAfterMs: KILL_AFTER_MS,
      onSuspend: () => {
        if (this.#guarded !== guarded || this.#generation !== generation) return;
        // The start would wait in vain.
        if (guarded.phase === 'starting' && member.server.postmaster === null)
          machine.killPostgres(guarded.postmaster);
        else this.#onSuspend();
      },
      onLoss: (why) => {
        member.tell({
          level: 'warning',
          kind: 'member-error',
          message: `the watchdog of ${member.place.member} has ended (${why}), and is started again; if this repeats, make sure that /bin/bash is installed`,
        });
        this.update();
      },
    });
  }
}
