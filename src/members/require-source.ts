/**
 * Keeps the data of a voter until new ones can be had. If the primary is lost, the election of the
 * next one may need them (decide/group/recall.ts). A standby site on Ceph needs those of its leader.
 */
import type { Endpoint } from '../model/record.ts';
import { PgorbitError } from '../system/errors.ts';
import type { Orders } from './orders.ts';

/**
 * @param answers whether the server at this endpoint answers
 * @throws `host-unreachable` if the data may still be needed, and the upstream does not answer
 */
export async function requireSource(
  { goal, record, ceph }: Pick<Orders, 'goal' | 'record' | 'ceph'>,
  answers: (upstream: Endpoint) => Promise<boolean>,
): Promise<void> {
  const mayVote = record.role !== 'standby' && record.former?.replacedBy === record.incarnation;
  const isNeeded = mayVote || ceph?.leads === true;
  if (goal.kind !== 'follow' || !isNeeded || record.joined || (await answers(goal.upstream)))
    return;
  throw new PgorbitError(
    'host-unreachable',
    `${record.name} keeps its data while ${goal.upstream.member} is unavailable`,
    { hint: 'it gets new data as soon as a primary answers' },
  );
}
