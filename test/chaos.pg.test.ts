/**
 * Short rounds on one cluster with routers, a logger and host names, which between them have each
 * kind of fault of a machine. `npm run chaos` runs longer ones, with faults that overlap.
 */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { whyNoLab } from '../chaos/machines/lab.ts';
import { ROOT } from './support/built.ts';
import { runProgram } from './support/program.ts';
import { EMBEDDED_18, whyNoEngine } from './support/scenes.ts';
import { EVERYTHING } from './support/versions.ts';

interface Answer {
  rounds: { seed: number; failures: string[]; injected: string[]; claims: number }[];
  passed: number;
  acknowledged: number;
}

const ROUNDS = [
  ['stop-postmaster', 'revert-all-off'],
  ['freeze-disk', 'power-cut-two', 'wipe'],
  ['block-port', 'isolate', 'power-cut'],
  ['revert-disk', 'power-cut-all'],
].slice(0, EVERYTHING ? 4 : 3);

const reason = (await whyNoLab()) ?? whyNoEngine(EMBEDDED_18);

async function mustPass(rounds: number, ...options: string[]) {
  const program = [join(ROOT, 'scripts', 'run.mjs'), join(ROOT, 'chaos', 'main.ts')];
  const args = [...program, '--rounds', String(rounds), '--json', ...options];
  const { stdout, stderr } = await runProgram(process.execPath, args, { cwd: ROOT });
  expect(stdout, stderr).not.toBe('');
  const answer = JSON.parse(stdout) as Answer;
  expect(
    answer.rounds.flatMap(({ seed, failures }) => failures.map((one) => `seed ${seed}: ${one}`)),
    stderr,
  ).toEqual([]);
  expect(answer.passed).toBe(rounds);
  expect(answer.acknowledged).toBeGreaterThan(rounds * 80);
  for (const { claims } of answer.rounds) expect(claims).toBeGreaterThan(0);
  return answer.rounds;
}

test.skipIf(reason !== null)(
  `a group on three machines survives their faults${reason === null ? '' : ` (skipped: ${reason})`}`,
  { timeout: EVERYTHING ? 1_200_000 : 400_000 },
  async () => {
    const faults = ROUNDS.flatMap((kinds) => ['--faults', kinds.join()]);
    const rounds = await mustPass(ROUNDS.length, '--longest', '10', ...faults);
    expect(rounds.flatMap((round) => round.injected).sort()).toEqual(ROUNDS.flat().sort());
    if (EVERYTHING) await mustPass(9, '--seed', '7', '--longest', '8');
  },
);
