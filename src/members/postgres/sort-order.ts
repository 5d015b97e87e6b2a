/** Watches whether a member's server sorts text as its indexes were built. */
import { describeResorted } from '../../engine/builds/judge.ts';
import type { Sql } from '../../engine/sql.ts';
import type { MemberProblem } from '../../model/report.ts';
import type { Member } from './member.ts';

/** A server keeps its libraries until it ends, but a standby can replay the first index on a collation. */
const AGAIN_MS = 300_000;
/** How long it takes until a repair is noticed. */
const REPAIRED_MS = 5_000;
/** With many databases, a pause lasts this many times as long as the look. */
const PAUSE_FACTOR = 30;

export class SortOrder {
  /** They outlast a restart of the server, until the next look has ended. */
  problems: MemberProblem[] = [];
  /** Whether a look has ended without a finding. It outlasts a restart, too. */
  isAsRecorded = false;
  readonly #member: Member;
  #run: { pid: number; abort: AbortController } | null = null;

  constructor(member: Member) {
    this.#member = member;
  }

  /** Called in each round of the member's loop. */
  look(): void {
    const { observation, server } = this.#member;
    if (this.#run?.pid !== server.pid) this.stop();
    if (this.#run !== null || server.pid === null || observation === null) return;
    this.#run = { pid: server.pid, abort: new AbortController() };
    this.#watch(this.#run.abort.signal).catch(() => undefined); // It fails only when it is stopped.
  }

  stop(): void {
    this.#run?.abort.abort();
    this.#run = null;
  }

  async #watch(signal: AbortSignal): Promise<void> {
    const member = this.#member;
    let session: Sql | undefined;
    signal.addEventListener('abort', () => void session?.close());
    const open = (database: string): Sql => {
      signal.throwIfAborted();
      return (session = member.connections.toSelf(database, undefined, { settings: ['jit=off'] }));
    };
    for (let failures = 0; ;) {
      const began = member.now();
      const { found, isComplete } = await member.environment.machine.findResorted(open);
      signal.throwIfAborted();
      if (isComplete || found.length > 0)
        this.#note(found.length > 0 ? describeResorted(found) : null);
      failures = isComplete ? 0 : failures + 1;
      const isSettled = isComplete && found.length === 0;
      const pause = Math.min(isSettled ? Infinity : REPAIRED_MS * 2 ** failures, AGAIN_MS);
      const share = isComplete ? PAUSE_FACTOR * (member.now() - began) : 0;
      await member.sleep(Math.max(pause, share), signal);
    }
  }

  #note(text: { message: string; hint: string } | null): void {
    const [before] = this.problems;
    if (text === null ? this.isAsRecorded : before?.message === text.message) return;
    this.isAsRecorded = text === null;
    const since = before?.since ?? new Date().toISOString();
    this.problems =
      text === null ? [] : [{ ...text, code: 'sort-order-changed', level: 'warning', since }];
    if (text !== null && before === undefined)
      this.#member.tell({ level: 'warning', kind: 'sort-order-changed', message: text.message });
    this.#member.environment.progressed();
  }
}
