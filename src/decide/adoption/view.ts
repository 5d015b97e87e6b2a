/** The source of an adoption as the rules for a standby site see it, and as the status shows it. */
import type { Adoption, AdoptionPhase, AdoptionStatus } from '../../model/adoption.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { GroupRecord } from '../../model/record.ts';
import { lsnNumber } from '../group/context.ts';
import type { SiteView } from '../group/site-view.ts';
import type { Sight, Watch } from './watch.ts';

/** A promotion that has begun is never withdrawn, whatever the document says. */
export const phaseOf = ({ phase }: Adoption, record: GroupRecord | undefined): AdoptionPhase =>
  record !== undefined && record.standbySite !== true ? 'promoting' : phase;

/** Whether the cluster is a copy of another site or of a source, and accepts no writes. */
export const onlyFollows = ({ site, adoption }: StatusDocument): boolean =>
  site?.role === 'standby' || (adoption !== undefined && adoption.phase !== 'promoting');

export const runs = ({ state }: Sight): boolean => state !== 'stopped' && state !== 'silent';

export function sourceView(
  adoption: Adoption,
  record: GroupRecord | undefined,
  watch: Watch | null,
): SiteView {
  const { origin, server, phase, end } = adoption;
  const newest = watch?.last?.position.timeline ?? 1;
  // The agents may have been down for long since the WAL was verified, so they look first.
  const promotes =
    (record !== undefined && record.standbySite !== true) ||
    (phase === 'promoting' && watch !== null && !runs(watch.sight));
  const state = watch?.sight.state;
  return {
    source: { where: origin.where, abandoned: phase === 'abandoned' },
    role: promotes ? 'primary' : 'standby',
    side: newest % 2 === 0 ? 1 : 0,
    handOver: null,
    handedOver: false,
    peerSlot: null,
    name: origin.slot,
    slot: origin.slot,
    end,
    upstream: {
      endpoint: { site: 'source', member: origin.where, address: server.host, port: server.port },
      writable: state === 'primary' || state === 'standby',
      systemIdentifier: origin.systemIdentifier,
      timelines: watch?.last?.timelines ?? [],
      newest,
    },
  };
}

const FINISH = '`pgorbit adopt --finish` moves the writes here; `pgorbit adopt --abandon` gives up';

/** What is wrong with the source, and what a person can do about it. */
export function troubleOf(where: string, { state, answer, why }: Sight): [string, string] | null {
  const repoint = 'run `pgorbit adopt URI` with the address and account of the present primary';
  switch (state) {
    case 'primary':
      return null;
    case 'standby':
      return [
        `${where} has become a standby${answer?.upstream == null ? '' : ` of ${answer.upstream}`}`,
        repoint,
      ];
    case 'busy':
      return [`${where} is starting or stopping`, 'wait for it'];
    case 'stopped':
      return [`${where} is stopped`, 'start it again, or run `pgorbit adopt --finish`'];
    case 'unusable':
      return [`${where} cannot be followed: ${why}`, `correct that there, or ${repoint}`];
    case 'silent':
      return [`${where} does not answer: ${why}`, `check the network, or ${repoint}`];
  }
}

/** @param received the end of the WAL on the member that follows the source */
export function statusOfAdoption(
  adoption: Adoption,
  record: GroupRecord | undefined,
  watch: Watch | null,
  received: string | null,
): AdoptionStatus {
  const { where, slot } = adoption.origin;
  const phase = phaseOf(adoption, record);
  const sight = watch?.sight ?? { state: 'silent', why: 'it has not been asked yet' };
  const trouble = phase === 'promoting' ? null : troubleOf(where, sight);
  const there = sight.answer?.position.lsn ?? null;
  const next = {
    following: trouble?.[1] ?? FINISH,
    finishing: trouble?.[1] ?? FINISH,
    promoting: 'keep the old server stopped; `pgorbit adopt --finish` waits for the rest',
    abandoned: '`pgorbit adopt --abandon` removes the slot and the cluster',
  };
  return {
    phase,
    source: where,
    slot,
    state: sight.state,
    lagBytes:
      there === null || received === null
        ? null
        : Math.max(0, lsnNumber(there) - lsnNumber(received)),
    problem: trouble?.[0] ?? null,
    next: next[phase],
  };
}
