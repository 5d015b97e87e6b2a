/** Waits for a cluster to reach a given state, and reports its events and errors meanwhile. */
import { isSilence } from '../../common/rpc/silence.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import { Interrupted, type Control, type Deadline } from '../../common/control.ts';
import { isOfFamily, type EventKind } from '../../system/event-kinds.ts';
import { EventReader } from './events.ts';
import { heldBack } from '../../decide/cluster/maintenance.ts';
import {
  complaints,
  lastingError,
  mayReconnect,
  missing,
  pendingLogins,
} from '../../decide/cluster/health.ts';
import type { OrbitEvent } from '../../system/event.ts';
import { sleep } from '../../system/lifecycle.ts';

/** How often the status is polled. An agent answers within a few milliseconds. */
const POLL_MS = 200;
/** How long a cluster that only a person can heal gets to turn out healthy after all. */
const HELD_BACK_MS = 10_000;
/** An error whose cause has just been removed is reported until the agent's next attempt. */
const LASTING_MS = 20_000;
/** How long a command waits for the agents' first logins. Each has a timeout of a few seconds. */
const LOGINS_MS = 30_000;
/** How long it waits for members and archivers to stream again. They may have a lasting fault. */
const RECONNECT_MS = 5_000;
/** The events that say the same as the result of their operation. */
const NEW_PRIMARY = new Set<EventKind>(['promoted', 'switchover-done', 'promote-done']);

/**
 * Waits until every member of `spec` is healthy, all other members are gone, and the agents of this
 * machine report. Throws `timed-out` with a list of the unmet conditions.
 */
export function waitHealthy(
  control: Control,
  cluster: Cluster,
  spec: ClusterSpec,
  deadline: Deadline,
): Promise<StatusDocument> {
  const what = `for cluster ${cluster.name} to be healthy`;
  const own = cluster.file.agents.filter(({ host }) => Object.hasOwn(spec.hosts, host));
  const missingIn = (status: StatusDocument): string[] => [
    ...missing(status, spec),
    ...own
      .filter(
        ({ host }) =>
          !status.agents.some((one) => one.host === host && one.state !== 'unreachable'),
      )
      .map(({ host }) => `the agent of ${host} does not report`),
  ];
  return waitFor(control, cluster, deadline, what, unlessHeldBack(missingIn));
}

/**
 * The status with which a command ends that has started, promoted or restored a server. It waits
 * for the agents' logins in the new state, since only they show whether clients can connect. The
 * command's work is done by then, so a login that stays without a result only causes a warning.
 */
export async function checkedStatus(control: Control, cluster: Cluster): Promise<StatusDocument> {
  const began = performance.now();
  for (;;) {
    const status = await cluster.status();
    const waitedMs = performance.now() - began;
    const pending = pendingLogins(status);
    const timeoutMs = pending.length > 0 ? LOGINS_MS : mayReconnect(status) ? RECONNECT_MS : 0;
    if (waitedMs >= Math.min(timeoutMs, control.timeoutMs ?? Infinity)) {
      for (const one of pending) control.progress.warn(one);
      return status;
    }
    await sleep(POLL_MS, control.signal);
    if (control.signal.aborted) throw new Interrupted();
  }
}

type MissingIn = (status: StatusDocument) => string[] | Promise<string[]>;

/** Ends a wait with an error if a pause, a stopped member or a lasting error makes it hopeless. */
export function unlessHeldBack(missingIn: MissingIn): MissingIn {
  let since: number | null = null;
  return async (status) => {
    const waiting = await missingIn(status);
    const error = waiting.length === 0 ? null : (heldBack(status) ?? lastingError(status));
    const graceMs = heldBack(status) === null ? LASTING_MS : HELD_BACK_MS;
    since = error === null ? null : (since ?? performance.now());
    if (since !== null && performance.now() - since >= graceMs) throw error;
    return waiting;
  };
}

/**
 * Polls the status until `missingIn` returns no unmet condition, and returns that status. Meanwhile
 * reports new events, and new errors of members.
 * @param told the errors that have been reported already, and the ids of operations whose result
 * the caller reports
 */
export async function waitFor(
  control: Control,
  cluster: Cluster,
  deadline: Deadline,
  what: string,
  missingIn: MissingIn,
  told = new Set<string>(),
): Promise<StatusDocument> {
  const events = new EventReader(cluster, new Date());
  // The steps show the differences, the beginning and the end.
  const isTold = ({ kind, operation }: OrbitEvent): boolean =>
    kind === 'manifest-changed' ||
    isOfFamily(kind, 'operation-') ||
    ((kind.endsWith('-failed') || NEW_PRIMARY.has(kind)) && told.has(operation ?? ''));
  // Skip all earlier events.
  await events.next();
  let waiting: string[] = ['no agent has answered yet'];
  for (;;) {
    try {
      const status = await cluster.status();
      for (const event of await events.next())
        if (!isTold(event)) control.progress.report({ kind: 'event', event });
      for (const complaint of complaints(status)) {
        if (!told.has(complaint)) control.progress.warn(complaint);
        told.add(complaint);
      }
      waiting = await missingIn(status);
      if (waiting.length === 0) return status;
      control.progress.detail(waiting.join(', '));
    } catch (error) {
      // An agent that is still starting is asked again. Any other error is final.
      if (!isSilence(error)) throw error;
      waiting = [error.message];
    }
    await deadline.rest(POLL_MS, () => ({
      message: `gave up after ${Math.round(deadline.limitMs / 1000)} s of waiting ${what}: ${waiting.join(', ')}`,
      hint: 'it may still happen: see `pgorbit status` and `pgorbit events`; --timeout waits longer',
    }));
  }
}
