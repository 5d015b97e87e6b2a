/** Tells that this agent recovers its Raft state (consensus/core/recovery.ts). */
import type { RecoveryStatus } from '../../consensus/core/raft.ts';
import type { EventDraft } from '../../system/event.ts';

/** Every agent that starts asks the others. That is worth a word only if it takes this long. */
const QUIET_MS = 3_000;

export class RecoveryNews {
  readonly #host: string;
  /** Whether the agent has never had any state, which it therefore can't have lost. */
  readonly #isNew: boolean;
  #since: number | null = null;
  #told: 'nothing' | 'waiting' | 'lost' = 'nothing';

  constructor(host: string, isNew: boolean) {
    this.#host = host;
    this.#isNew = isNew;
  }

  get recovering(): boolean {
    return this.#told !== 'nothing';
  }

  /** The event that is due at the monotonic time `now`, if any. */
  next(recovery: RecoveryStatus | null, now: number): EventDraft | null {
    const agent = `the agent of ${this.#host}`;
    const told = this.#told;
    if (recovery === null) {
      this.#since = null;
      this.#told = 'nothing';
      if (told === 'nothing') return null;
      return { level: 'info', kind: 'agent-recovered', message: `${agent} has recovered` };
    }
    this.#since ??= now;
    const event = { level: 'warning', kind: 'agent-recovering' } as const;
    if (recovery.lost && !this.#isNew && told !== 'lost') {
      this.#told = 'lost';
      const message = `the state of ${agent} is lost or old: it gets the state from the other agents, and does not vote on its own until then`;
      return { ...event, message };
    }
    if (told !== 'nothing' || now - this.#since < QUIET_MS) return null;
    this.#told = 'waiting';
    const awaited = recovery.awaited.join(', ') || 'a leading agent';
    const message = `${agent} waits for ${awaited} before it votes, because its disk may have gone back in time`;
    return { ...event, message };
  }
}
