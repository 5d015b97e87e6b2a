/**
 * Handles requests of other agents to the leader. A request that can't be completed now is answered
 * with `again`, and the sender decides how long to retry.
 */
import type { Driver, Outcome } from './driver.ts';
import type { ConfChange } from './core/types.ts';
import type { LeaderReply, LeaderRequest } from './wire.ts';

/**
 * A learner becomes a voter only if it lacks no more than this many entries. Otherwise the group
 * might have to wait for it before it can commit.
 */
const CAUGHT_UP = 32;

const again = (why: string): LeaderReply => ({ kind: 'again', why });

export class LeaderRequests {
  readonly #self: string;
  readonly #driver: Driver;

  constructor(self: string, driver: Driver) {
    this.#self = self;
    this.#driver = driver;
  }

  async serve(ask: LeaderRequest): Promise<LeaderReply> {
    if (this.#driver.status().role !== 'leader') return again('not the leader');
    switch (ask.op) {
      case 'propose':
        return fromOutcome(await this.#driver.propose(ask.data));
      case 'member':
        return this.#changeMember(ask.change);
    }
  }

  async #changeMember(change: ConfChange): Promise<LeaderReply> {
    const { conf, progress, lastIndex } = this.#driver.status();
    const voter = conf.voters.includes(change.id);
    const learner = conf.learners.includes(change.id);
    switch (change.op) {
      case 'add-learner':
        if (voter || learner) return { kind: 'done' };
        break;
      case 'promote': {
        if (voter) return { kind: 'done' };
        if (!learner)
          return {
            kind: 'refused',
            why: `${change.id} is not a learner of this group; it must be added first`,
          };
        const match = progress.find(({ id }) => id === change.id)?.match ?? 0;
        if (lastIndex - match > CAUGHT_UP)
          return again(`${change.id} has ${match} of ${lastIndex} entries`);
        break;
      }
      case 'remove':
        if (!voter && !learner) return { kind: 'done' };
        if (voter && conf.voters.length === 1)
          return { kind: 'refused', why: `${change.id} is the last voter of this group` };
        if (change.id === this.#self) return this.#handOver();
    }
    return fromOutcome(await this.#driver.proposeConf(change));
  }

  /**
   * Transfers leadership to the most up-to-date voter before the leader is removed. The new leader
   * then handles the removal.
   */
  async #handOver(): Promise<LeaderReply> {
    const { conf, progress } = this.#driver.status();
    const [best] = progress
      .filter(({ id }) => id !== this.#self && conf.voters.includes(id))
      .sort((a, b) => b.match - a.match);
    if (best !== undefined) await this.#driver.transfer(best.id);
    return again('the leader is transferring its leadership first');
  }
}

function fromOutcome(outcome: Outcome): LeaderReply {
  if (outcome.kind === 'again') return again(outcome.why);
  return outcome.result === null ? { kind: 'done' } : { kind: 'cas', result: outcome.result };
}
