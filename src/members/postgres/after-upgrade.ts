/**
 * Brings statistics and extensions up to date after a major upgrade, in the background of a
 * primary's loop. Progress is kept in memory only: the next agent or primary begins again.
 */
import type { LeftUndone } from '../../engine/after-upgrade.ts';
import type { Sql } from '../../engine/sql.ts';
import type { FinishReport } from '../../model/upgrade.ts';
import { toReport } from '../../system/errors.ts';
import type { Member } from './member.ts';

const RETRY_MS = 2_000;
/** Each piece of news makes the agent send a report. */
const PROGRESS_MS = 500;
/** These limit what the group's record keeps about failed statements. */
const MOST_NAMED = 20;
const LONGEST_REASON = 300;

interface Run {
  report: FinishReport;
  aborter: AbortController;
}

export class Finisher {
  readonly #member: Member;
  #run: Run | null = null;

  constructor(member: Member) {
    this.#member = member;
  }

  get report(): FinishReport | undefined {
    return this.#run?.report;
  }

  /** Begins or ends the work as the orders require. Called in each round of the member's loop. */
  look(): void {
    const { orders, observation } = this.#member;
    const number = orders.goal.kind === 'primary' ? orders.unfinishedUpgrade : undefined;
    if (this.#run?.report.number !== number) this.stop();
    if (number === undefined || this.#run !== null || observation?.inRecovery !== false) return;
    // That replica would have to copy and replay the WAL of this work first.
    if (orders.awaitsReplica === true) return;
    this.#run = { report: { number, doing: 'begin' }, aborter: new AbortController() };
    this.#keepTrying(this.#run).catch(() => undefined); // It fails only when it is stopped.
  }

  stop(): void {
    this.#run?.aborter.abort();
    this.#run = null;
  }

  async #keepTrying(run: Run): Promise<void> {
    const member = this.#member;
    const { signal } = run.aborter;
    for (;;) {
      try {
        const left = describe(await this.#attempt(run));
        signal.throwIfAborted();
        for (const message of left)
          member.tell({ level: 'warning', kind: 'upgrade-left-undone', message });
        run.report = { ...run.report, doing: 'done', done: true, ...(left.length > 0 && { left }) };
        return member.environment.progressed();
      } catch (error) {
        signal.throwIfAborted();
        run.report = { ...run.report, doing: `try again: ${toReport(error).message}` };
        member.environment.progressed();
        await member.sleep(RETRY_MS, signal);
      }
    }
  }

  async #attempt(run: Run): Promise<LeftUndone[]> {
    const member = this.#member;
    const { signal } = run.aborter;
    const open = new Set<Sql>();
    const closeAll = (): void => open.forEach((sql) => void sql.close());
    signal.addEventListener('abort', closeAll);
    let toldAt = -Infinity;
    try {
      return await member.environment.machine.afterUpgrade({
        major: member.orders.engine.major,
        signal,
        connect: (database) => {
          signal.throwIfAborted();
          const sql = member.connections.toSelf(database);
          open.add(sql);
          return sql;
        },
        onProgress: (doing) => {
          run.report = { ...run.report, doing };
          if (member.now() - toldAt < PROGRESS_MS) return;
          toldAt = member.now();
          member.environment.progressed();
        },
      });
    } finally {
      signal.removeEventListener('abort', closeAll);
    }
  }
}

function describe(left: readonly LeftUndone[]): string[] {
  const named = left
    .slice(0, MOST_NAMED)
    .map(
      ({ database, sql, why, isUnsafe }) =>
        `run \`${sql}\` in database ${database}${isUnsafe ? ' if you trust its functions' : '; it has failed'}: ${why.slice(0, LONGEST_REASON)}`,
    );
  const more = left.length - named.length;
  return more === 0
    ? named
    : [
        ...named,
        `${more} more statements are left: see \`pgorbit logs\` and the view pg_available_extensions`,
      ];
}
