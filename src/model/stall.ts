/** A primary that runs, but makes no progress. */
import { UNANSWERED } from './compat.ts';
import type { MemberProblem } from './report.ts';
import { flag, number, object, oneOf, type TypeOf } from './schema.ts';
import type { GroupSpec } from './spec.ts';

export const STALL_TIMEOUT_MS = 15_000;

/** Why new clients can't connect, if a lock holds up only one database. */
export const POSTGRES_UNANSWERED =
  'logins to the database postgres get no answer, unlike those to template1';

export const stallTimeoutOf = (spec: Pick<GroupSpec, 'stallTimeoutMs'>): number =>
  spec.stallTimeoutMs ?? STALL_TIMEOUT_MS;

export const stall = object({
  /** `postmaster`: it accepts no connection. `disk`: a process waits for it, and WAL stands still. */
  cause: oneOf('postmaster', 'disk'),
  /** Present if the postmaster accepts no connection because it recovers from a crash. */
  recovering: flag,
  /** For how many milliseconds an agent has seen this, without the time in which it did not run. */
  forMs: number,
});
export type Stall = TypeOf<typeof stall>;

/** How often an agent logs in like a client. Each attempt starts a backend process. */
export const LOGIN_EVERY_MS = 10_000;

export type StallKind = Stall['cause'] | 'recovery';

/** A crash recovery is a flag in the report, because the list of causes there can't grow. */
export const stallKindOf = ({ cause, recovering }: Stall): StallKind =>
  recovering ? 'recovery' : cause;

export const STALL_PROBLEMS: Record<StallKind, Omit<MemberProblem, 'since'>> = {
  recovery: {
    code: 'clients-refused',
    level: 'warning',
    message: "new clients can't connect: the server recovers from a crash",
    hint: 'if no failover follows, wait for the recovery, or `pgorbit switchover`',
  },
  postmaster: {
    code: 'clients-refused',
    level: 'warning',
    message: `new clients can't connect: the postmaster hangs, and ${UNANSWERED}`,
    hint: 'if no failover follows, `pgorbit switchover`, or kill the postmaster',
    unanswered: true,
  },
  disk: {
    code: 'disk-stalled',
    level: 'warning',
    message: 'commits hang, because the disk does not write WAL',
    hint: 'look at the disk of its host; if no failover follows, `pgorbit switchover`, or turn the host off',
  },
};
