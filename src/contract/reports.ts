/** What an agent reports to the leading agent. */
import {
  archiveReport,
  checkClaims,
  leaseGrant,
  memberReport,
  monitorReport,
  namesReport,
  routerReport,
} from '../model/report.ts';
import { healthReason } from '../model/health.ts';
import { lockOut } from '../model/lock-out.ts';
import { boolean, integer, list, object, optional, text } from '../model/schema.ts';
import { eachIn, format, type Decoded } from './format.ts';
import { FIRST_RELEASE } from './release.ts';

export const REPORT = format({
  version: 1,
  schema: object({
    host: text,
    /** The agent's release. */
    release: text,
    pid: integer,
    /**
     * When the agent's process started, in clock ticks since the machine's start, and the sequence
     * number of the report. With both, the receiver recognizes a report that arrives after a newer
     * one.
     */
    started: integer,
    number: integer,
    reports: list(memberReport),
    /** The agent is getting its Raft state back. */
    recovering: optional(boolean),
    /** The agent is about to shut its host's servers down. */
    stopping: optional(boolean),
    archives: optional(list(archiveReport)),
    claims: optional(checkClaims),
    monitor: optional(monitorReport),
    names: optional(namesReport),
    /** What needs attention on the host itself. */
    notices: optional(list(healthReason)),
    /** For each certificate of the user's on the host, its root as PEM, or why it can't be verified. */
    certificates: optional(
      list(object({ group: text, file: text, root: optional(text), problem: optional(text) })),
    ),
    routers: optional(list(routerReport)),
    /** The host's clock, in milliseconds since 1970. */
    time: optional(integer),
    /** The lock-out that keeps the host's servers stopped. */
    lockOut: optional(lockOut),
  }),
  migrate: (raw) =>
    raw['release'] === undefined
      ? {
          ...raw,
          release: FIRST_RELEASE,
          reports: eachIn(raw['reports'], (one) => ({ release: null, problems: [], ...one })),
        }
      : raw,
});
export type ReportRequest = Decoded<typeof REPORT>;

/** The leases in the answer to a report. Agents before 0.3.0 send none. */
export const LEASES = format({
  version: 1,
  schema: list(leaseGrant),
});
