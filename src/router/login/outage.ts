/**
 * Refuses new clients before they authenticate, once the router has been without a server for some
 * time. That is how pg_isready and load balancers learn of it (PQping() takes every other answer
 * for "accepting connections"), and it makes libpq try the next host of its URI. Until then, new
 * clients wait like the existing ones, so that they do not notice a failover or a switchover.
 */
import type { Lifecycle } from '../../system/lifecycle.ts';
import { ClientError } from '../../wire/server.ts';
import type { Need, Servers } from '../servers/servers.ts';

const LOOK_MS = 1_000;
/** Longer than a failover takes, even one after commits have hung. */
const FAILOVER_MS = 30_000;
/**
 * Longer than an election among the agents takes. A router whose agent has found no leading agent
 * by then would not hear of a new primary.
 */
const CUT_OFF_MS = 5_000;

type Watched = Pick<Servers, 'answers' | 'upgradeWaitMs'>;

export class Outage {
  readonly #servers: Watched;
  readonly #now: () => number;
  /** Since when no server has answered that can serve the need; null while one does. */
  readonly #since: Record<Need, number | null> = { write: null, read: null };
  #cutOffSince: number | null = null;
  /** Is longer from the pause of a major upgrade until a primary answers. */
  #patienceMs = FAILOVER_MS;

  constructor(servers: Watched, now = (): number => performance.now()) {
    this.#servers = servers;
    this.#now = now;
  }

  start(life: Lifecycle): void {
    life.every(LOOK_MS, 'looking for the primary', () => this.look());
  }

  /** @param informed whether this host's agent runs and is in touch with the leading agent */
  hear(informed: boolean): void {
    this.#cutOffSince = informed ? null : (this.#cutOffSince ?? this.#now());
  }

  async look(): Promise<void> {
    this.#patienceMs = Math.max(this.#patienceMs, this.#servers.upgradeWaitMs);
    if (await this.#ask('write')) [this.#since.read, this.#patienceMs] = [null, FAILOVER_MS];
    else await this.#ask('read');
  }

  /**
   * @param endpoint `split` needs the primary only on a router that is cut off: on a standby site
   * there is none.
   * @throws ClientError
   */
  async admit(endpoint: Need | 'split'): Promise<void> {
    const isCutOff = this.#lasts(this.#cutOffSince) >= CUT_OFF_MS;
    const need = endpoint !== 'split' ? endpoint : isCutOff ? 'write' : 'read';
    const ms = this.#lasts(this.#since[need]);
    // The server may have come back since the last look.
    if (ms < (isCutOff ? CUT_OFF_MS : this.#patienceMs) || (await this.#ask(need))) return;
    throw new ClientError(
      '57P03',
      `the router can't reach ${need === 'write' ? 'a primary' : 'a server'}`,
      {
        detail: `None has answered for ${Math.round(ms / 1000)} s${isCutOff ? ', and this host is cut off from the majority of the agents' : ''}.`,
        hint: 'Connect to the router of another host, or see "pgorbit status".',
      },
    );
  }

  #lasts(since: number | null): number {
    return since === null ? 0 : this.#now() - since;
  }

  async #ask(need: Need): Promise<boolean> {
    const began = this.#now();
    const answers = await this.#servers.answers(need);
    this.#since[need] = answers ? null : (this.#since[need] ?? began);
    return answers;
  }
}
