/** Runs chaos rounds, and expects them to pass. */
import { join } from 'node:path';
import { expect } from 'vitest';
import { ROOT } from './built.ts';
import { runProgram } from './program.ts';

interface Answer {
  rounds: { seed: number; failures: string[]; injected: string[]; claims: number }[];
  passed: number;
  acknowledged: number;
}

export async function mustPass(rounds: number, ...options: string[]): Promise<Answer['rounds']> {
  const args = [join(ROOT, 'chaos', 'main.ts'), '--rounds', String(rounds), '--json', ...options];
  const { stdout, stderr } = await runProgram(process.execPath, args, { cwd: ROOT });
  if (stdout === '') throw new Error(stderr);
  const answer = JSON.parse(stdout) as Answer;
  const failed = answer.rounds.flatMap(({ seed, failures }) =>
    failures.map((one) => `seed ${seed}: ${one}`),
  );
  if (failed.length > 0) throw new Error([...failed, stderr].join('\n'));
  expect(answer.passed).toBe(rounds);
  expect(answer.acknowledged).toBeGreaterThan(rounds * 80);
  for (const { claims } of answer.rounds) expect(claims).toBeGreaterThan(0);
  return answer.rounds;
}

export async function mustSurvive(lists: string[][], ...options: string[]): Promise<void> {
  const faults = lists.flatMap((kinds) => ['--faults', kinds.join()]);
  const rounds = await mustPass(lists.length, ...options, ...faults);
  expect(rounds.flatMap((round) => round.injected).sort()).toEqual(lists.flat().sort());
}
