/**
 * Keeps the connections to datanodes that belong to an unused connection to the gtm. They go to the
 * next session together, and are closed together. So no datanode has more of them than the gtm, and
 * a session that has its connection to the gtm never waits for another session to give one up.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { NO_STATE } from '../../router/session/session-state.ts';
import { close, SYNC } from './exchange.ts';
import { isShared } from './shared-statements.ts';

/** A connection with more prepared statements keeps none for the next session. */
const MOST_KEPT = 200;
const parked = new WeakMap<Backend, Map<string, Backend>>();

/** @param isSoiled whether code may have left more than the coordinator's settings on the datanodes */
export function park(gtm: Backend, datanodes: Map<string, Backend>, isSoiled: boolean): void {
  if (!parked.has(gtm))
    gtm.onClosed(() => {
      for (const backend of unpark(gtm).values()) backend.terminate();
    });
  parked.set(gtm, datanodes);
  closeStatements(gtm, false);
  for (const backend of datanodes.values()) {
    backend.resume();
    closeStatements(backend, !isSoiled && backend.statements.size <= MOST_KEPT);
    backend.user = {
      reply: () => true,
      answered: () => undefined,
      lost: () => undefined,
      drained: () => undefined,
      yieldBackend: async () => {
        backend.terminate();
        return true;
      },
    };
    if (!isSoiled) continue;
    backend.state = NO_STATE;
    backend.run('discard all').catch(() => backend.cut());
  }
}

export function unpark(gtm: Backend): ReadonlyMap<string, Backend> {
  const datanodes = parked.get(gtm);
  if (datanodes !== undefined) parked.set(gtm, new Map());
  return datanodes ?? new Map();
}

/** @param keepsShared false on the gtm, where the next session could list and execute them by name */
function closeStatements(backend: Backend, keepsShared: boolean): void {
  const names: string[] = [];
  for (const [name, parse] of backend.statements) {
    if (keepsShared && isShared(parse)) continue;
    backend.statements.delete(name);
    if (name !== '') names.push(name);
  }
  if (names.length === 0) return;
  const messages = Buffer.concat([...names.map((name) => close('S', name)), SYNC]);
  backend.exchange(messages, () => undefined).catch(() => backend.cut());
}
