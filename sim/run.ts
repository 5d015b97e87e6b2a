/**
 * Simulates one group from one seed. For a while, faults and user requests are injected. Then they
 * end, and the group must recover completely.
 */
import type { GroupSpec } from '../src/model/spec.ts';
import { checkProgress } from './check/progress.ts';
import { unsettled } from './check/settled.ts';
import { checkCalm } from './check/calm.ts';
import { LONG_FAULTS, longFaultsOf, type LongFault } from './check/long-faults.ts';
import { watchWriteChecks } from './check/write-checks.ts';
import { Faults, type FaultName, type FreezeIn } from './faults/faults.ts';
import { bringBack, loseHosts } from './faults/losses.ts';
import { Prng } from './kernel/prng.ts';
import { Violation } from './kernel/violation.ts';
import { startClients } from './people/load.ts';
import { startMaintainer } from './people/maintainer.ts';
import { startRestorer } from './people/restorer.ts';
import { startTuner, startUpgrades } from './people/tuner.ts';
import { Users, type Wishes } from './people/users.ts';
import { drawTopology, type TopologyName } from './world/topology.ts';
import { World, type WorldOptions } from './world/world.ts';

export interface RunOptions extends WorldOptions {
  /** Freezes agents in this step. By default, the seed chooses. */
  freezeIn?: FreezeIn;
  /** Injects only these faults, in quick succession. By default, the seed chooses. */
  faults?: readonly FaultName[];
  /** If false, the run ends when the faults end, without waiting for the group to recover. */
  checkRecovery?: boolean;
  /** Whether some hosts stay away after the faults, to check progress. By default, the seed chooses. */
  losesHosts?: boolean;
  /** A single fault that follows the recovery. By default, the seed chooses whether and which. */
  longFault?: LongFault;
  /** Whether the replicas have drifted, so that the faults meet automatic reclones. */
  drifts?: boolean;
  /** Whether the faults leave every disk within reach, so that no commit may be lost in any mode. */
  disksStay?: boolean;
  /** The kind of user requests. The default is all of them. */
  wishes?: Wishes;
  /** The kind of group. By default, the seed chooses. */
  topology?: TopologyName;
  /** Replaces these settings of the group that the seed has chosen. */
  spec?: Partial<GroupSpec>;
}

export interface Outcome {
  seed: number;
  topology: TopologyName;
  /** The violated rule, or null. */
  violation: { rule: string; message: string } | null;
  /** The duration in ms of virtual time. */
  time: number;
  commits: number;
  /** How many commits were lost, because a disk went back in time while a voter was absent. */
  forfeited: number;
  term: number;
}

/**
 * The time limit for recovery after the last fault. It has to allow for draining a replica (up to
 * ten minutes) and for the pause before a reinitialization (up to five).
 */
const PEACE_MS = 1_200_000;
/** The group must then stay healthy for this long. */
const CALM_MS = 15_000;
const LOOK_MS = 100;
/** The shares of the runs with agents of two releases, and with changes of `election_timeout`. */
const MIXED = 0.2;
const TUNING = 0.25;
/** The share of the runs with restores in place. */
const RESTORING = 0.2;
/** The share of the runs on local storage in which some hosts stay away after the faults. */
const LOSING = 0.5;
/** The shares of the runs in which agents relay during the faults, and that end with a long fault. */
const RELAYING = 0.5;
const LASTING = 0.3;

