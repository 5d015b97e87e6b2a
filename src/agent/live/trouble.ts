/** Since when a primary has not worked and why, from the reports that the leader gets. Pure. */
import { FRESH_MS, leaseOverMs, type Seen } from '../../decide/group/context.ts';
import { stallOf } from '../../decide/group/stall.ts';
import type { Cause } from '../../model/live.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { writeObstacle } from '../../model/writes.ts';

/** A group as one agent sees it at one moment. Times are by its monotonic clock, in milliseconds. */
export interface Sight {
  spec: GroupSpec;
  record: GroupRecord;
  seen: Readonly<Record<string, Seen>>;
  now: number;
  /** The same moment in milliseconds since 1970. */
  date: number;
  /** The term of Raft in which this agent leads; null if it does not lead. */
  leads: number | null;
  /** When a host's agent fell silent, if that was just before this agent became the leader. */
  lostAt: (host: string) => number | null;
}

export interface Trouble {
  cause: Cause;
  /** Null if the beginning was not seen. */
  since: number | null;
}

export interface Health {
  /** When the primary was last known to work; null if it never was. */
  workedAt: number | null;
  /**
   * When its own agent last said that it runs, and from when on that is believed to be new; null
   * until it was ready. After a freeze, reports arrive that have waited in a socket, and replicas
   * repeat what they knew before.
   */
  own: { at: number; trustedFrom: number } | null;
  trouble: Trouble | null;
}

export const UNKNOWN_HEALTH: Health = { workedAt: null, own: null, trouble: null };

/** A report may repeat what its agent has observed this long ago. */
const OBSERVED_MS = 1_000;
/** After a longer gap between reports, the server may have ended at any time since the first. */
const GAP_MS = 1_500;

export function watchHealth(health: Health, { record, seen, now }: Sight): Health {
  const primary = record.members[record.primary ?? ''];
  const own = seen[record.primary ?? ''];
  if (primary === undefined) return health;
  const { workedAt, trouble } = health;
  const found = (cause: Cause, since: number | null): Health => ({
    ...health,
    trouble: { cause, since: trouble === null ? since : trouble.since },
  });
  const report = own !== undefined && now - own.at <= FRESH_MS ? own.report : null;
  if (own === undefined || report === null) {
    const stall = stallOf(
      record,
      (name) => (name === primary.name ? null : (seen[name]?.report ?? null)),
      Object.keys(seen),
    );
    if (stall !== null) return found('hang', now - stall.forMs);
    // A server runs on without its agent, for as long as replicas hear from it.
    const heard = Object.values(seen).flatMap(({ report: { streamingFrom, heardMs }, at }) =>
      streamingFrom === `${primary.address}:${primary.port}`
        ? at - (heardMs ?? 0) - OBSERVED_MS
        : [],
    );
    const last = Math.max(...heard);
    return last > Math.max(workedAt ?? -Infinity, own?.at ?? -Infinity)
      ? { ...health, workedAt: last, trouble: null }
      : health;
  }
  if (report.stall !== undefined) return found('hang', own.at - report.stall.forMs);
  // Nothing shows for how long commits had hung before the image was given up.
  if (report.unattached) return found('storage', null);
  const before = health.own;
  const isAfterGap = before !== null && own.at - before.at > FRESH_MS;
  if (report.pid === null || report.cleanStop === false) {
    // Its agent may have stopped it long ago, when the lease ran out.
    if (before === null || isAfterGap || own.at < before.trustedFrom)
      return found(report.empty ? 'storage' : (trouble?.cause ?? 'unknown'), null);
    const since = workedAt !== null && own.at - workedAt <= GAP_MS ? own.at : workedAt;
    return found(report.empty ? 'storage' : (trouble?.cause ?? 'down'), since);
  }
  const trustedFrom = isAfterGap ? own.at + GAP_MS : (before?.trustedFrom ?? own.at);
  const heard = { at: own.at, trustedFrom };
  return report.ready
    ? { workedAt: own.at, own: heard, trouble: null }
    : { ...health, own: before && heard };
}

/** Why the promotion that has just begun replaces `from`, and since when writes have waited. */
export function troubleOf(health: Health, sight: Sight, from: string): Trouble {
  const { spec, record, seen, now, lostAt } = sight;
  if (health.trouble !== null) return health.trouble;
  const own = seen[from];
  if (own === undefined || now - own.at >= Math.min(FRESH_MS, leaseOverMs(spec, record))) {
    const lost = own === undefined ? lostAt(record.members[from]?.host ?? '') : null;
    const known = [health.workedAt, lost].filter((at) => at !== null);
    return { cause: 'silent', since: known.length === 0 ? null : Math.max(...known) };
  }
  if (record.promotion?.operation != null) return { cause: 'request', since: now };
  const { ready, disk, problems } = own.report;
  const isSound = ready && disk?.full !== true && writeObstacle(problems) === undefined;
  return { cause: isSound ? 'cut-off' : 'unknown', since: null };
}
