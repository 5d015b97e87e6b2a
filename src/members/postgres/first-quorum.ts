/**
 * When synchronous_standby_names stops being empty, sessions show the new value at once, but their
 * commits wait only after the checkpointer has loaded it (SyncRepUpdateSyncStandbysDefined() in
 * syncrep.c). That process may be busy, and no view shows its state. A checkpoint is the proof.
 */
import { parseLsn } from '../../system/lsn.ts';
import type { Goal } from '../../model/record.ts';
import type { Member } from './member.ts';

const RETRY_MS = 1_000;

export class FirstQuorum {
  readonly #member: Member;
  /** The change of the voters that is in force, and a position after which every commit waits. */
  #proof: { change: number; lsn: string } | null = null;
  #notBefore = -Infinity;

  constructor(member: Member) {
    this.#member = member;
  }

  /** Whether commits after the observed position may still be acknowledged without a follower. */
  isPending(goal: Goal): boolean {
    if (goal.kind !== 'primary' || goal.firstQuorum !== true) return false;
    const lsn = this.#member.observation?.lsn ?? '0/0';
    return this.#proof?.change !== goal.change || parseLsn(lsn) < parseLsn(this.#proof.lsn);
  }

  look(): void {
    const { orders, observation } = this.#member;
    const { goal } = orders;
    if (
      goal.kind === 'primary' &&
      goal.firstQuorum === true &&
      this.#proof?.change !== goal.change &&
      observation?.synchronousNames === goal.synchronousNames &&
      this.#member.now() >= this.#notBefore
    )
      void this.#prove(goal.change);
  }

  async #prove(change: number): Promise<void> {
    const { connections, environment } = this.#member;
    const session = connections.toSelf();
    this.#notBefore = Infinity;
    try {
      // The first checkpoint may begin just before the checkpointer notices the reload.
      await session.checkpoint();
      await session.checkpoint();
      const { lsn } = await session.observe();
      if (lsn !== null) this.#proof = { change, lsn };
      environment.wake();
    } catch (error) {
      environment.log.warn({ err: error }, 'the checkpoint for the second voter failed');
    } finally {
      this.#notBefore = this.#member.now() + RETRY_MS;
      void session.close();
    }
  }
}
