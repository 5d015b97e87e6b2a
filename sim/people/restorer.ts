/**
 * Simulates an administrator who restores the group in place, with or without --delta, undoes that,
 * and discards the kept data.
 * The command may die at any time. A group that is left without data is restored again.
 */
import type { RestoreAction } from '../../src/model/restore.ts';
import type { Prng } from '../kernel/prng.ts';
import type { World } from '../world/world.ts';

const LOOK_MS = 200;
const source = {
  kind: 'backup',
  repository: '/b',
  backup: 'latest',
  target: 'x',
  options: {},
} as const;
const BEGIN: RestoreAction = { do: 'begin', source };
const DELTA: RestoreAction = { do: 'begin', source: { ...source, delta: true } };

export function startRestorer(world: World, random: Prng): void {
  const { clock, group } = world;
  const mean = random.pick([3_000, 10_000]);
  const ask = (action: RestoreAction): void =>
    world.leader()?.operate({ kind: 'restore', group, action });
  let awaited = true;
  const look = (): void => {
    const record = world.store.documents.record?.value;
    const { id, step } = record?.restore ?? {};
    if (id !== undefined && step === 'prepare' && awaited) ask({ do: 'switch', id, at: 'now' });
    const isEmpty = record?.restores !== undefined && (record.primary ?? record.promotion) === null;
    if (isEmpty && step !== 'prepare' && !world.troubled) {
      awaited = true;
      ask(BEGIN);
    }
    clock.after(LOOK_MS, look);
  };
  const act = (): void => {
    if (!world.troubled) return;
    const { id = '' } = world.store.documents.record?.value.restore ?? {};
    awaited = random.chance(0.9);
    ask(
      random.weighted<RestoreAction>([
        [4, BEGIN],
        [3, DELTA],
        [2, { do: 'undo' }],
        [1, { do: 'cancel', id }],
        [1, { do: 'discard' }],
      ]),
    );
    clock.after(random.gap(mean), act);
  };
  clock.after(random.int(0, mean), act);
  look();
}
