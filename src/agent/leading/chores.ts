/** The periodic tasks that run only while this agent is the leading agent. */
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';
import { noteAuthorities } from '../access/roots.ts';
import { AccessTightener, LOOK_EVERY_MS, type TightenNeeds } from '../access/tighten.ts';
import { noteCommit } from '../change/commit.ts';
import { noteEngine } from '../change/engine.ts';
import { type DriftNeeds, watchDrift } from '../declared/drift.ts';
import { lastDriftOf } from '../declared/last-drift.ts';
import { lookAfterVolumes, type UpkeepNeeds } from '../host/volume-upkeep.ts';
import { settleVoters } from '../membership/voters.ts';
import { recordReleases } from './releases.ts';
import type { Needs } from '../needs.ts';
import type { ChangeRunner } from '../change/runner.ts';
import type { History } from '../history/history.ts';
import type { Primaries } from '../live/primaries.ts';

type ChoreNeeds = UpkeepNeeds &
  DriftNeeds &
  TightenNeeds &
  Needs<'store' | 'enrolment' | 'transport' | 'isDecider' | 'credentials' | 'tell'> & {
    changes: ChangeRunner;
    primaries: Primaries;
    history: History;
  };

const VOTERS_EVERY_MS = 1_000;
const DRIFT_EVERY_MS = 5_000;

export class Chores {
  readonly #agent: ChoreNeeds;
  readonly #life: Lifecycle;
  /** One bell for each task. */
  readonly #bells: Bell[] = [];

  constructor(agent: ChoreNeeds, life: Lifecycle) {
    this.#agent = agent;
    this.#life = life;
  }

  start(): void {
    const { store, view, enrolment, decider, transport } = this.#agent;
    lookAfterVolumes(this.#agent, this.#life, (...task) => this.every(...task));
    this.every(VOTERS_EVERY_MS, "sharing the authority's key", () => enrolment.shareAuthority());
    this.every(VOTERS_EVERY_MS, "looking at the authority's certificate", () =>
      enrolment.adoptAuthority(this.#agent.credentials.identity),
    );
    this.every(VOTERS_EVERY_MS, 'recording the releases', async () => {
      await recordReleases(store, view.agents, decider.agents);
      await noteEngine(this.#agent);
      await noteCommit(this.#agent);
    });
    const tightener = new AccessTightener(this.#agent);
    this.every(LOOK_EVERY_MS, 'tightening the access rules', () => tightener.look());
    this.every(LOOK_EVERY_MS, 'recording the roots of certificates', () =>
      noteAuthorities(this.#agent),
    );
    const { primaries } = this.#agent;
    this.every(Infinity, 'storing the changes of primary', () => primaries.store(), primaries.due);
    this.every(1_000, 'measuring', async () => this.#agent.history.measure());
    this.every(DRIFT_EVERY_MS, 'looking for drift', () =>
      watchDrift(this.#agent, this.#life.signal),
    );
    this.#life.signal.addEventListener('abort', () => lastDriftOf(this.#agent).stop());
    const showsControl = (host: string): boolean => transport.showsControl(host);
    this.every(VOTERS_EVERY_MS, 'settling the voters', () =>
      settleVoters({ store, view, enrolment, decider, showsControl }),
    );
  }

  /** Called when the leadership has changed. */
  wake(): void {
    for (const bell of this.#bells) bell.ring();
  }

  /** Repeats `work` while this agent is the leading agent. */
  every(ms: number, what: string, work: () => Promise<void>, bell = new Bell()): void {
    const agent = this.#agent;
    this.#bells.push(bell);
    this.#life.every(
      ms,
      what,
      async () => {
        if (!agent.isDecider) return false;
        if (agent.view.obstacle() !== null) return true;
        try {
          await work();
        } catch (error) {
          // If this agent has lost its leadership meanwhile, its successor does the work.
          if (agent.isDecider) throw error;
        }
        return true;
      },
      bell,
    );
  }
}
