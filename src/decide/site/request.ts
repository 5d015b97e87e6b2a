/**
 * Checks a user's request to a site. It is either refused with the reason, or answered with the
 * document that carries it out.
 */
import { PgorbitError } from '../../system/errors.ts';
import { lsnNumber } from '../group/context.ts';
import type { WalPosition } from '../../model/record.ts';
import type { SiteAnswer, SiteDocument } from '../../model/site.ts';
import { offer, type GroupFacts } from './decide.ts';
import { nextEpoch } from './document.ts';
import { admit } from '../operation/admit.ts';
import type { Running } from '../operation/running.ts';
import type { Begun } from '../../model/operation.ts';

/**
 * How many bytes of WAL the other site may lack when a switchover begins. That site receives the
 * rest before it takes over. Its answer is not the newest, and a switch of segments adds 16 MB at once.
 */
const LAG = 32 * 1024 * 1024;

export interface Ask {
  own: SiteDocument;
  /** This cluster. */
  self: { cluster: string; clusterId: string };
  /** The other site's last answer; null if it is too old. */
  answer: SiteAnswer | null;
  groups: Readonly<Record<string, GroupFacts & { busy: string | null }>>;
  running: Running;
}

/**
 * `done`: nothing to do. `ask-peer`: the other site has to carry out the request. `write`: store
 * the document.
 */
export type SwitchoverAct =
  | { do: 'done' }
  | { do: 'ask-peer' }
  | { do: 'write'; document: SiteDocument };

/**
 * Makes `to` the primary site. If `to` has just handed over and the other site has not taken over
 * yet, this cancels the hand-over: the other site stores that it declines.
 * @throws PgorbitError `usage`, `unsafe`, `state-conflict`
 */
export function switchover(ask: Ask, to: string, begun?: Begun, acceptLoss = false): SwitchoverAct {
  const { own, self, answer } = ask;
  if (to !== self.cluster && to !== own.peer.cluster)
    throw new PgorbitError('usage', `there is no site ${to}`, {
      hint: `The sites are ${self.cluster} and ${own.peer.cluster}.`,
    });
  if (to === self.cluster) {
    if (own.role === 'primary' && own.handOver === null) return { do: 'done' };
    if (own.role === 'primary') return { do: 'write', document: withoutHandOver(own) };
    return { do: 'ask-peer' };
  }
  if (own.role === 'standby') {
    if (own.handOver !== null) return { do: 'done' };
    const offered = offer(own, self.clusterId, answer);
    // Once this is stored, the site will not take over in that epoch, even if messages about it
    // arrive later.
    if (offered !== null)
      return { do: 'write', document: { ...own, epoch: offered.epoch, declined: offered.epoch } };
    return { do: 'done' };
  }
  if (own.handOver !== null) return { do: 'done' };
  refuseUnready(ask);
  return {
    do: 'write',
    document: {
      ...own,
      handOver: {
        epoch: nextEpoch(own.side === 1 ? 0 : 1, own.epoch),
        to: own.peer.clusterId,
        step: 'checkpoint',
        ends: {},
        ...(begun && { begun }),
        ...(acceptLoss && { acceptLoss }),
      },
      note: null,
    },
  };
}

/** Cancels a hand-over, while this is still the primary site. */
export const withoutHandOver = (own: SiteDocument): SiteDocument => ({
  ...own,
  handOver: null,
  note: 'the hand-over was canceled by a user',
});

/** The default target of a switchover: the current standby site. */
export const otherSite = ({ own, self }: Ask): string =>
  own.role === 'primary' || own.handOver !== null ? own.peer.cluster : self.cluster;

function refuseUnready({ own, answer, groups, running }: Ask): void {
  const { cluster } = own.peer;
  const hint =
    'After a switchover, the sites need some seconds: try again. `pgorbit status` on both sites has the details.';
  const refuse = (why: string): never => {
    throw new PgorbitError('unsafe', why, { hint });
  };
  if (answer === null) refuse(`${cluster} cannot take over: it does not answer`);
  // A site that does not know the current epoch may still be waiting for the result of its own
  // hand-over.
  if (answer?.site?.role !== 'standby' || answer.site.epoch !== own.epoch)
    refuse(`${cluster} cannot take over: it is not a standby site of this cluster at the moment`);
  admit('hand-over', running);
  for (const [name, facts] of Object.entries(groups)) {
    const there = answer?.groups[name];
    if (facts.busy !== null)
      throw new PgorbitError('state-conflict', `group ${name} is busy: ${facts.busy}`, {
        hint: 'Try again when that is done.',
      });
    if (facts.state !== 'ready')
      refuse(`group ${name} is not known to have a running primary on this site`);
    if (there === undefined) refuse(`${cluster} cannot take over: it has no group ${name}`);
    if (there?.streaming !== true)
      refuse(
        `${cluster} cannot take over: its group ${name} is not known to stream from this site`,
      );
    if (lag(facts.position, there?.position ?? null) > LAG)
      refuse(
        `${cluster} cannot take over yet: its group ${name} lags by ${Math.round(lag(facts.position, there?.position ?? null) / 1024 / 1024)} MB of WAL`,
      );
  }
}

/** How many bytes of WAL `there` is behind `here`; Infinity if either position is unknown. */
export const lag = (here: WalPosition | null, there: WalPosition | null): number =>
  here === null || there === null
    ? Infinity
    : Math.max(0, lsnNumber(here.lsn) - lsnNumber(there.lsn));

/**
 * Makes this site the primary one without the other site's consent.
 * @param options `answers`: the other site answers or still sends WAL
 * @returns the new document, or null if this already is the primary site
 * @throws PgorbitError `unsafe`
 */
export function promoteSite(
  { own, self, groups }: Ask,
  options: { force: boolean; answers: boolean; peerEpoch: number },
): SiteDocument | null {
  const { cluster } = own.peer;
  if (own.role === 'primary') return null;
  if (options.answers) {
    throw new PgorbitError(
      'unsafe',
      `cannot promote this site while ${cluster} is running: both sites would accept writes`,
      {
        hint: `To hand over without data loss, run \`pgorbit site switchover --to ${self.cluster}\`.`,
      },
    );
  }
  if (!options.force) {
    throw new PgorbitError(
      'unsafe',
      `${cluster} does not answer, but it may still be running; transactions that it has committed and this site has not received would be lost`,
      {
        hint: `If ${cluster} is lost or permanently disconnected, run \`pgorbit site promote --force\`.`,
      },
    );
  }
  const none = Object.entries(groups).find(([, facts]) => facts.position === null);
  if (none !== undefined)
    throw new PgorbitError(
      'unsafe',
      `cannot promote this site: group ${none[0]} has no running copy of the data that reports`,
      { hint: '`pgorbit status` shows the cause.' },
    );
  const epoch = nextEpoch(own.side, own.epoch, options.peerEpoch, own.handOver?.epoch ?? 0);
  return {
    ...own,
    role: 'primary',
    epoch,
    handOver: null,
    ends: null,
    note: `promoted by a user in epoch ${epoch}`,
  };
}
