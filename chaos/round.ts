/**
 * A round: wait for a healthy cluster, start the load, inject faults, wait for a healthy cluster
 * again, and check that no acknowledged commit was lost.
 */
import { Prng } from '../sim/kernel/prng.ts';
import type { StatusDocument } from '../src/model/api.ts';
import { Lifecycle, sleep } from '../src/system/lifecycle.ts';
import { clock, type ClientHistory } from './clients/protocol.ts';
import type { ChaosClient } from './clients/client.ts';
import type { ChaosCluster } from './cluster.ts';
import { startFault, removeTemporaryMember } from './faults/inject.ts';
import { describeFault, drawPlan, type Fault } from './faults/plan.ts';
import { longestGap } from './history.ts';
import type { Cuts } from './net/cuts.ts';
import { makeTables, verify } from './verify.ts';

/** Time limit for the cluster to become healthy after the faults. */
const HEALTHY_MS = 90_000;
const WRITING_MS = 30_000;
const WARM_ACKS = 20;
const SUPERVISE_MS = 500;
const OBSERVE_MS = 250;
const AFTER_MS = 500;

export interface RoundResult {
  seed: number;
  faults: string[];
  failures: string[];
  remarks: string[];
  acknowledged: number;
  transfers: number;
  /**
   * The longest time without an acknowledged commit, from the first fault until the cluster was
   * healthy again, in ms.
   */
  gapMs: number;
  /** From the end of the faults until the cluster was healthy, in ms. */
  healedMs: number;
}

export const noResult = (seed: number): RoundResult => ({
  seed,
  faults: [],
  failures: [],
  remarks: [],
  acknowledged: 0,
  transfers: 0,
  gapMs: 0,
  healedMs: 0,
});

export interface RoundContext {
  cluster: ChaosCluster;
  cuts: Cuts;
  load: readonly ChaosClient[];
  watch: ChaosClient;
  note: (text: string) => void;
}

/** Additional data of a round, for the analysis of a failure. */
export interface Evidence {
  histories: ClientHistory[];
  status: StatusDocument | null;
}

export async function runRound(
  context: RoundContext,
  options: { seed: number; longest: number },
  evidence: Evidence,
): Promise<RoundResult> {
  const { cluster, load, watch, note } = context;
  const plan = drawPlan(new Prng(options.seed, 'chaos'), cluster.topology, options.longest);
  const result: RoundResult = { ...noResult(options.seed), faults: plan.faults.map(describeFault) };
  const life = new Lifecycle((error, what) => note(`${what}: ${(error as Error).message}`));
  try {
    evidence.status = await cluster.waitHealthy(HEALTHY_MS);
    const { remote, local } = await cluster.places();
    const primaryOf = (status: StatusDocument): (typeof remote)[number] => {
      const found = remote.find((place) => place.member === status.groups[0]?.primary);
      if (found === undefined) throw new Error('the cluster has no primary');
      return found;
    };
    await makeTables(primaryOf(evidence.status));
    load.forEach((client, i) => client.start({ places: remote, first: 1 + 10 * i }));
    watch.start({ places: local, first: 100 });
    await writing(load, 'before any fault');
    observe(life, context, evidence);
    for (const host of cluster.hosts) {
      life.every(SUPERVISE_MS, 'starting an agent', async () => {
        const outcome = await host.supervise();
        if (outcome !== null) note(outcome);
      });
    }

    const from = clock();
    note(`faults begin (the clients' clock: ${from.toFixed(0)} ms): ${result.faults.join(', ')}`);
    await injectFaults(context, plan.faults, () => evidence.status as StatusDocument);
    const healed = clock();
    note('faults are over');
    for (const host of cluster.hosts) host.release();
    await removeTemporaryMember(cluster, note);
    evidence.status = await cluster.waitHealthy(HEALTHY_MS);
    result.healedMs = clock() - healed;
    note(`healthy again after ${(result.healedMs / 1000).toFixed(1)} s`);
    await writing(load, 'after the faults');
    await sleep(AFTER_MS);
    const to = clock();
    evidence.histories = await Promise.all([...load, watch].map((client) => client.stop()));
    const acks = evidence.histories.flatMap((history) => history.acks);
    result.gapMs = longestGap(acks, from, to);
    result.transfers = evidence.histories.reduce((sum, history) => sum + history.transfers, 0);
    evidence.status = await cluster.waitHealthy(HEALTHY_MS);
    const verdict = await verify({
      topology: cluster.topology,
      primary: primaryOf(evidence.status),
      places: remote,
      histories: evidence.histories,
    });
    Object.assign(result, verdict);
  } catch (error) {
    result.failures.push((error as Error).message);
    note(`the round ends: ${(error as Error).stack}`);
    // The histories of the clients are part of the evidence, even if the round has failed.
    if (evidence.histories.length === 0)
      evidence.histories = await Promise.all(
        [...load, watch].map((client) => client.stop().catch(() => null)),
      ).then((all) => all.filter((history) => history !== null));
  } finally {
    await life.stop();
  }
  return result;
}

/** Starts and ends each fault at its time. */
async function injectFaults(
  context: RoundContext,
  faults: readonly Fault[],
  status: () => StatusDocument,
): Promise<void> {
  const began = performance.now();
  const outcomes = await Promise.allSettled(
    faults.map(async (fault) => {
      await sleep(began + fault.at - performance.now());
      const end = await startFault({ ...context, status }, fault);
      await sleep(fault.lasts);
      await end();
      if (fault.lasts > 0) context.note(`${fault.kind} (${fault.aim}) ends`);
    }),
  );
  for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
}

/** Logs changes of the leading agent, the primary, and the state of the group. */
function observe(life: Lifecycle, { cluster, note }: RoundContext, evidence: Evidence): void {
  let before = '';
  life.every(OBSERVE_MS, 'looking at the status', async () => {
    const status = await cluster.status().catch(() => null);
    const group = status?.groups[0];
    const leader = status?.agents.find((agent) => agent.state === 'leader')?.host ?? 'nobody';
    const now =
      group === undefined
        ? 'no agent answers'
        : `leader ${leader}, term ${group.term}, primary ${group.primary ?? 'none'}, ${group.state}${group.reason === '' ? '' : `: ${group.reason}`}`;
    if (now !== before) note(now);
    before = now;
    if (status !== null && group?.primary != null) evidence.status = status;
  });
}

/**
 * Waits until each client has new acknowledged commits.
 * @throws Error if that takes too long
 */
async function writing(load: readonly ChaosClient[], when: string): Promise<void> {
  const before = load.map((client) => client.acks);
  const end = performance.now() + WRITING_MS;
  while (load.some((client, i) => client.acks < (before[i] as number) + WARM_ACKS)) {
    if (performance.now() > end)
      throw new Error(`no commits were acknowledged for ${WRITING_MS / 1000} s ${when}`);
    await sleep(50);
  }
}
