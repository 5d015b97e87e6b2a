/**
 * Keeps the idle connections of many small pools from filling the server. PgBouncer has no limit for
 * the sum of its pools, and closes no connection for a pool of another role and database.
 */
import type { PgBouncerConfig } from '../../contract/router.ts';
import type { TextRow } from '../../wire/rows.ts';
import { ceilingOf, pressureOf, type Pressure, type Room, type Usage } from './decisions.ts';
import { isOfClients, settingOf } from './files.ts';
import { keyOf, type Ask } from './pools.ts';

/**
 * Unlike RECONNECT, these fail no login. PgBouncer applies timeouts only three times a second, in
 * which quick clients can fill a server. But it also tests the lifetime whenever a transaction ends.
 */
const SETTINGS: Record<Pressure, { server_idle_timeout?: string; server_lifetime?: string }> = {
  none: {},
  near: { server_idle_timeout: '0.2' },
  over: { server_idle_timeout: '0.2', server_lifetime: '0' },
};
const NAMES = ['server_idle_timeout', 'server_lifetime'] as const;
const IDLE = new Set(['idle', 'used', 'tested']);
/** About the time in which the short timeout closes a connection. */
const MOMENT_MS = 500;

export class IdleConnections {
  readonly #config: PgBouncerConfig;
  readonly #ask: Ask;
  readonly #isRenewing: () => boolean;
  /** A supervisor begins with RELOAD, which undoes what its predecessor has set. */
  #isLowered = false;
  #room: Room | null = null;
  #ceiling: number;
  /** When the recent pools were seen with a connection. */
  readonly #seen = new Map<string, { first: number; last: number }>();

  /** @param isRenewing whether logins are about to be ended, so that no transaction may need one */
  constructor(config: PgBouncerConfig, ask: Ask, isRenewing: () => boolean) {
    this.#isRenewing = isRenewing;
    this.#config = config;
    this.#ask = ask;
    this.#ceiling = config.connections;
  }

  /**
   * @param pairs how many pools there can be
   * @param room another object each time that the server has been asked
   * @returns whether it has to be called again soon
   */
  async trim(pairs: number, room: Room | null): Promise<boolean> {
    const { connections } = this.#config;
    if (pairs <= connections && !this.#isLowered) return false;
    const servers = (await this.#ask('SHOW SERVERS')).filter(isOfClients);
    // The room counts only together with the connections of the same moment.
    if (room !== this.#room) this.#ceiling = ceilingOf(connections, servers.length, room);
    this.#room = room;
    const found = pressureOf(connections, this.#ceiling, this.#usageOf(servers));
    const pressure = found === 'over' && this.#isRenewing() ? 'near' : found;
    if (pressure === 'none' && !this.#isLowered) return true;
    this.#isLowered = true;
    // They are sent each time, because a RELOAD may have come in between.
    await this.#ask(
      NAMES.map(
        (name) => `SET ${name} = '${SETTINGS[pressure][name] ?? settingOf(this.#config, name)}'`,
      ),
    );
    this.#isLowered = pressure !== 'none';
    return true;
  }

  #usageOf(servers: readonly TextRow[]): Usage {
    const now = performance.now();
    const pools = new Set(servers.map(keyOf));
    const busy = new Set(servers.filter(({ state }) => !IDLE.has(state!)).map(keyOf));
    for (const key of pools)
      this.#seen.set(key, { first: this.#seen.get(key)?.first ?? now, last: now });
    for (const [key, { last }] of this.#seen) if (now - last > MOMENT_MS) this.#seen.delete(key);
    return {
      held: servers.length,
      pools: pools.size,
      idlePools: pools.size - busy.size,
      recent: this.#seen.size,
      arrived: [...this.#seen.values()].filter(({ first }) => now - first <= MOMENT_MS).length,
    };
  }
}