export async function runSeed(options: RunOptions): Promise<Outcome> {
  const { seed } = options;
  const random = new Prng(seed, 'run');
  const topology = drawTopology(seed, random, options.topology ?? null);
  Object.assign(topology.spec, options.spec);
  const { storageHost } = topology;
  const isOnCeph = topology.spec.isOnCeph === true;
  const tuner = new Prng(seed, 'tuner');
  const mayVary = options.wishes === undefined && options.faults === undefined;
  const world = new World(
    { mixed: mayVary && !isOnCeph && tuner.chance(MIXED), ...options },
    topology,
  );
  world.invariants.mayLoseDisks = options.disksStay !== true;
  const outcome = (violation: Outcome['violation']): Outcome => ({
    seed,
    topology: topology.name,
    violation,
    time: world.clock.now,
    commits: world.invariants.acknowledged.length,
    forfeited: world.invariants.forfeited.length,
    term: world.store.documents.record?.value.term ?? 0,
  });
  try {
    world.trace(
      () =>
        `${topology.name}: ${Object.values(topology.spec.members)
          .map(({ name, role, host }) => `${name} ${role} on ${host}`)
          .join(
            ', ',
          )}; agents that vote: ${topology.voters.join(', ')}; failover ${topology.spec.failover}, without a majority: ${topology.spec.withoutMajority}${storageHost === null ? '' : `; storage host ${storageHost.host}, ${storageHost.clones ? 'with' : 'without'} clones`}`,
    );
    const clientsRest = startClients(world, new Prng(seed, 'clients'));
    const lasting = new Prng(seed, 'lasting');
    const isWhole = mayVary && options.rules === undefined && options.decide === undefined;
    world.network.relays = isWhole && lasting.chance(RELAYING);
    const drawn = lasting.pick(longFaultsOf(world));
    const longFault = options.longFault ?? (isWhole && lasting.chance(LASTING) ? drawn : null);
    if (isWhole || longFault !== null) watchWriteChecks(world);
    if (random.chance(0.7)) await world.clock.run(60_000, whenWell(world));
    if (options.drifts === true) {
      for (const name of Object.keys(world.spec.members)) world.shares[name] = 0.9;
      await world.clock.run(world.clock.now + random.int(55_000, 70_000));
    }
    const faults = new Faults(
      world,
      new Prng(seed, 'faults'),
      options.freezeIn ?? null,
      options.faults ?? null,
    );
    const users = new Users(world, new Prng(seed, 'users'), options.wishes ?? 'all');
    const maintainer = new Prng(seed, 'maintainer');
    const isFree = options.wishes === undefined && options.faults === undefined;
    if (isFree && maintainer.chance(0.3)) startMaintainer(world, maintainer);
    if (mayVary && tuner.chance(TUNING)) startTuner(world, tuner);
    startUpgrades(world, tuner);
    const restorer = new Prng(seed, 'restorer');
    const mayRestore =
      isFree && storageHost === null && !isOnCeph && Object.values(world.rules).every(Boolean);
    if (mayRestore && restorer.chance(RESTORING)) startRestorer(world, restorer);
    await world.clock.run(world.clock.now + random.int(20_000, 60_000));
    if (options.checkRecovery === false) return outcome(null);
    const losses = new Prng(seed, 'losses');
    const loses =
      options.losesHosts ?? (isFree && topology.spec.storage === 'local' && losses.chance(LOSING));
    if (loses) await loseHosts(world, losses);
    users.stop();
    faults.stop();
    world.trace(() => 'no more faults');
    if (loses) {
      await checkProgress(world);
      bringBack(world);
    }
    await settle(world, users, clientsRest);
    await checkCalm(world, new Prng(seed, 'hiccups'));
    if (longFault !== null) {
      await LONG_FAULTS[longFault](world, lasting);
      await settle(world, users, clientsRest);
    }
    return outcome(null);
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    const rule = error instanceof Violation ? error.rule : 'crash';
    world.trace(() => `VIOLATION ${rule}: ${rule === 'crash' ? error.stack : error.message}`);
    return outcome({ rule, message: error.message });
  }
}

/** Returns a function that is true once the group is healthy. It checks this only at intervals. */
function whenWell(world: World): () => boolean {
  const { clock } = world;
  let next = 0;
  return () => {
    if (clock.now < next) return false;
    next = clock.now + LOOK_MS;
    return unsettled(world) === null;
  };
}

async function settle(world: World, users: Users, clientsRest: () => void): Promise<void> {
  const { clock } = world;
  const end = clock.now + PEACE_MS;
  // Wait for the requests that are still pending at agents that were frozen.
  await clock.run(clock.now + 2_000);
  await clock.run(end, whenWell(world));
  if (world.reverted && unsettled(world) !== null && users.putBack())
    await clock.run(clock.now + PEACE_MS, whenWell(world));
  const reason = unsettled(world);
  if (reason !== null)
    throw new Violation('liveness', `${PEACE_MS / 60_000} minutes after the last fault: ${reason}`);
  const { term } = world.store.documents.record!.value;
  clientsRest();
  await clock.run(clock.now + CALM_MS);
  const again = unsettled(world);
  if (again !== null)
    throw new Violation('unsteady', `the group recovered, but then failed again: ${again}`);
  if (world.store.documents.record!.value.term !== term)
    throw new Violation('unsteady', 'the primary changed after the faults had ended');
  for (const server of world.disks.servers) if (server.open) world.invariants.opened(server);
  world.invariants.lossesReported();
}
