/**
 * Keeps a PgBouncer pointed at its group's primary. PgBouncer hears no news, and its pause has no
 * time limit, so this process follows the topology, and outlives the agent.
 */
import { isDeepStrictEqual } from 'node:util';
import type { PgBouncerConfig, PgBouncerState } from '../../contract/router.ts';
import { FAILOVER_MS } from '../../router/index.ts';
import { knownIps } from '../../system/addresses.ts';
import { log } from '../../system/companion-log.ts';
import { toReport, type ErrorReport } from '../../system/errors.ts';
import { Bell, Lifecycle, sleep } from '../../system/lifecycle.ts';
import type { ProcessId } from '../../system/proc.ts';
import { backOff } from '../../system/wait.ts';
import { TopologyFollower } from '../../topology/follow.ts';
import type { GroupTopology } from '../../topology/topology.ts';
import { awaitsAgents, phaseOf, type Phase, type Situation } from './decisions.ts';
import type { Target } from './files.ts';
import { isRefusal, PgBouncer, type Place } from './pgbouncer.ts';
import { Probe, type Catalog } from './probe.ts';
import { writeState } from './state.ts';

const LOOK_MS = 1_000;
/** Clients that connect in turn leave a few idle connections in this time. */
const TRIM_MS = 50;
/** The longest pause after a failure. */
const RETRY_MS = 1_000;
/** How many locked roles are named. An adopted server may have thousands with MD5 passwords. */
const LOCKED_ROLES = 20;

const trouble = (message: string): ErrorReport => ({ code: 'operation-failed', message });

export class Supervisor {
  readonly #config: PgBouncerConfig;
  readonly #dir: string;
  readonly #pgbouncer: PgBouncer;
  readonly #follower: TopologyFollower;
  readonly #bell = new Bell();
  readonly #opened = new Bell();
  readonly #life = new Lifecycle((error, what) => log('warning', `${what}: ${String(error)}`));
  #probe: Probe | null = null;
  /** The last one that any primary has given. A new primary may be full at first. */
  #catalog: Catalog | null = null;
  #phase: Phase | undefined;
  #pausedAt: number | null = null;
  /** How often and since when PgBouncer has failed to do what it was to do. */
  #failures = { count: 0, since: 0 };
  #state: PgBouncerState | undefined;

  constructor(
    config: PgBouncerConfig & { feed: string },
    place: Omit<Place, 'onExit'>,
    running: ProcessId | null,
  ) {
    const wake = (): void => this.#bell.ring();
    this.#config = config;
    this.#dir = place.dir;
    this.#pgbouncer = new PgBouncer(config, { ...place, onExit: wake }, running);
    this.#follower = new TopologyFollower({ path: config.feed, onChange: wake });
    this.#follower.start(this.#life);
    this.#life.every(LOOK_MS, 'supervising PgBouncer', () => this.#round(), this.#bell);
    this.#life.every(TRIM_MS, 'closing idle connections', () => this.#trim(), this.#opened);
  }

