/**
 * Simulates users who request random operations, and who add and remove members in the manifest.
 */
import type { OperateRequest } from '../../src/model/record.ts';
import type { GroupSpec, MemberSpec } from '../../src/model/spec.ts';
import { unsettled } from '../check/settled.ts';
import type { Prng } from '../kernel/prng.ts';
import { memberSpec, NAMES, STANDBY, standbySpec } from '../world/topology.ts';
import type { World } from '../world/world.ts';

/**
 * The kinds of requests: `edits` only adds and removes members, `loggers` only adds and removes a
 * logger and a standby of it, `switchovers` only switches over, and `hectic` requests reloads
 * in quick succession while there is no primary, so that they race with the decisions.
 */
export type Wishes = 'all' | 'edits' | 'loggers' | 'switchovers' | 'hectic' | 'none';

const PACES: Record<Exclude<Wishes, 'none'>, readonly number[]> = {
  all: [1_500, 6_000, 20_000],
  edits: [1_000, 3_000],
  loggers: [4_000],
  switchovers: [3_000],
  hectic: [10],
};

export class Users {
  #on = true;
  readonly #world: World;
  /** Each member that has ever been in the manifest. */
  readonly #known: Record<string, MemberSpec> = {};

  constructor(world: World, random: Prng, wishes: Wishes) {
    this.#world = world;
    Object.assign(this.#known, world.spec.members);
    if (wishes === 'none') return;
    const mean = random.pick(PACES[wishes]);
    const careless = random.chance(0.3);
    const act = (): void => {
      if (!this.#on) return;
      const edits =
        wishes === 'edits' ||
        wishes === 'loggers' ||
        (wishes !== 'switchovers' && random.chance(0.3));
      const agent = world.leader();
      if (edits) Object.assign(this.#known, world.spec.members);
      if (wishes === 'hectic') {
        if (!world.disks.servers.some(({ open }) => open))
          agent?.operate({ kind: 'reload', group: world.group, members: null });
      } else if (agent !== undefined && edits)
        agent.apply((spec) =>
          wishes === 'loggers'
            ? editLoggers(spec, random, world.hosts)
            : edit(world, spec, random, careless),
        );
      else if (agent !== undefined && wishes === 'switchovers')
        agent.operate({ kind: 'switchover', group: world.group, to: null });
      else if (agent !== undefined) {
        const request = draw(world, random);
        // Discarding a voter's data is a second fault while a disk has gone back.
        if (request.kind !== 'reclone' || !world.reverted || unsettled(world) === null)
          agent.operate(request);
      }
      world.clock.after(random.gap(mean), act);
    };
    world.clock.after(random.gap(mean), act);
  }

  stop(): void {
    this.#on = false;
  }

  /**
   * Adds the members to the manifest again that were removed from it, but still exist. If the
   * primary's disk has gone back, one of them may have the only data, and the group rightly waits.
   * @returns whether there are any
   */
  putBack(): boolean {
    const world = this.#world;
    const { members = {} } = world.store.documents.record?.value ?? {};
    const missing = Object.values(this.#known)
      .filter(({ name }) => name in members && !(name in world.spec.members))
      .map((one): MemberSpec => (one.role === 'primary' ? { ...one, role: 'replica' } : one));
    if (missing.length === 0) return false;
    world.trace(() => `manifest: ${missing.map(({ name }) => name).join(' ')} put back`);
    const back = Object.fromEntries(missing.map((one) => [one.name, one]));
    world.leader()?.apply((spec) => ({ ...spec, members: { ...spec.members, ...back } }));
    return true;
  }
}

function draw(world: World, random: Prng): OperateRequest {
  const group = world.group;
  const names = Object.keys(world.spec.members);
  const some = (): string[] | null => (random.chance(0.5) ? null : [random.pick(names)]);
  return random.weighted<OperateRequest>([
    [4, { kind: 'switchover', group, to: random.chance(0.5) ? null : random.pick(names) }],
    [
      3,
      {
        kind: 'promote',
        group,
        member: random.pick(names),
        force: true,
        // On shared storage, this option loses nothing while the former primaries' data exist.
        acceptLoss: world.spec.storage === 'shared' && random.chance(0.3),
      },
    ],
    [2, { kind: 'restart', group, members: some(), switchover: random.chance(0.5) }],
    [1, { kind: 'reload', group, members: some() }],
    [2, { kind: 'reclone', group, members: some(), drainMs: random.int(500, 15_000) }],
  ]);
}

/**
 * Adds or removes a member. Careful users do not remove the primary, which the CLI would refuse.
 */
function edit(world: World, spec: GroupSpec, random: Prng, careless: boolean): GroupSpec {
  const { members } = spec;
  const name = random.pick(spec.storage === 'local' ? [...NAMES, STANDBY] : NAMES);
  const kept = { ...members };
  const primary = world.store.documents.record?.value.primary ?? 'n1';
  if (members[name] === undefined) kept[name] = newcomer(world, spec, name, random);
  else if (Object.keys(members).length > 1 && (careless || name !== primary)) delete kept[name];
  else return spec;
  // A manifest always needs a primary, and a logger cannot be one.
  if (!Object.values(kept).some(({ role }) => role === 'primary')) {
    const heir = Object.values(kept).find(
      ({ role, promote }) => role === 'replica' && promote !== false,
    );
    if (heir === undefined) return spec;
    kept[heir.name] = { ...heir, role: 'primary' };
  }
  world.trace(
    () =>
      `manifest: ${Object.values(kept)
        .map(
          (one) =>
            `${one.name}@${one.host}${one.role === 'logger' ? ' (logger)' : one.role === 'standby' ? ` (standby of ${one.source ?? 'the primary'})` : ''}`,
        )
        .join(' ')}`,
  );
  return { ...spec, members: kept };
}

/** Adds or removes a logger, or a standby that follows it. */
function editLoggers(spec: GroupSpec, random: Prng, hosts: readonly string[]): GroupSpec {
  const members: Record<string, MemberSpec> = { ...spec.members };
  const logger = NAMES.at(-1)!;
  const name = random.pick([logger, STANDBY]);
  if (members[name] !== undefined) delete members[name];
  else
    members[name] =
      name === logger
        ? memberSpec(logger, hosts.at(-1)!, 'logger')
        : { ...standbySpec(random, hosts), source: 'logger' };
  return { ...spec, members };
}

/** Creates a new member. On local storage, members are on different hosts if there are enough. */
function newcomer(world: World, spec: GroupSpec, name: string, random: Prng): MemberSpec {
  if (name === STANDBY) return standbySpec(random, world.hosts);
  const taken = new Set(
    Object.values(spec.members)
      .filter(({ role }) => role !== 'standby')
      .map(({ host }) => host),
  );
  const free = spec.storage === 'local' ? world.hosts.filter((host) => !taken.has(host)) : [];
  const mayVote = spec.commit === 'quorum' || spec.isCommitChosen === false;
  const logger = spec.storage === 'local' && mayVote && random.chance(0.25);
  return memberSpec(
    name,
    random.pick(free.length > 0 ? free : world.memberHosts),
    logger ? 'logger' : 'replica',
  );
}
