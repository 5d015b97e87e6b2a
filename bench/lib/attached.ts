/** Reads how long it took to attach (add) a replica from the event that its agent reports. */
import type { OrbitEvent } from '../../src/system/event.ts';

/** All times in seconds. */
export interface AttachTimes {
  total: number;
  checkpoint: number;
  clone: number;
  /** From the end of the clone until streaming. */
  start: number;
}

/**
 * Parses the latest `attached` event of a member.
 * @throws Error if there is none
 */
export function attachTimes(events: readonly OrbitEvent[], member: string): AttachTimes {
  const event =
    events.findLast((one) => one.kind === 'attached' && one.member === member) ??
    events.findLast((one) => one.kind === 'attached' && one.message.startsWith(`${member} `));
  const found =
    /attached in ([\d.]+) s: checkpoint ([\d.]+) s, [a-z ]+ ([\d.]+) s, start and catch-up ([\d.]+) s/.exec(
      event?.message ?? '',
    );
  if (found === null)
    throw new Error(
      `no event describes how ${member} was attached${event === undefined ? '' : `: ${event.message}`}`,
    );
  const [total, checkpoint, clone, start] = found.slice(1).map(Number) as [
    number,
    number,
    number,
    number,
  ];
  return { total, checkpoint, clone, start };
}
