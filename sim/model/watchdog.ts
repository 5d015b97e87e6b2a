/** The watchdog of a simulated primary (src/engine/watchdog.ts). No fault of its agent affects it. */
import type { OwnWatchdog, Watchdog, WatchdogOptions } from '../../src/engine/watchdog.ts';
import type { ModelAgent } from './agent.ts';
import type { Server } from './server.ts';

/** How long after the end of the lease a real watchdog has suspended the server. */
const LATE_MS = 110;

const NONE: OwnWatchdog = { works: () => true, dismiss: () => undefined, renew: () => undefined };
const running = new WeakMap<Server, Set<Watchdog>>();

export const watchdogsOf = (server: Server | undefined): Watchdog[] => [
  ...((server && running.get(server)) ?? []),
];

export function startWatchdog(
  agent: ModelAgent,
  server: Server | undefined,
  { leftMs, killAfterMs, onSuspend }: WatchdogOptions,
): OwnWatchdog {
  const { world } = agent;
  const { clock, rules } = world;
  if (server === undefined || agent.isOld || !rules.watchdog) return NONE;
  const all = running.get(server) ?? new Set();
  let deadline = Infinity;
  let wakesAt = Infinity;
  let hasFired = false;
  const wait = (): void => {
    if (deadline >= wakesAt) return;
    const at = (wakesAt = deadline);
    clock.after(Math.max(0, at - clock.now), () => {
      if (at !== wakesAt || hasFired || !watchdog.works()) return;
      wakesAt = Infinity;
      if (deadline > at) wait();
      else fire();
    });
  };
  const fire = (): void => {
    hasFired = true;
    if (!rules.killsHung && server.postmasterHangs) return;
    world.trace(() => `the watchdog of ${server.member} suspends it`);
    server.process.freeze({ by: 'agent' });
    agent.process.after(0, () => onSuspend?.());
    clock.after(killAfterMs, () => {
      if (watchdog.works()) server.kill();
    });
  };
  const watchdog: OwnWatchdog = {
    works: () => server.alive && all.has(watchdog),
    dismiss: () => void all.delete(watchdog),
    renew() {
      deadline = Math.max(0, clock.now + leftMs() + LATE_MS);
      wait();
    },
  };
  running.set(server, all.add(watchdog));
  watchdog.renew();
  return watchdog;
}
