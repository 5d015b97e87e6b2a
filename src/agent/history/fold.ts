/** Folds the measurements of each second into points. Pure. */
import {
  MEASURES,
  POINT_MS,
  WHOLE_GROUP,
  type Measure,
  type Point,
  type Spread,
} from '../../model/history.ts';
import type { GroupRecord } from '../../model/record.ts';

export type Values = Record<Measure, number | null>;

/** A group in one second. */
export interface Second {
  record: Pick<GroupRecord, 'group' | 'term' | 'primary' | 'promotion' | 'standbySite'>;
  members: Record<string, Values>;
}

interface Sum {
  total: number;
  count: number;
  low: number;
  high: number;
}

export class Folder {
  #time = 0;
  /** By group and member, in the order of MEASURES. */
  #sums = new Map<string, Map<string, Sum[]>>();
  /** The term of each group in the last second. */
  #terms = new Map<string, number>();

  /**
   * @param time milliseconds since 1970
   * @returns the point that was open until now, if `time` is outside it
   */
  add(time: number, groups: readonly Second[]): Point | null {
    const start = time - (time % POINT_MS);
    const finished = start === this.#time ? null : this.#finish();
    // Another agent has led meanwhile, and has seen what happened.
    if (Math.abs(start - this.#time) > POINT_MS) this.#terms.clear();
    this.#time = start;
    for (const second of groups) {
      const { group, term } = second.record;
      const changed = term !== (this.#terms.get(group) ?? term);
      this.#take(group, WHOLE_GROUP, wholeOf(second, changed));
      for (const [name, values] of Object.entries(second.members)) this.#take(group, name, values);
    }
    this.#terms = new Map(groups.map(({ record }) => [record.group, record.term]));
    return finished;
  }

  /** Ends the open point; null if it is empty. */
  #finish(): Point | null {
    const groups: Point['groups'] = {};
    for (const [group, members] of this.#sums)
      groups[group] = Object.fromEntries(
        [...members].map(([name, sums]) => [name, sums.map(spreadOf)]),
      );
    const point = this.#sums.size === 0 ? null : { time: this.#time, groups };
    this.#sums = new Map();
    return point;
  }

  #take(group: string, member: string, values: Values): void {
    const members = this.#sums.get(group) ?? new Map<string, Sum[]>();
    const sums =
      members.get(member) ??
      MEASURES.map(() => ({ total: 0, count: 0, low: Infinity, high: -Infinity }));
    this.#sums.set(group, members.set(member, sums));
    for (const [i, sum] of sums.entries()) {
      const value = values[MEASURES[i]!];
      if (value === null) continue;
      sum.total += value;
      sum.count += 1;
      sum.low = Math.min(sum.low, value);
      sum.high = Math.max(sum.high, value);
    }
  }
}

/**
 * Writes are 0 when the group is known to accept none. If only the primary's agent is silent, its
 * server may still run, and they are unknown.
 * @param changed whether the term has changed, which has stopped the writes however briefly
 */
function wholeOf({ record, members }: Second, changed: boolean): Values {
  const known = (measure: Measure): number[] =>
    Object.values(members).flatMap((values) => values[measure] ?? []);
  const sum = (measure: Measure): number | null =>
    known(measure).reduce<number | null>((a, b) => (a ?? 0) + b, null);
  const primary = record.primary === null ? undefined : members[record.primary];
  const stopped =
    changed || record.primary === null || record.promotion !== null || primary?.sessions === null;
  const lags = known('lagMs');
  return {
    writes: record.standbySite ? null : stopped ? 0 : (primary?.writes ?? null),
    reads: sum('reads'),
    sessions: sum('sessions'),
    lagMs: lags.length === 0 ? null : Math.max(...lags),
    wal: stopped ? 0 : (primary?.wal ?? null),
  };
}

/** Keeps the files short. */
const rounded = (value: number): number =>
  value >= 100 ? Math.round(value) : Math.round(value * 100) / 100;

function spreadOf({ total, count, low, high }: Sum): Spread {
  if (count === 0) return null;
  return rounded(low) === rounded(high) ? rounded(low) : [total / count, low, high].map(rounded);
}
