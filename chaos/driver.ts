/**
 * The driver of a chaos test. It runs on the switch of the lab that main.ts has created, where it
 * reaches all hosts. It creates one cluster and runs rounds of faults until a round fails.
 */
import { rm } from 'node:fs/promises';
import { runProgram } from '../test/support/program.ts';
import { ChaosClient } from './clients/client.ts';
import { ChaosCluster } from './cluster.ts';
import { keepEvidence } from './evidence.ts';
import { earlierLogs } from './faults/power.ts';
import { Lab } from './machines/lab.ts';
import { noResult, runRound, type Evidence, type RoundResult } from './round.ts';
import type { SessionMessage, SessionOptions } from './session.ts';
import { FAR, NEAR } from './topologies.ts';

const order = JSON.parse(process.argv[2] ?? '') as SessionOptions;
const tell = (news: SessionMessage): Promise<void> =>
  new Promise((resolve) => void process.send?.(news, () => resolve()));

// If the parent process exits, exit at once: cleaning up is the parent's task.
process.on('disconnect', () => process.exit(1));

let notes: string[] = [];
let began = performance.now();
const note = (text: string): void => {
  notes.push(`${((performance.now() - began) / 1000).toFixed(2).padStart(7)}  ${text}`);
};

// On a busy computer, the driver's own delays would look like failed commits. The programs that it
// starts do not inherit its priority. Without the right to raise it, the driver runs as it is.
const favor = 'chrt --other --reset-on-fork --pid 0 "$0" && renice --priority -10 --pid "$0"';
await runProgram('sh', ['-c', favor, String(process.pid)]);

const lab = new Lab(order.lab);
const cluster = await ChaosCluster.open(lab, order);
await main();
// Commands that a failed round has left running end with the lab.
process.exit(0);

async function main(): Promise<void> {
  const near = new ChaosClient(lab.client(NEAR));
  const far = new ChaosClient(lab.client(FAR));
  try {
    await cluster.up();
  } catch (error) {
    const failures = [(error as Error).message];
    return report({ ...noResult(order.rounds[0]?.seed ?? 0), failures }, null);
  }
  const seconds = ((performance.now() - began) / 1000).toFixed(1);
  await tell({ kind: 'say', text: `${order.topology} is up after ${seconds} s` });
  for (const round of order.rounds) {
    notes = [`the round begins at ${new Date().toISOString()}`];
    began = performance.now();
    await rm(earlierLogs(lab), { recursive: true, force: true });
    const evidence: Evidence = { histories: [], monitor: null };
    const result = await runRound({ cluster, near, far, note }, round, evidence);
    await report(result, evidence);
    if (result.failures.length > 0) return;
  }
}

/** @param evidence null if the cluster could not be created */
async function report(result: RoundResult, evidence: Evidence | null): Promise<void> {
  const failed = result.failures.length > 0;
  await tell({
    kind: 'round',
    result,
    timeline: notes,
    evidence: failed ? await keepEvidence(cluster, result, notes, evidence) : null,
    hopeless: evidence === null,
  });
}