  /** @param drain lets the transactions end first */
  async stop(drain: boolean): Promise<void> {
    const stopped = this.#life.stop();
    if (drain) await stopped.then(() => this.#pgbouncer.drain());
    // The round in progress may wait for PgBouncer, or be about to start it.
    await this.#pgbouncer.close();
    await stopped;
    await this.#pgbouncer.close();
  }

  async #round(): Promise<void> {
    const group = this.#follower.topology?.groups.find(({ name }) => name === this.#config.group);
    if (group === undefined) return;
    const began = performance.now();
    let error: ErrorReport | null;
    try {
      error = await this.#follow(group);
      this.#failures.count = 0;
    } catch (cause) {
      error = toReport(cause);
      if (error.message !== this.#state?.error?.message) log('warning', error.message);
      // One that refuses a command still serves its clients.
      if (isRefusal(cause)) this.#failures.count = 0;
      else await this.#countFailure(began);
    }
    const lockedRoles = this.#pgbouncer.locked.slice(0, LOCKED_ROLES);
    const { version, isFull } = this.#pgbouncer;
    const state = {
      process: this.#pgbouncer.id,
      error,
      ...(lockedRoles.length > 0 && { lockedRoles }),
      ...(version !== undefined && { version }),
      ...(isFull && { isFull }),
    };
    if (!isDeepStrictEqual(state, this.#state)) await writeState(this.#dir, state);
    this.#state = state;
    if (this.#failures.count > 1)
      await sleep(Math.min(backOff(this.#failures.count), RETRY_MS), this.#life.signal);
  }

  /** @returns false to rest until the next round, which also reports a PgBouncer that fails */
  async #trim(): Promise<boolean> {
    if (this.#catalog === null) return false;
    return this.#pgbouncer.trim(this.#catalog, this.#probe?.room ?? null).catch(() => false);
  }

  async #countFailure(began: number): Promise<void> {
    if ((this.#failures.count += 1) === 1) this.#failures.since = began;
    // It hangs, or its files can't be written. It must not keep clients waiting.
    if (performance.now() - this.#failures.since >= FAILOVER_MS) await this.#pgbouncer.close();
  }

  /** @returns why clients are not served; null if they are */
  async #follow(group: GroupTopology): Promise<ErrorReport | null> {
    this.#pausedAt = group.writes === 'paused' ? (this.#pausedAt ?? performance.now()) : null;
    const now: Situation = {
      writes: group.writes,
      pausedMs: this.#pausedAt === null ? 0 : performance.now() - this.#pausedAt,
      waitMs: this.#config.waitMs,
      uninformedMs: this.#follower.uninformedMs,
      isLinkCut: group.members.some(({ role, isLinkCut }) => role === 'primary' && isLinkCut),
    };
    const primary = this.#primaryOf(group);
    if (primary === null || now.writes === 'closed' || awaitsAgents(now)) {
      // The primary takes the end of the probe's session for the sign that clients are held back.
      await this.#enter(awaitsAgents(now) ? 'paused' : 'closed').finally(() =>
        this.#probe?.close(),
      );
      this.#probe = null;
      return trouble(`it waits for a primary of group ${group.name}`);
    }
    const { address: _, ...target } = primary;
    const isSame = this.#probe?.target.member === target.member;
    if (!isDeepStrictEqual(this.#probe?.target, target)) {
      this.#probe?.close();
      this.#probe = new Probe(this.#config, primary, now.pausedMs, () => this.#bell.ring());
    }
    const { sighting, catalog, error } = this.#probe!;
    this.#catalog = catalog ?? this.#catalog;
    const phase = phaseOf(now, sighting);
    // The first answer may take seconds, and a new supervisor must not hold clients up meanwhile.
    const mayGoOn = sighting.state === 'unknown' && (isSame || this.#phase === undefined);
    if (!mayGoOn) await this.#enter(phase);
    // This text stays while a PgBouncer that hangs holds up the next round.
    if (sighting.state === 'unknown' && mayGoOn && phase !== 'open')
      return trouble(
        `its supervisor waits for the first answers of ${target.member} and PgBouncer`,
      );
    if (phase !== 'open')
      return trouble(
        `it can't reach the primary ${target.member}${error ? `: ${error.message}` : ''}`,
      );
    if (this.#catalog === null)
      return trouble(`it can't read the roles: ${error?.message ?? 'no answer'}`);
    await this.#pgbouncer
      .open(target, this.#catalog, sighting.state === 'answers')
      .finally(() => this.#opened.ring());
    return null;
  }

  async #enter(phase: Phase): Promise<void> {
    if (phase !== this.#phase) log('info', `PgBouncer is to be ${phase}`);
    this.#phase = phase;
    if (phase === 'paused') await this.#pgbouncer.pause();
    if (phase === 'closed') await this.#pgbouncer.close();
  }

  #primaryOf({ members }: GroupTopology): (Target & { address: string }) | null {
    const primary = members.find(({ role }) => role === 'primary');
    if (primary === undefined) return null;
    const { name: member, address, port, socketDir } = primary;
    if (socketDir !== null && !this.#config.pgbouncer.avoidsSocket)
      return { member, address, port, host: socketDir, isResolved: false };
    // PgBouncer's own lookups would depend on a name server.
    const [ip] = knownIps(address);
    return { member, address, port, host: ip ?? address, isResolved: ip !== undefined };
  }
}
