/**
 * Keeps the connections to datanodes that belong to an unused connection to the gtm. They go to the
 * next session together, and are closed together. So no datanode has more of them than the gtm, and
 * a session that has its connection to the gtm never waits for another session to give one up.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { NO_STATE } from '../../router/session/session-state.ts';
import { close, SYNC } from './exchange.ts';

const parked = new WeakMap<Backend, Map<string, Backend>>();

/** @param isSoiled whether code may have left more than the coordinator's settings on the datanodes */
export function park(gtm: Backend, datanodes: Map<string, Backend>, isSoiled: boolean): void {
  if (!parked.has(gtm))
    gtm.onClosed(() => {
      for (const backend of unpark(gtm).values()) backend.terminate();
    });
  parked.set(gtm, datanodes);
  closeStatements(gtm);
  for (const backend of datanodes.values()) {
    backend.resume();
    closeStatements(backend);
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

/** The next session must not find the statements of this one. */
function closeStatements(backend: Backend): void {
  const names = [...backend.statements.keys()].filter((name) => name !== '');
  backend.statements.clear();
  if (names.length === 0) return;
  const messages = Buffer.concat([...names.map((name) => close('S', name)), SYNC]);
  backend.exchange(messages, () => undefined).catch(() => backend.cut());
}
