/**
 * The lease: the right of this host's primaries on local storage to accept writes. While it lasts,
 * no member can be promoted in their place. Each report that a leader acknowledges renews it.
 */
import { leaseMs } from '../../decide/group/context.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import type { Clock } from '../../system/clock.ts';
import type { ClusterView } from '../documents.ts';

export interface LeaseOptions {
  host: string;
  view: Pick<ClusterView, 'cluster' | 'groups'>;
  clock: Clock;
  /** Milliseconds since this agent sent the newest report that a leading agent acknowledged. */
  acknowledgedMsAgo: () => number;
  /** True while a new agent may wait for its first lease longer than usual. */
  excused?: () => boolean;
}

export class Lease {
  readonly #options: LeaseOptions;
  readonly #began: number;

  constructor(options: LeaseOptions) {
    this.#options = options;
    this.#began = options.clock.now();
  }

  /** True while a member of this host needs the lease. The agent then reports more often. */
  get isNeeded(): boolean {
    const { view, host } = this.#options;
    return [...view.groups.values()].some(({ record }) => {
      const holder = record.members[record.primary ?? record.promotion?.candidate ?? ''];
      const group = this.#specOf(record.group);
      return holder?.host === host && group !== undefined && traitsOf(group).needsLease;
    });
  }

  isValid(group: string): boolean {
    return this.left(group) > 0;
  }

  /** The remaining time of the lease, in milliseconds; 0 or less if it has expired. */
  left(group: string): number {
    return this.#length(group) - this.#options.acknowledgedMsAgo();
  }

  /**
   * True for the duration of one lease after the agent's start, until a report is acknowledged. A
   * primary keeps running when its agent is killed. The next agent must stop that primary if no
   * report is acknowledged during a whole lease, but not earlier.
   */
  justStarted(group: string): boolean {
    const { clock, acknowledgedMsAgo, excused } = this.#options;
    if (acknowledgedMsAgo() !== Infinity) return false;
    return clock.now() - this.#began < this.#length(group) || excused?.() === true;
  }

  #length(group: string): number {
    const spec = this.#specOf(group);
    return spec === undefined ? 0 : leaseMs(spec);
  }

  /** A datanode that is being removed keeps its lease until its members are told to stop. */
  #specOf(group: string): GroupSpec | undefined {
    const document = this.#options.view.cluster?.document;
    return document?.spec.groups[group] ?? document?.leaving?.[group];
  }
}
