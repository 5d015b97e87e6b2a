/**
 * Short rounds of faults with fixed seeds: cut connections between hosts, an isolated primary and lost
 * hosts. `npm run chaos` runs longer ones.
 */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { whyNoNetwork } from '../chaos/net/network.ts';
import { ROOT } from './support/built.ts';
import { runProgram } from './support/program.ts';
import { EMBEDDED_18, whyNoEngine } from './support/scenes.ts';
import { EVERYTHING } from './support/versions.ts';

interface Answer {
  rounds: { seed: number; failures: string[] }[];
  passed: number;
  acknowledged: number;
}

const rounds = EVERYTHING ? 9 : 3;
const reason = (await whyNoNetwork()) ?? whyNoEngine(EMBEDDED_18);

test.skipIf(reason !== null)(
  `a three-node group survives random faults in an isolated network${reason === null ? '' : ` (skipped: ${reason})`}`,
  { timeout: 400_000 },
  async () => {
    const args = [
      join(ROOT, 'scripts', 'run.mjs'),
      join(ROOT, 'chaos', 'main.ts'),
      '--rounds',
      String(rounds),
      '--seed',
      '3',
      '--longest',
      '8',
      '--json',
    ];
    const { stdout, stderr } = await runProgram(process.execPath, args, { cwd: ROOT });
    const answer = JSON.parse(stdout) as Answer;
    expect(
      answer.rounds.flatMap((round) =>
        round.failures.map((failure) => `seed ${round.seed}: ${failure}`),
      ),
      stderr,
    ).toEqual([]);
    expect(answer.passed).toBe(rounds);
    expect(answer.acknowledged).toBeGreaterThan(rounds * 80);
  },
);
