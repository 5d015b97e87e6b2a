/** Keeps the problems of a running member, with the time at which each was first found. */
import type { RefusedSettings } from '../../contract/member-files.ts';
import { settingsIn } from '../../engine/config.ts';
import type { MemberProblem } from '../../model/report.ts';
import type { Clock } from '../../system/clock.ts';
import { NewClients, type Connect } from './new-clients.ts';
import type { Observation } from './observe.ts';
import { ProblemEvents } from './problem-events.ts';
import {
  compareProblems,
  findProblems,
  formerValues,
  refusedClients,
  type Finding,
  type Looked,
} from './problems.ts';
import { slotProblems } from './user-slots.ts';
import { wraparoundProblems } from './wraparound.ts';

type Events = ReturnType<typeof compareProblems>['events'];

const NO_SETTINGS: ReadonlyMap<string, string> = new Map();

export class ProblemList {
  readonly #newClients: NewClients;
  readonly #clock: Clock;
  #events = new ProblemEvents();
  #present: MemberProblem[] = [];
  #wasInRecovery = false;
  /** What the start of the server has shown. It is reported until the first look(). */
  #initial: MemberProblem[] | null = null;

  /** @param changed is called when the server begins or ceases to refuse new clients */
  constructor(connect: Connect, clock: Clock, changed: () => void) {
    this.#newClients = new NewClients(connect, clock, changed);
    this.#clock = clock;
  }

  get present(): MemberProblem[] {
    return this.#initial ?? this.#present;
  }

  /** Whether it is still unknown if new clients can log in. */
  get isUnchecked(): boolean {
    return this.#newClients.isUnchecked;
  }

  /** Called when a new server process has been started or adopted. */
  started(): void {
    this.#newClients.started();
  }

  /**
   * A report can call the server ready before the first look(), and a restart counts as successful
   * if that report lacks this problem.
   */
  startedWithFormerSettings(member: string, refused: RefusedSettings): void {
    this.#initial = [{ ...formerValues(member, refused), since: new Date().toISOString() }];
  }

  /** Clears the list. Called when no server is running. */
  forget(): void {
    this.#initial = null;
    this.#present = [];
    this.#events = new ProblemEvents();
  }

  /**
   * @param written the text of pgorbit.conf
   * @returns an event for each problem that has begun or ended
   */
  look(
    looked: Omit<Looked, 'refusal' | 'wanted'> & { observation: Observation },
    written: string | null,
    others: readonly Finding[] = [],
  ): Events {
    this.#initial = null;
    const { member, quorum, observation, inForce, refused, limits } = looked;
    if (this.#wasInRecovery && !observation.inRecovery) this.#newClients.promoted();
    this.#wasInRecovery = observation.inRecovery;
    const found = findProblems({
      member,
      quorum,
      observation,
      inForce,
      refused,
      limits,
      refusal: this.#newClients.look(observation.crowded),
      // Parsing pgorbit.conf is slow, and needed only if settings come from other files.
      wanted: inForce.foreign.length > 0 ? settingsIn(written ?? '') : NO_SETTINGS,
    });
    found.push(...slotProblems(observation, this.#present), ...others);
    const { ages = null, counters } = observation;
    return this.#take([...found, ...wraparoundProblems(ages, counters?.oldestXmin ?? null)]);
  }

  /** Like look(), for a server that answers the agent only with errors. Other problems stay. */
  lookAtLogins(): Events {
    const refusal = this.#newClients.look(false);
    const others = this.#present.filter(({ code }) => code !== 'clients-refused');
    return this.#take(refusal === null ? others : [refusedClients(refusal), ...others]);
  }

  #take(found: Finding[]): Events {
    if (found.length === 0 && this.#present.length === 0) return [];
    this.#present = compareProblems(this.#present, found, new Date().toISOString()).problems;
    return this.#events.next(found, this.#clock.now());
  }
}
