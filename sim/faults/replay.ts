/** Replay that is slow, or that a person has paused. The data remain sound. */
import { ModelPostgres } from '../model/postgres.ts';
import type { World } from '../world/world.ts';
import type { Fault } from './fault.ts';

const serversOf = (world: World): ModelPostgres[] =>
  world.disks.servers.filter((server) => server instanceof ModelPostgres);

/** Strikes most standbys. Their connection often ends too, and returns only after the replay. */
const hinder =
  (how: 'slow' | 'paused'): Fault =>
  (world, random) => {
    for (const server of serversOf(world)) {
      if (!server.inRecovery || server.replay !== 'normal' || random.chance(0.3)) continue;
      world.trace(() => `fault: the replay of ${server.member} is ${how}`);
      server.replay = how;
      world.clock.after(random.int(2_000, 40_000), () => (server.replay = 'normal'));
      if (random.chance(0.5)) world.clock.after(random.int(0, 2_000), () => server.endReceiver());
    }
  };

export const REPLAY_FAULTS: Record<string, Fault> = {
  'replay-slow': hinder('slow'),
  'replay-paused': hinder('paused'),
};

export function endReplayFaults(world: World): void {
  for (const server of serversOf(world)) server.replay = 'normal';
}
