/** Runs commands one after the other, and keeps their outcomes, so that a run can be continued. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { ROOT } from '../support/built.ts';

export interface Step {
  name: string;
  command: string[];
  /** Makes the command go on where an earlier attempt has stopped. */
  continueOption?: string;
  /** Discards what an earlier attempt has left for `continueOption`. The command may fail before it does. */
  reset?: () => void;
  /** What this machine lacks for the step; null if nothing. */
  whyNot?: () => Promise<string | null>;
}

export interface Outcome {
  result: 'passed' | 'failed' | 'could not run' | 'interrupted';
  seconds: number;
  note: string;
}
/** By the step's name. */
export type Outcomes = Record<string, Outcome>;

/** The last lines of test runs that belong into the table. */
const NOTEWORTHY = /^(Tests skipped for lack of a tool: |Failed \(\d+\): )/;

async function execute([program, ...args]: string[]): Promise<Outcome> {
  const began = performance.now();
  const notes: string[] = [];
  const child = spawn(program!, args, { cwd: ROOT, stdio: ['ignore', 'pipe', 'inherit'] });
  child.on('error', (error) => notes.push(error.message));
  createInterface(child.stdout).on('line', (line) => {
    console.log(line);
    if (NOTEWORTHY.test(line)) notes.push(line);
  });
  const code = await new Promise((resolve) => child.once('close', resolve));
  const seconds = Math.round((performance.now() - began) / 1000);
  return { result: code === 0 ? 'passed' : 'failed', seconds, note: notes.join(' ') };
}

/** Runs the steps that have not passed, also after a failure. Calls `save` after each change. */
export async function runSteps(
  steps: readonly Step[],
  outcomes: Outcomes,
  save: () => void,
  signal?: AbortSignal,
): Promise<void> {
  for (const { name, command, continueOption, reset, whyNot } of steps) {
    const before = outcomes[name]?.result;
    if (before === 'passed' || signal?.aborted) continue;
    const continues =
      continueOption !== undefined && (before === 'failed' || before === 'interrupted');
    if (!continues) reset?.();
    const lack = (await whyNot?.()) ?? null;
    outcomes[name] = {
      result: lack === null ? 'interrupted' : 'could not run',
      seconds: 0,
      note: lack ?? '',
    };
    save();
    if (lack !== null) continue;
    console.log(`\n== ${name}`);
    const outcome = await execute(continues ? [...command, continueOption] : command);
    if (signal?.aborted) return;
    outcomes[name] = outcome;
    save();
  }
}

export function tableOf(steps: readonly Step[], outcomes: Outcomes): string {
  const width = Math.max(...steps.map(({ name }) => name.length));
  const rows = steps.map(({ name }) => {
    const { result = 'not begun', seconds = 0, note = '' } = outcomes[name] ?? {};
    const time = seconds > 0 ? `${seconds} s` : '';
    return `${name.padEnd(width)}  ${result.padEnd(13)}  ${time.padStart(7)}  ${note}`.trimEnd();
  });
  return rows.join('\n');
}

/** 1 if a step has failed; otherwise 2 if one has not passed. */
export function exitCodeOf(steps: readonly Step[], outcomes: Outcomes): number {
  const results = steps.map(({ name }) => outcomes[name]?.result);
  if (results.includes('failed')) return 1;
  return results.every((result) => result === 'passed') ? 0 : 2;
}
