/** Compares what the clients observed in a round with the rows that exist at its end. Pure. */
import type { ClientHistory } from './clients/protocol.ts';
import {
  bothOpen,
  missing,
  rowKey,
  sharedTimelines,
  staleAcks,
  type Ack,
  type RowRead,
} from './history.ts';
import type { Topology } from './topologies.ts';

const SHOWN = 5;

export interface Verdict {
  /** Violations of guarantees. */
  failures: string[];
  /** Observations that are allowed but may be of interest. */
  remarks: string[];
  acknowledged: number;
}

/** @param present the keys of the rows on the primary */
export function judge(
  topology: Topology,
  histories: readonly ClientHistory[],
  present: ReadonlySet<string>,
): Verdict {
  const acks = histories.flatMap((history) => history.acks);
  const sights = histories.flatMap((history) => history.sights);
  const failures: string[] = [];
  const remarks: string[] = [];
  const lost = missing(acks, present);
  if (lost.length > 0)
    failures.push(
      `${lost.length} acknowledged commits are missing: ${lost.slice(0, SHOWN).map(describeAck).join('; ')}`,
    );
  const stale = staleAcks(acks);
  if (stale.length > 0)
    failures.push(
      `${stale.length} commits were acknowledged by an old primary after a new one had acknowledged commits: ${stale
        .slice(0, SHOWN)
        .map((pair) => `${describeAck(pair.stale)} after ${describeAck(pair.newer)}`)
        .join('; ')}`,
    );
  for (const { timeline, members } of sharedTimelines(acks))
    failures.push(`timeline ${timeline} had several writers: ${members.join(', ')}`);
  const gone = missing(sights, present);
  const phantoms = gone.filter((sight) => !sight.recovery || topology.replicaSightsStay);
  if (phantoms.length > 0)
    failures.push(
      `${phantoms.length} rows were read and have disappeared: ${phantoms.slice(0, SHOWN).map(describeRead).join('; ')}`,
    );
  if (gone.length > phantoms.length)
    remarks.push(
      `${gone.length - phantoms.length} rows that replicas showed before their commit was acknowledged have disappeared`,
    );
  for (const { looked, wrong } of histories.map((history) => history.sums))
    if (wrong.length > 0)
      failures.push(
        `${wrong.length} of ${looked} sums of the bank were wrong: ${wrong
          .slice(0, SHOWN)
          .map((one) => `${one.sum} on ${one.member}`)
          .join(', ')}`,
      );
  for (const { members, ms } of bothOpen(histories.flatMap((history) => history.open)).slice(0, 3))
    remarks.push(`${members.join(' and ')} were both out of recovery for ${Math.round(ms)} ms`);
  return { failures, remarks, acknowledged: acks.length };
}

const describeAck = (ack: Ack): string =>
  `${rowKey(ack)} by ${ack.member} on timeline ${ack.timeline} (sent ${ack.sent.toFixed(0)}, acknowledged ${ack.acked.toFixed(0)})`;
const describeRead = (sight: RowRead): string =>
  `${rowKey(sight)} on ${sight.member}${sight.recovery ? ' in recovery' : ''} at ${sight.at.toFixed(0)}`;
