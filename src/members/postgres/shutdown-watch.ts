/**
 * Judges a fast shutdown that takes long, during which clients can't write. A checkpoint is waited
 * for as long as it makes progress, and nothing else for longer than a failover would take. Pure.
 */
import type { ServerChild } from '../../engine/children.ts';

/** How long a process gets to exit. This is longer than a silence that must end nothing. */
export const STUCK_MS = 4_000;
/** How long the followers that nobody waits for get, once the checkpoint is written. */
const FOLLOWERS_MS = 1_000;
/** A checkpointer that somebody has suspended does not wait for the disk. */
const SUSPENDED_MS = 10_000;
/** One call of fsync() can take this long on a working disk. */
export const STANDSTILL_MS = 60_000;
/** The postmaster starts a process for each connection that it refuses, which ends within this time. */
const REFUSAL_MS = 1_000;
/** More time between two looks means that the agent was paused, and perhaps the server too. */
const LOOK_AT_MOST_MS = 1_000;

export interface Look {
  now: number;
  children: readonly ServerChild[];
  isPostmasterSuspended: boolean;
  /** The state in the control file; null while it is not known. */
  control: string | null;
  /** Whether the follower of this WAL sender needs all WAL before the server exits. */
  isAwaited: (sender: number) => boolean;
}

export type Verdict =
  | { do: 'wait' }
  /**
   * Sends SIGTERM, which leaves the shutdown clean. It is repeated, because after the first one a
   * process may wait to tell a client that does not read.
   */
  | { do: 'terminate'; pids: number[] }
  /** These processes do not exit when they are told to. */
  | { do: 'end'; stuck: ServerChild[] }
  | { do: 'give-up'; why: string };

const WAIT: Verdict = { do: 'wait' };

const terminate = (children: readonly ServerChild[]): Verdict => ({
  do: 'terminate',
  pids: children.map(({ pid }) => pid),
});

export const isSuspended = ({ state }: ServerChild): boolean => state === 'stopped';

export class ShutdownWatch {
  #lookedAt: number | null = null;
  /** The time for which the server has been watched. The other times count from the same start. */
  #time = 0;
  #progressAt = 0;
  #seen = new Map<number, { runs: number; ranAt: number; since: number }>();
  /** The file that the archiver has named last. It stays the same while archive_command fails. */
  #archiving: string | undefined;
  readonly #terminatedAt = new Map<number, number>();

  /** Gives the server its time again, after something was done about it. */
  restart(): void {
    this.#progressAt = this.#time;
  }

  judge(look: Look): Verdict {
    const { control } = look;
    const { children, hasRun } = this.#note(look);
    const of = (kind: ServerChild['kind']) => children.filter((child) => child.kind === kind);
    const [backends, writers] = [of('backend'), of('writer')];
    const isDiskSlow = writers.some(({ state }) => state === 'blocked');
    // Until all WAL senders have stopped, the checkpointer wakes up often and goes back to sleep.
    const senders = of('sender');
    const polls = ({ state }: ServerChild): boolean =>
      control !== 'shutting down' &&
      (state === 'sleeping' ||
        (state === 'running' && control === 'in production' && senders.some(isSuspended)));
    const writes = (one: ServerChild): boolean => hasRun(one) && !polls(one);
    const usesDisk = (one: ServerChild): boolean =>
      one.state === 'blocked' && (hasRun(one) || isDiskSlow) && this.#time < STANDSTILL_MS;
    if (backends.length > 0 ? backends.some(usesDisk) : writers.some(writes)) this.restart();
    if (this.#archivesNext(of('archiver'), control)) this.restart();
    const quiet = this.#time - this.#progressAt;

    if (look.isPostmasterSuspended && quiet >= STUCK_MS && !isDiskSlow)
      return { do: 'give-up', why: 'its postmaster is suspended' };
    if (backends.length > 0) {
      if (quiet >= STUCK_MS) return { do: 'end', stuck: backends };
      return quiet >= STUCK_MS / 2 ? terminate(backends) : WAIT;
    }
    if (quiet >= STANDSTILL_MS)
      return { do: 'give-up', why: `it has made no progress for ${STANDSTILL_MS / 1000} s` };
    if (quiet >= SUSPENDED_MS && writers.some(isSuspended))
      return { do: 'give-up', why: 'its checkpointer is suspended' };
    const isWriting = writers.some(({ state }) => state !== 'sleeping');
    if (isWriting || control === null || control === 'shutting down') return WAIT;
    const isWritten = control.startsWith('shut down');
    if (quiet < (isWritten ? FOLLOWERS_MS : STUCK_MS)) return WAIT;
    if (senders.length > 0) return this.#judgeSenders(senders, look);
    if (!isWritten || quiet < STUCK_MS) return WAIT;
    return of('archiver').length > 0
      ? { do: 'give-up', why: 'its archive_command has not finished, so some WAL is not archived' }
      : { do: 'give-up', why: 'it does not exit although its checkpoint is written' };
  }

  /** An archive with a gap is worse than a longer shutdown, so a backlog is waited for. */
  #archivesNext(archivers: readonly ServerChild[], control: string | null): boolean {
    const before = this.#archiving;
    this.#archiving = archivers[0]?.title.match(/\b[\dA-F]{8}\S*$/)?.[0] ?? before;
    return control === 'shut down' && this.#archiving !== before && this.#time < STANDSTILL_MS;
  }

  #judgeSenders(senders: readonly ServerChild[], { isAwaited }: Look): Verdict {
    const isOld = (since = this.#time): boolean => this.#time - since >= STUCK_MS;
    const isSilent = ({ pid }: ServerChild): boolean => isOld(this.#seen.get(pid)?.ranAt);
    const isStuck = (one: ServerChild): boolean =>
      (isSuspended(one) && isSilent(one)) || isOld(this.#terminatedAt.get(one.pid));
    const stuck = senders.filter(isStuck);
    if (stuck.length > 0) return { do: 'end', stuck };
    const idle = senders.filter(
      (one) => this.#terminatedAt.has(one.pid) || !isAwaited(one.pid) || isSilent(one),
    );
    for (const { pid } of idle)
      if (!this.#terminatedAt.has(pid)) this.#terminatedAt.set(pid, this.#time);
    return idle.length > 0 ? terminate(idle) : WAIT;
  }

  /** @returns the children that count, and whether one has run since the previous look */
  #note({ now, children }: Look): {
    children: ServerChild[];
    hasRun: (child: ServerChild) => boolean;
  } {
    this.#time += Math.min(LOOK_AT_MOST_MS, now - (this.#lookedAt ?? now));
    this.#lookedAt = now;
    const before = this.#seen;
    const hasRun = ({ pid, runs, state }: ServerChild): boolean =>
      state === 'running' || before.get(pid)?.runs !== runs;
    const seen = new Map(
      children.map((one) => {
        const { ranAt = this.#time, since = this.#time } = before.get(one.pid) ?? {};
        return [one.pid, { runs: one.runs, ranAt: hasRun(one) ? this.#time : ranAt, since }];
      }),
    );
    this.#seen = seen;
    // Thousands of backends take a while to exit.
    if ([...before].some(([pid, { since }]) => since === 0 && !seen.has(pid))) this.restart();
    const counts = ({ pid }: ServerChild): boolean => {
      const { since } = seen.get(pid)!;
      return since === 0 || this.#time - since >= REFUSAL_MS;
    };
    return { children: children.filter(counts), hasRun };
  }
}
