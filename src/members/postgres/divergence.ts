/**
 * Compares a standby that does not stream with its upstream, by what both say about themselves: the
 * system identifier and the timeline history. This does not depend on the server's log.
 */
import type { ControlData } from '../../engine/control.ts';
import { foreignTarget } from '../../engine/foreign/server.ts';
import type { WalPosition } from '../../model/position.ts';
import type { Endpoint } from '../../model/record.ts';
import { sleep } from '../../system/lifecycle.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import type { Lineage } from './lineage.ts';
import type { Member } from './member.ts';
import { sourceAt } from './source.ts';
import { remoteTlsTo } from '../orders.ts';

/** A standby that has only just got its upstream needs a moment to connect. */
const FIRST_ASK_MS = 1_000;
const ASK_EVERY_MS = 5_000;
const ANSWER_MS = 3_000;

/**
 * Why a standby can never continue with the WAL of its upstream; null if nothing shows that. An
 * upstream that has not reached the standby's timeline may only be behind. Pure.
 * @param replayed the standby's newest timeline and its replay position; null if not known
 */
export function divergenceOf(
  own: Lineage,
  replayed: WalPosition | null,
  upstream: Lineage,
): string | null {
  if (own.systemIdentifier !== upstream.systemIdentifier)
    return `its system identifier is ${own.systemIdentifier}, and that of the upstream is ${upstream.systemIdentifier}`;
  if (replayed === null) return null;
  const { timeline, lsn } = replayed;
  const beginIn = ({ forks }: Lineage): string | undefined =>
    forks.find((one) => one.timeline === timeline)?.begin;
  const [mine, theirs] = [beginIn(own), beginIn(upstream)];
  if (mine !== undefined && theirs !== undefined && mine !== theirs)
    return `its timeline ${timeline} begins at ${mine}, and that of the upstream at ${theirs}`;
  const next = upstream.forks.find((one) => one.timeline > timeline);
  if (next === undefined) return null;
  if (timeline > 1 && theirs === undefined)
    return `the upstream's history lacks its timeline ${timeline}`;
  return parseLsn(lsn) > parseLsn(next.begin)
    ? `it has replayed timeline ${timeline} up to ${lsn}, but timeline ${next.timeline} forked off at ${next.begin}`
    : null;
}

/** How far the data of a server that does not answer have come at least. Pure. */
export function storedPosition(
  control: Pick<
    ControlData,
    'checkpoint' | 'timeline' | 'minRecoveryPoint' | 'minRecoveryTimeline'
  >,
): WalPosition {
  const checkpoint = parseLsn(control.checkpoint);
  return parseLsn(control.minRecoveryPoint) > checkpoint
    ? { timeline: control.minRecoveryTimeline, lsn: control.minRecoveryPoint }
    : // A checkpoint that begins where another timeline does is not part of that one's history.
      { timeline: control.timeline, lsn: formatLsn(checkpoint + 1n) };
}

export interface Comparison {
  /** See divergenceOf(). */
  divergence: string | null;
  /** Whether the standby's replay position was known. Its control file may be behind that. */
  isComplete: boolean;
}

/** Asks in the background, so that an upstream that hangs delays no election. */
export class DivergenceWatch {
  readonly #member: Member;
  #key = '';
  #askAt = 0;
  #asking = false;
  #last: { comparison: Comparison; at: number } | null = null;

  constructor(member: Member) {
    this.#member = member;
  }

  /**
   * @param key changes with the server process, its upstream and the term
   * @returns null unless the upstream has answered lately
   */
  look(upstream: Endpoint, key: string): Comparison | null {
    const now = this.#member.now();
    if (key !== this.#key) [this.#key, this.#askAt, this.#last] = [key, now + FIRST_ASK_MS, null];
    if (!this.#asking && now >= this.#askAt) void this.#ask(upstream, key);
    const last = this.#last;
    return last !== null && now - last.at < 2 * ASK_EVERY_MS ? last.comparison : null;
  }

  /** For a standby that has failed to start. The wait ends with the signal. */
  async findNow(upstream: Endpoint, signal: AbortSignal): Promise<string | null> {
    const found = await Promise.race([
      this.#compare(upstream).catch(() => null),
      sleep(ANSWER_MS, signal, this.#member.environment.machine.clock).then(() => null),
    ]);
    return found?.divergence ?? null;
  }

  async #ask(upstream: Endpoint, key: string): Promise<void> {
    const member = this.#member;
    this.#asking = true;
    this.#askAt = member.now() + ASK_EVERY_MS;
    const comparison = await this.#compare(upstream).catch((err: unknown) => {
      member.environment.log.debug({ err }, 'could not compare the history with the upstream');
      return null;
    });
    if (key === this.#key) this.#last = comparison && { comparison, at: member.now() };
    this.#asking = false;
  }

  async #compare(upstream: Endpoint): Promise<Comparison | null> {
    const { environment, orders, observation, folder, data } = this.#member;
    const control = folder.lastLook?.control;
    const stored = control !== undefined && 'checkpoint' in control ? control : null;
    const systemIdentifier = observation?.systemIdentifier ?? stored?.systemIdentifier;
    if (systemIdentifier === undefined) return null;
    const answered =
      observation?.lsn == null ? null : { timeline: observation.timeline, lsn: observation.lsn };
    const replayed = answered ?? (stored && storedPosition(stored));
    const source = sourceAt(environment.secrets, upstream);
    const theirs = await environment.machine.askLineage({
      host: upstream.address,
      port: upstream.port,
      ...environment.secrets.replication,
      ...(source ? foreignTarget(source) : { remoteTls: remoteTlsTo(orders, upstream) }),
    });
    // A new copy may not have its history file yet.
    const forks =
      replayed === null || replayed.timeline === 1
        ? []
        : await data.history(replayed.timeline).catch(() => []);
    return {
      divergence: divergenceOf({ systemIdentifier, forks }, replayed, theirs),
      isComplete: answered !== null,
    };
  }
}
