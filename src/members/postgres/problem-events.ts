/**
 * Decides which problems of a member become events. Each rejoin of a standby gives each of its
 * logical slots a problem for a moment, so these are told only if they last, and then together. Pure.
 */
import type { MemberProblem } from '../../model/report.ts';
import type { ProblemCode } from '../../system/event-kinds.ts';
import { compareProblems, type Finding } from './problems.ts';

const PASSING: ProblemCode[] = ['slot-incomplete', 'slot-left-over'];
const LASTS_MS = 30_000;

export class ProblemEvents {
  /** The problems that have had their event, and have not ended. */
  #told: MemberProblem[] = [];
  /** When each passing problem began, by its message. */
  #began = new Map<string, number>();
  /** Each stands for the problems with these messages, until the last of them has ended. */
  #summaries: { finding: Finding; messages: string[] }[] = [];

  /** @param now a monotonic time, in milliseconds */
  next(found: readonly Finding[], now: number): ReturnType<typeof compareProblems>['events'] {
    const passing = found.filter(({ code }) => PASSING.includes(code));
    const began = new Map(passing.map(({ message }) => [message, this.#began.get(message) ?? now]));
    this.#began = began;
    this.#summaries = this.#summaries.filter(({ messages }) =>
      messages.some((one) => began.has(one)),
    );
    const summed = new Set(this.#summaries.flatMap(({ messages }) => messages));
    for (const code of PASSING) {
      const untold = passing.filter((one) => one.code === code && !summed.has(one.message));
      const first = untold.find(({ message }) => now - began.get(message)! >= LASTS_MS);
      if (first === undefined) continue;
      const more =
        untold.length === 1 ? '' : `; \`pgorbit status\` lists ${untold.length} such slots`;
      const finding = { ...first, message: `${first.message}${more}` };
      this.#summaries.push({ finding, messages: untold.map(({ message }) => message) });
    }
    const due = [
      ...found.filter((one) => !passing.includes(one)),
      ...this.#summaries.map(({ finding }) => finding),
    ];
    const { problems, events } = compareProblems(this.#told, due, '');
    this.#told = problems;
    return events;
  }
}
