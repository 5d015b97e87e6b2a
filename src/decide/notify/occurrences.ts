/** The alerts that do not follow from the status. Pure. */
import type { Cause, ChangeOfPrimary } from '../../model/live.ts';
import { type LockOut, LOST_ADVICE, lostReason } from '../../model/lock-out.ts';
import type { Alert } from '../../model/notify.ts';

const CAUSES: Partial<Record<Cause, string>> = {
  down: 'has crashed',
  silent: 'was lost with its host or its agent',
  hang: 'has hung',
  'cut-off': 'was cut off from the other voters',
  storage: 'has lost its storage',
  request: 'was replaced on request',
};

/**
 * A switchover that has lost nothing needs nobody.
 * @param lostSlots the slots that the new primary lacks
 */
export function alertsOfChange(change: ChangeOfPrimary, lostSlots: readonly string[]): Alert[] {
  const { group, kind, cause, from, to, term, keepsCommits, waitedMs } = change;
  const pause = waitedMs === null ? '' : `; writes waited for ${(waitedMs / 1000).toFixed(1)} s`;
  const failover: Alert = {
    code: 'failover',
    state: 'event',
    level: keepsCommits ? 'warning' : 'error',
    group,
    subject: to,
    summary: `failover: the primary ${from} ${CAUSES[cause] ?? 'has failed'}`,
    action: `pgorbit has made ${to} the primary of term ${term}${pause}`,
    advice: `${keepsCommits ? 'no acknowledged commit is lost' : `the last commits of ${from} may be lost`}; \`pgorbit events\` shows what has happened`,
  };
  const slots = lostSlots.map((slot): Alert => ({
    code: 'slot-lost',
    state: 'event',
    level: 'error',
    group,
    subject: slot,
    summary: `the new primary ${to} lacks the replication slot ${slot}`,
    action: 'pgorbit can keep only logical slots with `failover` whose copy is complete',
    advice: 'set up its consumer again',
  }));
  return kind === 'failover' ? [failover, ...slots] : slots;
}

/** @param away the control hosts that the agent of `host` does not reach */
export const noLeader = (host: string, away: readonly string[]): Alert => ({
  code: 'no-leader',
  state: 'firing',
  level: 'error',
  group: null,
  subject: host,
  summary: `the agent of ${host} reaches no leading agent${away.length === 0 ? '' : `, and has no connection to ${away.join(', ')}`}`,
  action:
    'without a majority of the control hosts, pgorbit makes no failover, and may suspend a primary on local storage',
  advice: `bring the other hosts or the network back; \`pgorbit status\` on ${host} says what to do if they are lost`,
});

export const declaredLost = (lockOut: LockOut): Alert => ({
  code: 'declared-lost',
  state: 'firing',
  level: 'error',
  group: null,
  subject: lockOut.successor,
  summary: lostReason(lockOut).message,
  action: 'pgorbit stops its servers and routers, and elects no primary',
  advice: LOST_ADVICE,
});

export const resolved = (alert: Alert): Alert => ({
  ...alert,
  state: 'resolved',
  level: 'info',
  summary: `the alert "${alert.summary}" has ended`,
  action: '',
  advice: '',
});

/** A message that only shows that the way to the receiver works. */
export const sign = (code: 'test' | 'heartbeat', host: string): Alert => ({
  code,
  state: 'event',
  level: 'info',
  group: null,
  subject: host,
  summary: `a ${code} from the agent of ${host}`,
  action: '',
  advice: '',
});
