/**
 * Finds out from a standby's log why it does not get its next WAL. PostgreSQL only asks again and
 * again, and a standby that is not consistent yet can't even be queried. Whether the histories have
 * diverged is taken from the log only if the servers can't be compared (divergence.ts).
 */
import { tersely } from '../../engine/explain.ts';
import { inSession, type Sql } from '../../engine/sql.ts';
import { BAD_DATA, blamesData } from '../../model/repair.ts';
import { PgorbitError, type ErrorReport } from '../../system/errors.ts';
import { walGone } from '../../wal/receive.ts';
import type { Machine } from '../machine.ts';
import type { Comparison } from './divergence.ts';

/** A finding holds this long. PostgreSQL's default for wal_retrieve_retry_interval is 5 s. */
const HOLDS_MS = 6_000;
const ASK_MS = 1_000;

/** The server also logs the error without this beginning, when a follower of its own asks. */
const REMOVED =
  /could not receive data from WAL stream: ERROR:\s+requested WAL segment (\w+) has already been removed/g;
/** In any language: an error that quotes an error of the upstream, which names a segment. */
const ABOUT_SEGMENT = /^.*?: {2}.*?: {2}.*?(?<![0-9A-F])([0-9A-F]{24})(?![0-9A-F])/gm;
/** The standby's history is not the upstream's. */
const DIVERGED =
  /(?:LOG|FATAL): {2}(?:could not start WAL streaming: ERROR: {2})?(new timeline \d+ (?:forked off|is not a child of) .*|requested starting point \S+ on timeline \d+ is not in this server's history|database system identifier differs .*)/g;
/** The WAL that arrives does not continue the standby's, so that replay ends the receiver. */
const UNREADABLE =
  /LOG: {2}((?:record with incorrect prev-link|incorrect resource manager data checksum|invalid (?:record length|resource manager|contrecord length)|contrecord is requested|there is no contrecord).*)\n.*FATAL: {2}terminating walreceiver process/g;
/** Any other reason for which the receiver ends. */
const REFUSED =
  /FATAL: {2}((?:streaming replication receiver "[^"]*" )?could not (?:connect to the primary server|start WAL streaming|receive data from WAL stream): .*|highest timeline \d+ of the primary is behind .*)/g;

const LACKS_SEGMENT = `select from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$'
  having min(substr(name, 9) collate "C") > substr($1, 9)`;

interface Upstream {
  name: string;
  connect: () => Sql;
  /** Null if it has not answered lately. */
  comparison: Comparison | null;
}

export const divergedFrom = (upstream: string, why: string): PgorbitError =>
  new PgorbitError(
    'postgres-failed',
    `the WAL of ${upstream} does not continue its own: ${why}`,
    BAD_DATA,
  );

async function findingIn(
  log: string,
  { name, connect, comparison }: Upstream,
): Promise<ErrorReport | null> {
  const last = (pattern: RegExp): string | undefined => [...log.matchAll(pattern)].at(-1)?.[1];
  const gone = (segment: string): ErrorReport =>
    walGone(name, `the WAL segment ${segment}`).toReport();
  const removed = last(REMOVED);
  if (removed !== undefined) return gone(removed);
  const diverged =
    (comparison?.isComplete === true ? undefined : last(DIVERGED)) ?? last(UNREADABLE);
  if (diverged !== undefined) return divergedFrom(name, diverged).toReport();
  const refused = last(REFUSED);
  if (refused !== undefined)
    return {
      code: 'host-unreachable',
      message: `it gets no WAL from ${name}: ${refused}`,
      hint: 'its data are kept as they are',
    };
  // `lc_messages` may not be English, so the upstream has to say what is wrong with the segment.
  const segment = last(ABOUT_SEGMENT);
  if (segment === undefined) return null;
  const rows = await inSession(connect(), (sql) =>
    sql.query(LACKS_SEGMENT, [segment], { timeoutMs: ASK_MS }),
  ).catch(() => []);
  return rows.length > 0 ? gone(segment) : null;
}

export class ReceiverLog {
  readonly #machine: Pick<Machine, 'logSize' | 'readTail'>;
  readonly #file: string;
  #seen: { progress: string; size: number } | null = null;
  /** From the last comparison. Unlike a finding in the log, it ends with the next one. */
  #divergence: ErrorReport | null = null;
  #found: { error: ErrorReport; at: number } | null = null;

  constructor(machine: Pick<Machine, 'logSize' | 'readTail'>, file: string) {
    this.#machine = machine;
    this.#file = file;
  }

  /** Whether the last finding says that the standby can never continue with its data. */
  get hasEvidence(): boolean {
    return this.#divergence !== null || (this.#found !== null && blamesData(this.#found.error));
  }

  /**
   * Reads what was logged since the last call.
   * @param progress changes with the server process, its upstream and its replay position
   */
  async look(upstream: Upstream, progress: string, now: number): Promise<ErrorReport | null> {
    const seen = this.#seen;
    const size = await this.#machine.logSize(this.#file);
    this.#seen = { progress, size };
    const divergence = upstream.comparison?.divergence ?? null;
    this.#divergence =
      divergence === null ? null : divergedFrom(upstream.name, divergence).toReport();
    if (seen?.progress !== progress) this.#found = null;
    else if (size > seen.size) {
      const log = tersely(await this.#machine.readTail(this.#file, seen.size));
      const error = await findingIn(log, upstream);
      if (error !== null && (blamesData(error) || !this.hasEvidence))
        this.#found = { error, at: now };
    }
    if (this.#found !== null && now - this.#found.at > HOLDS_MS) this.#found = null;
    return this.#divergence ?? this.#found?.error ?? null;
  }

  forget(): void {
    this.#seen = null;
    this.#divergence = null;
    this.#found = null;
  }
}
