/**
 * Injects faults. Each seed chooses its own selection and frequency, so that rare faults sometimes
 * accumulate.
 */
import { unsettled } from '../check/settled.ts';
import type { Prng } from '../kernel/prng.ts';
import type { World } from '../world/world.ts';
import { CEPH_FAULTS, endCephFaults, FATAL_CEPH_FAULTS } from './ceph.ts';
import { atPromises, atSwitchover, CONSPIRACIES } from './conspiracies.ts';
import { DISK_FAULTS } from './disks.ts';
import type { Fault } from './fault.ts';
import { endHangs, HANGS } from './hangs.ts';
import { HOST_FAULTS, crashAgent, freezeAgent, kill, later, powerOn, standStill } from './hosts.ts';
import { LEASE_FAULTS } from './leases.ts';
import { NETWORK_FAULTS } from './network.ts';
import { endReplayFaults, REPLAY_FAULTS } from './replay.ts';
import { mayRevert, REVERTS } from './reverts.ts';
import { endStorageFaults, STORAGE_FAULTS } from './storage.ts';

export const FAULTS: Record<FaultName, Fault> = {
  ...HOST_FAULTS,
  ...NETWORK_FAULTS,
  ...DISK_FAULTS,
  ...REPLAY_FAULTS,
  ...HANGS,
  ...CONSPIRACIES,
  ...REVERTS,
  ...STORAGE_FAULTS,
  ...LEASE_FAULTS,
  ...CEPH_FAULTS,
  ...FATAL_CEPH_FAULTS,
};

export type FaultName = string;

/** The steps in which agents can be frozen, between their last check and the action. */
export type FreezeIn = 'start' | 'take-over' | 'promise';

export class Faults {
  readonly #world: World;
  readonly #random: Prng;
  #on = true;

  /**
   * @param freezeWish the step in which agents are frozen, or null to let the seed choose.
   * @param only the faults to inject, two at a time, whenever the group is healthy, or null to let
   * the seed choose.
   */
  constructor(
    world: World,
    random: Prng,
    freezeWish: FreezeIn | null,
    only: readonly FaultName[] | null,
  ) {
    this.#world = world;
    this.#random = random;
    const mix = Object.keys(FAULTS)
      .filter((name) => !(name in LEASE_FAULTS) && !(name in FATAL_CEPH_FAULTS))
      .filter((name) => !(name in CEPH_FAULTS) || world.ceph !== null)
      .filter((name) => !(name in REVERTS) || (only === null && mayRevert(world)))
      .filter((name) => !(name in STORAGE_FAULTS) || world.storage !== null)
      .filter(() => random.chance(0.5))
      .map((name) => [random.gap(1), name] as const);
    const mean = random.pick([400, 1_500, 4_000]);
    const hazard = only === null ? random.pick([0, 0.01, 0.06]) : 0;
    if (only === null) this.#strikeAtRandom(mix, mean);
    else this.#injectWhenHealthy(only);
    // A classic fault: an agent is frozen between its last check and the action, and then continues
    // although its orders are outdated.
    const drawn = random.pick<FreezeIn | null>([null, null, 'start', 'take-over', 'promise']);
    const freezeIn = freezeWish ?? drawn;
    const conspires = random.chance(0.2) || only !== null;
    let term = 0;
    let begun = '';
    world.onRecord = (record) => {
      const { promotion, operation } = record;
      if (
        this.#on &&
        conspires &&
        operation?.kind === 'switchover' &&
        operation.step === 'checkpoint' &&
        operation.id !== begun
      ) {
        begun = operation.id;
        const { from, to } = operation;
        if (random.chance(0.4)) later(world, 0, () => atSwitchover(world, random, from, to));
      }
      if (!this.#on || !conspires || promotion?.phase !== 'promise' || record.term === term) return;
      ({ term } = record);
      const old = promotion.predecessors[0]?.member;
      if (old !== undefined && random.chance(0.6))
        later(world, 0, () => atPromises(world, random, old));
    };
    world.hazard = (agent, member, step) => {
      if (this.#on && step.do === freezeIn && step.as !== 'standby' && random.chance(0.5)) {
        // The step `start` launches the server early, so the agent has to be frozen sooner.
        const ms = random.int(0, step.do === 'start' ? 30 : 150);
        later(world, ms, () => standStill(world, random, agent.name));
      } else if (this.#on && random.chance(hazard))
        world.clock.after(random.int(0, 120), () => this.#strikeStep(agent.name, member));
    };
  }

  #strikeAtRandom(mix: readonly (readonly [number, FaultName])[], mean: number): void {
    const world = this.#world;
    const strike = (): void => {
      if (!this.#on || mix.length === 0) return;
      FAULTS[this.#random.weighted(mix)]!(world, this.#random);
      world.clock.after(this.#random.gap(mean), strike);
    };
    world.clock.after(this.#random.gap(mean), strike);
  }

  /**
   * Injects faults only while the group is healthy, because a group that is already down has
   * nothing to lose.
   */
  #injectWhenHealthy(faults: readonly FaultName[]): void {
    const world = this.#world;
    const random = this.#random;
    const state = { patience: 0 };
    const look = (): void => {
      if (!this.#on) return;
      state.patience += 1;
      if (unsettled(world) === null || state.patience > 25) {
        state.patience = 0;
        for (const ms of [0, random.int(20, 800)])
          later(world, ms, () => FAULTS[random.pick(faults)]!(world, random));
      }
      world.clock.after(random.int(200, 600), look);
    };
    world.clock.after(random.int(0, 500), look);
  }

  /** Ends all faults and repairs everything. */
  stop(): void {
    const world = this.#world;
    this.#on = false;
    world.troubled = false;
    world.network.mendAll();
    world.network.trouble = 0;
    endHangs(world);
    endReplayFaults(world);
    endStorageFaults(world);
    endCephFaults(world);
    for (const set of [world.startsFail, world.copiesFail, world.disksFull, world.slow])
      set.clear();
    for (const name of Object.keys(world.shares)) world.shares[name] = 0;
    for (const server of world.disks.servers) server.process.thaw();
    for (const host of world.hosts) {
      world.agents.get(host)?.process.thaw();
      powerOn(world, host);
    }
  }

  #strikeStep(host: string, member: string): void {
    const random = this.#random;
    if (!this.#on) return;
    const server = this.#world.disks.servers.find((one) => one.member === member);
    const what = random.int(0, 3);
    if (what === 0 && server !== undefined) kill(this.#world, server);
    else if (what === 1) crashAgent(this.#world, random, host);
    else freezeAgent(this.#world, random, host);
  }
}
