/** What the runner of a server does because of earlier releases. */
import type { Sql } from '../../engine/sql.ts';
import { describeStale, findStaleValues, STALE_VALUES } from '../../engine/upgrade/compat.ts';
import type { MemberProblem } from '../../model/report.ts';
import type { Member } from './member.ts';

/** How long it takes until a repair is noticed, or a failed look is repeated. */
const AGAIN_MS = 30_000;

/**
 * Needed after major upgrades by 0.2.0: looks for stale composite values in the
 * background, on the primary of a group that was upgraded.
 */
export class StaleValues {
  /** Only `info`, because a degraded group would keep `up` from upgrading its agents. */
  problems: MemberProblem[] = [];
  readonly #member: Member;
  #run: AbortController | null = null;

  constructor(member: Member) {
    this.#member = member;
  }

  /** Called in each round of the member's loop. */
  look(): void {
    const { orders, observation } = this.#member;
    if (orders.goal.kind !== 'primary' || orders.wasUpgraded !== true) return this.stop();
    if (this.#run !== null || observation?.inRecovery !== false) return;
    this.#run = new AbortController();
    this.#watch(this.#run.signal).catch(() => undefined); // It fails only when it is stopped.
  }

  stop(): void {
    this.#run?.abort();
    this.#run = null;
    this.problems = [];
  }

  async #watch(signal: AbortSignal): Promise<void> {
    const member = this.#member;
    let session: Sql | undefined;
    signal.addEventListener('abort', () => void session?.close());
    const open = (database: string): Sql => {
      signal.throwIfAborted();
      return (session = member.connections.toSelf(database));
    };
    for (; ; await member.sleep(AGAIN_MS, signal)) {
      const found = await findStaleValues(open).catch(() => null);
      signal.throwIfAborted();
      if (found === null) continue;
      const [before] = this.problems;
      const since = before?.since ?? new Date().toISOString();
      this.problems = (found.length === 0 ? [] : [describeStale(found)]).map((text) => ({
        ...text,
        code: STALE_VALUES,
        level: 'info',
        since,
      }));
      const [now] = this.problems;
      if (before?.message !== now?.message) member.environment.progressed();
      if (now === undefined) return;
      if (before === undefined)
        member.tell({ level: 'warning', kind: STALE_VALUES, message: now.message });
    }
  }
}
