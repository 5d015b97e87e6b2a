/**
 * Short rounds on one cluster with routers, a logger and host names, and on one with a network
 * volume. With PGORBIT_TESTS=all they have each kind of fault between them. `npm run chaos` runs
 * longer ones, with faults that overlap.
 */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { whyNoLab } from '../chaos/machines/lab.ts';
import { whyNoNetworkVolumes } from '../src/volume/testing/network.ts';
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
  ['short-blackout'],
  ['stop-postmaster', 'revert-all-off'],
  ['freeze-disk', 'power-cut-two', 'wipe'],
  ['block-port', 'isolate', 'power-cut'],
  ['revert-disk', 'power-cut-all'],
  ['lossy-link', 'short-cut-pair', 'short-pause-agent', 'short-pause-host'],
  ['second-failure'],
].slice(0, EVERYTHING ? Infinity : 3);

const NETWORK_ROUNDS = [
  ['isolate-but-nbd', 'power-cut-storage'],
  ['power-cut'],
  ['freeze-host'],
  ['cut-storage'],
  ['cut-agents', 'kill-nbd-client'],
  ['slow-network', 'kill-exporter'],
  ['stop-exporter', 'wipe'],
  ['fill-volume'],
];

const reason = (await whyNoLab()) ?? whyNoEngine(EMBEDDED_18);
const networkReason = EVERYTHING
  ? (reason ?? (await whyNoNetworkVolumes()))
  : 'runs only with PGORBIT_TESTS=all';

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

async function mustSurvive(lists: string[][], ...options: string[]) {
  const faults = lists.flatMap((kinds) => ['--faults', kinds.join()]);
  const rounds = await mustPass(lists.length, ...options, ...faults);
  expect(rounds.flatMap((round) => round.injected).sort()).toEqual(lists.flat().sort());
}

test.skipIf(reason !== null)(
  `a group on three machines survives their faults${reason === null ? '' : ` (skipped: ${reason})`}`,
  { timeout: EVERYTHING ? 1_200_000 : 600_000 },
  async () => {
    await mustSurvive(ROUNDS, '--longest', '10');
    if (EVERYTHING) await mustPass(9, '--seed', '7', '--longest', '8');
  },
);

test.skipIf(networkReason !== null)(
  `a group on a network volume survives them${networkReason === null ? '' : ` (skipped: ${networkReason})`}`,
  { timeout: 1_200_000 },
  async () => {
    const network = ['--topology', 'network'];
    await mustSurvive(NETWORK_ROUNDS, ...network, '--longest', '16');
    // These seeds choose XFS for the volume.
    await mustPass(6, ...network, '--seed', '13', '--longest', '8');
  },
);
