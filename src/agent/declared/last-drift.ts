/**
 * What the leading agent has last found of each group's drift, and when it should look again.
 * `pgorbit status` shows this, and so costs the same with any number of roles and databases.
 */
import type { StateStore } from '../../consensus/store.ts';
import {
  declaredIn,
  type DeclaredReport,
  nodesOf,
  notChecked,
  withUnapplied,
} from '../../model/declared.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { CLOCK } from '../../system/clock.ts';
import { toReport } from '../../system/errors.ts';

/** With these pauses, comparing takes about a hundredth of a processor. */
const LEAST_PAUSE_MS = 30_000;
const MS_PER_DATABASE = 3_000;
const MS_PER_ROLE = 200;
/** A comparison that has failed is repeated after so many times its duration. */
const RETRY_FACTOR = 10;

function pauseOf(group: GroupSpec): number {
  const { roles, databases } = declaredIn(group);
  const sessions = databases.length * nodesOf(group).length;
  return Math.max(LEAST_PAUSE_MS, sessions * MS_PER_DATABASE + roles.length * MS_PER_ROLE);
}

interface Entry {
  report: DeclaredReport;
  /** Of Raft. In another term, another agent may have repaired the drift. */
  term: number;
  began: number;
  ended: number;
  hasFailed: boolean;
}

export class LastDrift {
  readonly #now: () => number;
  readonly #term: () => number;
  readonly #entries = new Map<string, Entry>();
  readonly #running = new Map<string, { abort: AbortController; done: Promise<void> }>();
  /** The groups whose servers are being changed. */
  readonly #changing = new Set<string>();
  /** Counts the changes, which outdate a comparison that has begun before. */
  #changes = 0;

  constructor(now: () => number, term: () => number) {
    this.#now = now;
    this.#term = term;
  }

  /** Null if nothing is known. The report has no statements. */
  of(group: string): { report: DeclaredReport; ageMs: number; hasFailed: boolean } | null {
    const entry = this.#entryOf(group);
    if (entry === null) return null;
    const { report, began, hasFailed } = entry;
    return { report, ageMs: Math.round(this.#now() - began), hasFailed };
  }

  /** Compares the group if that is due. Resolves when no such comparison is under way. */
  refresh(
    group: GroupSpec,
    compare: (signal: AbortSignal) => Promise<DeclaredReport>,
  ): Promise<void> {
    const { name } = group;
    if (!this.#running.has(name) && this.#isDue(group)) {
      const abort = new AbortController();
      const done = this.note(name, () => compare(abort.signal)).then(() => {
        if (!abort.signal.aborted) this.#running.delete(name);
      });
      this.#running.set(name, { abort, done });
    }
    return this.#running.get(name)?.done ?? Promise.resolve();
  }

  /** Runs a comparison with the declarations in force, and keeps its result. It never throws. */
  async note(group: string, compare: () => Promise<DeclaredReport>): Promise<DeclaredReport> {
    const [began, term, changes] = [this.#now(), this.#term(), this.#changes];
    let hasFailed = false;
    const report = await compare().catch((error: unknown) => {
      hasFailed = true;
      return notChecked(group, toReport(error).message);
    });
    const isNewest = began >= (this.#entryOf(group)?.began ?? -Infinity);
    if (isNewest && changes === this.#changes && !this.#changing.has(group))
      this.#keep(group, { report, term, began, hasFailed });
    return report;
  }

  /**
   * Runs `work`, which changes the group's servers, and no comparison beside it.
   * Whatever the last comparison has found may be repaired afterwards, and is forgotten.
   * @param isWhole whether `work` covers all declarations, so that its `report` is the new result
   */
  async during<T extends { report: DeclaredReport | null }>(
    group: string,
    isWhole: boolean,
    work: () => Promise<T>,
  ): Promise<T> {
    const [began, term] = [this.#now(), this.#term()];
    this.#changing.add(group);
    this.stop();
    let report: DeclaredReport | null = null;
    try {
      const outcome = await work();
      ({ report } = outcome);
      return outcome;
    } finally {
      this.#changing.delete(group);
      this.stop();
      const { drift = [], warnings = [] } = this.#entryOf(group)?.report ?? {};
      if (isWhole || drift.length + warnings.length > 0) this.#entries.delete(group);
      if (isWhole && report !== null) this.#keep(group, { report, term, began, hasFailed: false });
    }
  }

  /** Ends the comparisons that refresh() has begun, and discards the results of all that run. */
  stop(): void {
    this.#changes += 1;
    for (const { abort } of this.#running.values()) abort.abort();
    this.#running.clear();
  }

  #keep(group: string, entry: Omit<Entry, 'ended'>): void {
    const report = { ...withUnapplied(entry.report), statements: [] };
    this.#entries.set(group, { ...entry, report, ended: this.#now() });
  }

  #entryOf(group: string): Entry | null {
    const entry = this.#entries.get(group);
    return entry?.term === this.#term() ? entry : null;
  }

  #isDue(group: GroupSpec): boolean {
    if (this.#changing.has(group.name)) return false;
    const entry = this.#entryOf(group.name);
    if (entry === null) return true;
    const { began, ended, hasFailed } = entry;
    const retryMs = hasFailed ? RETRY_FACTOR * (ended - began) : Infinity;
    return this.#now() - ended >= Math.min(pauseOf(group), retryMs);
  }
}

const byStore = new WeakMap<object, LastDrift>();

/** Each agent has one. */
export function lastDriftOf({ store }: { store: Pick<StateStore, 'leadership'> }): LastDrift {
  if (!byStore.has(store))
    byStore.set(store, new LastDrift(CLOCK.now, () => store.leadership().term));
  return byStore.get(store)!;
}
