/**
 * What the leading agent has last found of each group's drift, and when it should look again.
 * `pgorbit status` shows this, and so costs the same with any number of roles and databases.
 */
import type { StateStore } from '../../consensus/store.ts';
import {
  type Declared,
  declaredIn,
  type DeclaredReport,
  nodesOf,
  notChecked,
  withUnapplied,
} from '../../model/declared.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { CLOCK } from '../../system/clock.ts';
import { toReport } from '../../system/errors.ts';
import { same } from '../../system/same.ts';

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

/** What a comparison covers, without the roles and databases of `part`. */
function subjectOf(group: GroupSpec, part: Declared = { roles: [], databases: [] }): unknown {
  const without = (all: { name: string }[], some: { name: string }[]): unknown => {
    const names = new Set(some.map(({ name }) => name));
    return all.filter(({ name }) => !names.has(name));
  };
  const { roles, databases } = declaredIn(group);
  return [without(roles, part.roles), without(databases, part.databases), nodesOf(group)];
}

export const declaresSame = (a: GroupSpec, b: GroupSpec): boolean =>
  a === b || same(subjectOf(a), subjectOf(b));

interface Entry {
  /** The declarations that were compared. The result says nothing about others. */
  group: GroupSpec;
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
  of(group: GroupSpec): { report: DeclaredReport; ageMs: number; hasFailed: boolean } | null {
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
      const done = this.note(group, () => compare(abort.signal)).then(() => {
        if (!abort.signal.aborted) this.#running.delete(name);
      });
      this.#running.set(name, { abort, done });
    }
    return this.#running.get(name)?.done ?? Promise.resolve();
  }

  /** Runs a comparison with the declarations in force, and keeps its result. It never throws. */
  async note(group: GroupSpec, compare: () => Promise<DeclaredReport>): Promise<DeclaredReport> {
    const [began, term, changes] = [this.#now(), this.#term(), this.#changes];
    let hasFailed = false;
    const report = await compare().catch((error: unknown) => {
      hasFailed = true;
      return notChecked(group.name, toReport(error).message);
    });
    const isNewest = began >= (this.#entryOf(group)?.began ?? -Infinity);
    if (isNewest && changes === this.#changes && !this.#changing.has(group.name))
      this.#keep({ group, report, term, began, hasFailed });
    return report;
  }

  /**
   * Runs `work`, which changes the group's servers, and no comparison beside it.
   * Whatever the last comparison has found may be repaired afterwards, and is forgotten.
   * @param part what `work` applies. With `all`, its `report` is the new result.
   */
  async during<T extends { report: DeclaredReport | null; waiting?: string[] }>(
    group: GroupSpec,
    part: Declared | 'all',
    work: () => Promise<T>,
  ): Promise<T> {
    const [began, term] = [this.#now(), this.#term()];
    this.#changing.add(group.name);
    this.stop();
    let outcome: T | undefined;
    try {
      return (outcome = await work());
    } finally {
      this.#changing.delete(group.name);
      this.stop();
      const last = this.#entries.get(group.name);
      this.forget(group.name);
      if (part === 'all') {
        const report = outcome?.report ?? null;
        if (report !== null) this.#keep({ group, report, term, began, hasFailed: false });
      } else if (
        outcome !== undefined &&
        outcome.waiting === undefined &&
        last?.report.drift.length === 0 &&
        last.report.warnings.length === 0 &&
        same(subjectOf(last.group, part), subjectOf(group, part))
      )
        this.#entries.set(group.name, { ...last, group });
    }
  }

  /** Makes the next comparison due. */
  forget(group: string): void {
    this.#entries.delete(group);
  }

  /** Ends the comparisons that refresh() has begun, and discards the results of all that run. */
  stop(): void {
    this.#changes += 1;
    for (const { abort } of this.#running.values()) abort.abort();
    this.#running.clear();
  }

  #keep(entry: Omit<Entry, 'ended'>): void {
    const report = { ...withUnapplied(entry.report), statements: [] };
    this.#entries.set(entry.group.name, { ...entry, report, ended: this.#now() });
  }

  #entryOf(group: GroupSpec): Entry | null {
    const entry = this.#entries.get(group.name);
    if (entry?.term !== this.#term() || !declaresSame(entry.group, group)) return null;
    // The next call then finds the same object, and compares nothing.
    entry.group = group;
    return entry;
  }

  #isDue(group: GroupSpec): boolean {
    if (this.#changing.has(group.name)) return false;
    const entry = this.#entryOf(group);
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
