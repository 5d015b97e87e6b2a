/**
 * The lease of a health check: the right of one member of a group to answer `/primary` with 200.
 * Its agent claims it in each report, and the leading agent grants it in the answer
 * (docs/decisions/031-a-lease-for-the-primarys-check.md). Neither side has effects or timers.
 */
import type { GroupRecord } from '../../model/record.ts';
import type { CheckClaim, CheckClaims, MemberReport } from '../../model/report.ts';
import { writerOf } from '../group/lease.ts';

export type Claim = Omit<CheckClaim, 'holds'> & {
  /** The server for which the claim is made. */
  pid: number;
};

/**
 * What the agent of a member claims for it; null if the member is not the running primary. The
 * leading member of a standby site counts as its primary.
 * @param before the present claim. It outlasts a server that is too busy to answer its agent.
 */
export function claimFor(
  record: GroupRecord,
  report: MemberReport,
  before: Claim | undefined,
): Claim | null {
  const { group, term, standbySite = false } = record;
  const { member, pid, state, inRecovery } = report;
  const goal = record.members[member]?.goal.kind;
  const serves =
    goal === 'checkpoint' || goal === 'promote' || goal === (standbySite ? 'follow' : 'primary');
  const runs = pid !== null && state !== 'stopping' && report.cleanStop !== false;
  if (writerOf(record) !== member || !serves || !runs) return null;
  const claim = { group, member, term, pid };
  if (inRecovery === null) return isSame(before, claim) ? claim : null;
  return inRecovery === standbySite && (standbySite || report.term === term) ? claim : null;
}

const isSame = (a: Claim | undefined, b: Claim | undefined): boolean =>
  a?.member === b?.member && a?.term === b?.term && a?.pid === b?.pid;

interface Held {
  claim: Claim;
  /** The first report that has the claim. An earlier lease was released before that one. */
  since: number;
  until: number;
}

/** The side of a member's agent. Times are milliseconds on its monotonic clock. */
export class HeldLeases {
  readonly #held = new Map<string, Held>();
  readonly #publish: (claim: Claim, until: number) => void;

  /** @param publish has to make the end of the lease effective before it returns */
  constructor(publish: (claim: Claim, until: number) => void) {
    this.#publish = publish;
  }

  get size(): number {
    return this.#held.size;
  }

  claimOf(group: string): Claim | undefined {
    return this.#held.get(group)?.claim;
  }

  holds(group: string, member: string, now: number): boolean {
    const held = this.#held.get(group);
    return held?.claim.member === member && now < held.until;
  }

  /** Releases all leases but these. @returns whether anything has changed */
  claim(claims: readonly Claim[]): boolean {
    const wanted = new Map(claims.map((claim) => [claim.group, claim]));
    const released = [...this.#held].filter(
      ([group, { claim }]) => !isSame(claim, wanted.get(group)),
    );
    for (const [group, { claim }] of released) {
      this.#publish(claim, -Infinity);
      this.#held.delete(group);
    }
    const added = claims.filter(({ group }) => !this.#held.has(group));
    for (const claim of added)
      this.#held.set(claim.group, { claim, since: Infinity, until: -Infinity });
    return released.length + added.length > 0;
  }

  /** The claims for the report with this number. */
  report(id: number, now: number): CheckClaim[] {
    return [...this.#held.values()].map((held) => {
      held.since = Math.min(held.since, id);
      const { group, member, term } = held.claim;
      return { group, member, term, holds: now < held.until };
    });
  }

  /** Takes a grant from the answer to a report. The lease began when that report was sent. */
  granted(group: string, id: number, until: number): void {
    const held = this.#held.get(group);
    if (held === undefined || id < held.since || until <= held.until) return;
    held.until = until;
    this.#publish(held.claim, until);
  }
}

/** The side of the leading agent, for one term of the consensus. */
export class GrantedLeases {
  readonly term: number;
  readonly #since: number;
  /** The last grant for each group. */
  readonly #last = new Map<string, { host: string; over: number }>();
  /** The groups that each host has claimed in its newest report. */
  readonly #claimed = new Map<string, string[]>();

  /** @param since when this agent began to lead; its predecessor has granted nothing later */
  constructor(term: number, since: number) {
    this.term = term;
    this.#since = since;
  }

  /**
   * Takes the newest report of a host. A missing claim releases that lease. A report that was sent
   * in another term is ignored: its host may have got a lease from another leading agent since.
   * @param groupOf gives a group's record, and the time after which its lease has surely expired
   * @returns the groups whose lease the host gets
   */
  take(
    host: string,
    { term, leases: claims }: CheckClaims,
    now: number,
    groupOf: (group: string) => { record: GroupRecord; overMs: number } | null,
  ): string[] {
    if (term !== this.term) return [];
    const claimed = claims.map(({ group }) => group);
    this.#claimed.set(host, claimed);
    for (const [group, last] of this.#last)
      if (last.host === host && !claimed.includes(group)) last.over = -Infinity;
    return claims.flatMap((claim) => {
      const known = groupOf(claim.group);
      if (known === null) return [];
      const { record, overMs } = known;
      const isPrimary =
        writerOf(record) === claim.member &&
        record.term === claim.term &&
        record.members[claim.member]?.host === host;
      if (!isPrimary || !this.#isFree(host, claim, record, now, overMs)) return [];
      this.#last.set(claim.group, { host, over: now + overMs });
      return claim.group;
    });
  }

  #isFree(
    host: string,
    { group, holds }: CheckClaim,
    { members }: GroupRecord,
    now: number,
    overMs: number,
  ): boolean {
    const last = this.#last.get(group);
    if (last !== undefined) return last.host === host || now >= last.over;
    // An earlier leading agent may have given the lease to any host.
    return (
      holds ||
      now - this.#since >= overMs ||
      Object.values(members).every(
        (other) => other.host === host || this.#claimed.get(other.host)?.includes(group) === false,
      )
    );
  }
}
