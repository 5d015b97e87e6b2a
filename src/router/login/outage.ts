/**
 * Refuses new clients before they authenticate, once the router has been without a server for some
 * time. That is how pg_isready and load balancers learn of it (PQping() takes every other answer
 * for "accepting connections"), and it makes libpq try the next host of its URI. Until then, new
 * clients wait like the existing ones, so that they do not notice a failover or a switchover.
 */
import { ClientError } from '../../wire/server.ts';
import type { Need, Servers } from '../servers/servers.ts';

export const LOOK_MS = 1_000;
/** Longer than a failover takes, even one after commits have hung. */
export const FAILOVER_MS = 30_000;
/** The health check fails sooner, so that a load balancer tries the routers of other hosts. */
const CHECK_MS = 15_000;
/**
 * Longer than an election among the agents takes. A router whose agent has found no leading agent
 * by then would not hear of a new primary.
 */
export const CUT_OFF_MS = 5_000;

export type Watched = Pick<
  Servers,
  'answers' | 'giveUpPrimary' | 'isLinkCut' | 'namesPrimary' | 'upgradeWaitMs'
> & { obstacle?: string | undefined };

export interface OutageOptions {
  /** The servers of the router's own group, and then those of a coordinator's datanodes. */
  groups: () => readonly Watched[];
  /** For how long this host's agent has been away, or out of touch with the leading agent. */
  uninformedMs: () => number;
  now?: () => number;
}

const serverFor = (need: Need): string => (need === 'write' ? 'a primary' : 'a server');

export class Outage {
  readonly #options: OutageOptions;
  readonly #now: () => number;
  /** Since when no server of a group has answered that can serve the need; null while one does. */
  readonly #since = new WeakMap<Watched, Record<Need, number | null>>();
  /** Why a group's primary was given up. The check fails until one answers, whatever else changes. */
  readonly #givenUp = new WeakMap<Watched, ClientError>();
  /** The needs for which a server of the own group has answered since this process began. */
  readonly #served = new Set<Need>();
  /** How long clients are held, from the pause of a major upgrade until a primary answers. */
  #upgradeMs = 0;

  constructor(options: OutageOptions) {
    this.#options = options;
    this.#now = options.now ?? ((): number => performance.now());
  }

  /** To be called every LOOK_MS. Datanodes are watched only while the topology is no help. */
  async look(): Promise<void> {
    const [own, ...datanodes] = this.#options.groups();
    const mayBeCutOff = (one: Watched): boolean =>
      one.isLinkCut || this.#options.uninformedMs() > 0;
    await Promise.all([
      this.#lookAtOwn(own!),
      ...datanodes.map(async (one) =>
        mayBeCutOff(one) ? this.#ask(one, 'write') : this.#note(one, 'write', null),
      ),
    ]);
  }

  async #lookAtOwn(own: Watched): Promise<void> {
    this.#upgradeMs = Math.max(this.#upgradeMs, own.upgradeWaitMs);
    if (!(await this.#ask(own, 'write'))) return void (await this.#ask(own, 'read'));
    this.#note(own, 'read', null);
    this.#upgradeMs = 0;
  }

  /**
   * @param endpoint `split` needs the primary only on a router that is cut off: on a standby site
   * there is none.
   * @throws ClientError
   */
  async admit(endpoint: Need | 'split'): Promise<void> {
    const own = this.#options.groups()[0]!;
    const need = this.#needOf(own, endpoint);
    const refusal = this.#refusal(own, need, FAILOVER_MS);
    // The server may have come back since the last look.
    if (refusal !== null && !(await this.#ask(own, need))) throw refusal;
  }

  /**
   * The health check. Another host's router may serve the client better, so it also fails for
   * `split` without its primary, and for a coordinator that is cut off from a datanode. It asks no
   * server, since a silent one would delay the answer, unless none has answered this process yet:
   * then there is no failover to bridge.
   * @throws ClientError
   */
  async check(endpoint: Need | 'split'): Promise<void> {
    const groups = this.#options.groups();
    for (const servers of groups) {
      const { obstacle, namesPrimary } = servers;
      const isOwn = servers === groups[0];
      // Clients are still admitted, because somebody has to mend it.
      if (endpoint !== 'read' && obstacle !== undefined)
        throw new ClientError(
          '57P03',
          `no client can write on ${isOwn ? 'the primary' : 'a datanode'} (${obstacle})`,
        );
      const writes = !isOwn || (endpoint === 'split' && namesPrimary);
      const need = writes ? 'write' : this.#needOf(servers, endpoint);
      const refusal = this.#refusal(servers, need, isOwn ? CHECK_MS : Infinity);
      if (refusal !== null) throw refusal;
      if (need === 'write' && this.#givenUp.has(servers)) throw this.#givenUp.get(servers);
      if (isOwn && !this.#served.has(need) && !(await this.#ask(servers, need)))
        throw new ClientError('57P03', `the router has not reached ${serverFor(need)} yet`);
    }
  }

  #needOf(servers: Watched, endpoint: Need | 'split'): Need {
    return endpoint !== 'split' ? endpoint : this.#isCutOff(servers) ? 'write' : 'read';
  }

  #isCutOff({ isLinkCut }: Watched): boolean {
    return isLinkCut || this.#options.uninformedMs() >= CUT_OFF_MS;
  }

  #refusal(servers: Watched, need: Need, timeoutMs: number): ClientError | null {
    const since = this.#since.get(servers)?.[need] ?? null;
    const ms = since === null ? 0 : this.#now() - since;
    const isCutOff = this.#isCutOff(servers);
    if (ms < (isCutOff ? CUT_OFF_MS : Math.max(timeoutMs, this.#upgradeMs))) return null;
    const cause = servers.isLinkCut
      ? ", and the link to the primary's host is broken"
      : ", and this host's agent is down or cut off from the majority of the agents";
    return new ClientError('57P03', `the router can't reach ${serverFor(need)}`, {
      detail: `None has answered for ${Math.round(ms / 1000)} s${isCutOff ? cause : ''}.`,
      hint: 'Connect to the router of another host, or see "pgorbit status".',
    });
  }

  async #ask(servers: Watched, need: Need): Promise<boolean> {
    const began = this.#now();
    const answers = await servers.answers(need);
    this.#note(servers, need, answers ? null : began);
    if (answers && servers === this.#options.groups()[0]) this.#served.add(need).add('read');
    return answers;
  }

  /** @param failedAt null if a server has answered */
  #note(servers: Watched, need: Need, failedAt: number | null): void {
    const since = this.#since.get(servers) ?? { write: null, read: null };
    since[need] = failedAt === null ? null : (since[need] ?? failedAt);
    this.#since.set(servers, since);
    if (need === 'read') return;
    // While the agents are choosing a primary, sessions wait for it as long as `wait` allows.
    const isAwaited = !servers.namesPrimary && !this.#isCutOff(servers);
    const refusal = isAwaited ? null : this.#refusal(servers, need, FAILOVER_MS);
    servers.giveUpPrimary(refusal);
    if (refusal !== null) this.#givenUp.set(servers, refusal);
    else if (failedAt === null) this.#givenUp.delete(servers);
  }
}
