/**
 * What a router does for the processes of earlier releases. An upgrade replaces the workers but not
 * their supervisor, and old workers serve their clients until these have finished.
 */
import type { StoredConfig } from '../contract/router.ts';
import { stopCompanion } from '../system/companion.ts';
import { sleep } from '../system/lifecycle.ts';
import { isAlive, type ProcessId } from '../system/proc.ts';
import { PREDECESSOR } from './channel.ts';
import type { Counter } from './login/client-limits.ts';
import type { Supervisor } from './supervisor.ts';

/**
 * Needed for coordinators of 0.1.0, which have no supervisor and can't pass their port on: stops the
 * one in PREDECESSOR, and opens the port as soon as that process has closed it. Call this before load().
 */
export async function replacePredecessor(
  supervisor: Supervisor,
  read: () => StoredConfig,
): Promise<void> {
  const predecessor = process.env[PREDECESSOR];
  if (predecessor === undefined) return;
  const [id, { endpoints }] = [JSON.parse(predecessor) as ProcessId, read()];
  const listen = async (): Promise<void> => {
    while (isAlive(id) && (await supervisor.listenOn(endpoints).catch(() => 'in use')) === 'in use')
      await sleep(1);
  };
  await Promise.all([stopCompanion({ id }, 'the former coordinator'), listen()]);
}

/** Needed for supervisors of 0.1.0, which call this instead of configure(). */
export type FormerWorkerCalls = { useTls(tls: StoredConfig['tls']): void };

/** Needed for workers of 0.1.0, which answer a source that they don't know with other rows. */
export const hasDatabase = (row: object): boolean => 'database' in row;

/** Needed for workers of 0.1.0, whose clients would be missing from SHOW ENDPOINTS. */
export const hasEndpoint = (row: object): boolean => 'endpoint' in row;

/**
 * Needed for supervisors up to 0.4.0, which can't count the clients under a limit: each worker then
 * counts its own.
 */
export function withOwnCounts(counter: Counter): Counter {
  const counts = new Map<string, number>();
  const own = (key: string): number => counts.get(key) ?? 0;
  return {
    async enter(key, limit) {
      const hasRoom = await counter.enter(key, limit).catch(() => own(key) < limit);
      if (hasRoom) counts.set(key, own(key) + 1);
      return hasRoom;
    },
    leave(key) {
      counts.set(key, own(key) - 1);
      counter.leave(key);
    },
  };
}
