/**
 * The settings of a running server, as the agent has read them last. They are read after each
 * reload, and also regularly, because ALTER ROLE and ALTER DATABASE take effect without a reload.
 */
import { AUTO_CONF_FILE } from '../../engine/config.ts';
import { refusalOf } from '../../engine/settings.ts';
import type { Account } from '../../model/spec.ts';
import type { Log } from '../../system/log.ts';
import { same } from '../../system/same.ts';
import type { Machine } from '../machine.ts';
import type { PostgresClient } from './client.ts';
import type { InForce } from './observe.ts';

const EVERY_MS = 2_000;

interface Environment {
  machine: Pick<Machine, 'clock' | 'readRuntime' | 'writeRuntime'>;
  log: Log;
}

export class SettingsInForce {
  #value: InForce | null = null;
  /** The settings that were read last, until storeFormer() has stored them. */
  #unstored: InForce | null = null;
  readonly #environment: Environment;
  readonly #homeDir: string;
  /** When the settings were read last, and `loadedAt` (see Observation) at that time. */
  #read = { at: -Infinity, loadedAt: '' };
  /**
   * `loadedAt` before this agent's last reload. Settings that were read for this value are
   * outdated.
   */
  #replacing = '';

  constructor(environment: Environment, homeDir: string) {
    this.#environment = environment;
    this.#homeDir = homeDir;
  }

  /** Null until the running server has been asked. */
  get value(): InForce | null {
    return this.#value;
  }

  /** Makes the next round read the settings again. */
  forget(): void {
    this.#value = null;
  }

  /** Reads the settings if they are unknown, were reloaded, or were last read EVERY_MS ago. */
  async look(sql: PostgresClient, superuser: Account, loadedAt: string): Promise<void> {
    const due = this.#environment.machine.clock.now() - this.#read.at >= EVERY_MS;
    if (this.value === null || loadedAt !== this.#read.loadedAt || due)
      await this.read(sql, superuser, loadedAt);
  }

  async read(
    sql: PostgresClient,
    superuser: Account,
    loadedAt = this.#read.loadedAt,
  ): Promise<void> {
    const { machine, log } = this.#environment;
    try {
      this.#value = await sql.settingsInForce(superuser);
      this.#read = { at: machine.clock.now(), loadedAt };
      this.#unstored = this.#value;
    } catch (error) {
      // This does not make the member count as down. The next round reads the settings again.
      log.warn({ err: error }, 'the settings in force could not be read');
    }
  }

  /**
   * Stores the current values of the settings that wait for a restart. If the server does not start
   * with the new ones, it is started with the stored ones.
   */
  async storeFormer(): Promise<void> {
    const { machine, log } = this.#environment;
    const inForce = this.#unstored;
    this.#unstored = null;
    if (inForce === null) return;
    try {
      const runtime = await machine.readRuntime(this.#homeDir);
      const former = { ...runtime.refused?.settings, ...inForce.former };
      if (!same(former, runtime.former ?? {}))
        await machine.writeRuntime(this.#homeDir, { ...runtime, former });
    } catch (error) {
      log.warn({ err: error }, 'the former settings could not be stored');
    }
  }

  /** Called after the agent has written the configuration and had the server reload it. */
  reloaded(): void {
    this.#replacing = this.#read.loadedAt;
    // The signal may reach the agent's session late, and a restart needs the former values first.
    this.#read.at = -Infinity;
  }

  /**
   * Whether somebody has set something by ALTER SYSTEM that would break the cluster. Settings that
   * were read before this agent's last reload do not count, because that reload replaces them.
   */
  isHarmful(quorum: boolean): boolean {
    const { value } = this;
    return (
      value !== null &&
      this.#read.loadedAt !== this.#replacing &&
      value.foreign.some(
        (one) =>
          one.file.endsWith(AUTO_CONF_FILE) &&
          !value.pendingRestart.includes(one.name) &&
          refusalOf(one.name, one.value, quorum) !== null,
      )
    );
  }
}
