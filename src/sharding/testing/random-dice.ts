/** The random choices of the generators of SQL. */

export type Random = (below: number) => number;

export class Dice {
  readonly below: Random;
  constructor(random: Random) {
    this.below = random;
  }

  one<T>(all: readonly T[]): T {
    return all[this.below(all.length)]!;
  }
  chance(percent: number): boolean {
    return this.below(100) < percent;
  }
  /** Returns the text in this percentage of the calls, and otherwise an empty string. */
  maybe(percent: number, text: string): string {
    return this.chance(percent) ? text : '';
  }
  /** Returns between `least` and `most` results of `make`. */
  some<T>(least: number, most: number, make: (i: number) => T): T[] {
    return Array.from({ length: least + this.below(most - least + 1) }, (_, i) => make(i));
  }
}
