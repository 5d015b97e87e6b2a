/**
 * Simulates an administrator who pauses the group, stops members, and forbids their promotion. In
 * the end the pause is over and all members are started, but `promote: false` stays if it can.
 */
import type { MaintenanceRequest } from '../../src/model/record.ts';
import type { GroupSpec } from '../../src/model/spec.ts';
import type { Prng } from '../kernel/prng.ts';
import type { World } from '../world/world.ts';

const TIDY_MS = 500;
/** If only a member with `promote: false` can become the primary, it is allowed after this time. */
const RELENT_MS = 300_000;

export function startMaintainer(world: World, random: Prng): void {
  const { clock } = world;
  const mean = random.pick([1_000, 3_000, 8_000]);
  let leaderlessFor = 0;
  const tidy = (): void => {
    const record = world.store.documents.record?.value;
    for (const request of undoing(world)) world.leader()?.maintain(request);
    const works = world.disks.servers.some(
      ({ open, member }) => open && member === record?.primary,
    );
    leaderlessFor = works ? 0 : leaderlessFor + TIDY_MS;
    if (leaderlessFor > RELENT_MS) world.leader()?.apply((spec) => bar(world, spec, null));
    clock.after(TIDY_MS, tidy);
  };
  const act = (): void => {
    if (!world.troubled) return tidy();
    const member = random.pick(Object.keys(world.spec.members));
    if (random.chance(0.25)) world.leader()?.apply((spec) => bar(world, spec, member));
    else if (random.chance(0.15)) stopByHand(world, member);
    else world.leader()?.maintain(draw(world, random, member));
    clock.after(Math.min(10_000, random.gap(mean)), act);
  };
  clock.after(random.int(0, mean), act);
}

function draw(world: World, random: Prng, member: string): MaintenanceRequest {
  const { group } = world;
  const at = String(world.clock.now);
  const undone = undoing(world);
  if (undone.length > 0 && random.chance(0.4)) return random.pick(undone);
  return random.weighted<MaintenanceRequest>([
    [2, { kind: 'pause', group, at }],
    [3, { kind: 'stop', group, member, force: random.chance(0.3), at }],
    [2, { kind: 'start', group, member }],
  ]);
}

/** The requests that end all maintenance. */
function undoing({ group, store }: World): MaintenanceRequest[] {
  const { pausedSince, members = {} } = store.documents.record?.value ?? {};
  return [
    ...(pausedSince === undefined ? [] : [{ kind: 'resume', group } as const]),
    ...Object.values(members)
      .filter(({ stoppedSince }) => stoppedSince !== undefined)
      .map(({ name }) => ({ kind: 'start', group, member: name }) as const),
  ];
}

/** `pg_ctl stop` during a pause. */
function stopByHand(world: World, member: string): void {
  if (world.store.documents.record?.value.pausedSince === undefined) return;
  world.trace(() => `somebody shuts ${member} down`);
  for (const server of world.disks.servers) if (server.member === member) server.stop('fast');
}

/** Gives `promote: false` to this member alone, unless the manifest's checks would refuse that. */
function bar(world: World, spec: GroupSpec, name: string | null): GroupSpec {
  const primary = world.store.documents.record?.value.primary;
  if (name !== null && (spec.members[name]?.role !== 'replica' || name === primary)) return spec;
  world.trace(() => `manifest: promote: false for ${name ?? 'nobody'}`);
  const members = Object.values(spec.members).map((one) => [
    one.name,
    { ...one, promote: one.name !== name },
  ]);
  return { ...spec, members: Object.fromEntries(members) };
}
