/** What the decision about one group has to know about the two sites. */
import type { SiteView } from '../group/site-view.ts';
import type { SiteAnswer, SiteDocument } from '../../model/site.ts';
import { siteFollowerName, siteSlotName } from './document.ts';

/** An answer older than this may no longer describe the other site's current state. */
const ANSWER_FRESH_MS = 3_000;

/** The other site's last answer and the time at which it arrived. */
export interface Heard {
  answer: SiteAnswer;
  /** In milliseconds, on this agent's monotonic clock. */
  at: number;
}

export const isFresh = (heard: Heard | null, now: number): heard is Heard =>
  heard !== null && now - heard.at <= ANSWER_FRESH_MS;

export function siteView(
  group: string,
  cluster: string,
  site: SiteDocument,
  heard: Heard | null,
  now: number,
): SiteView {
  const handedOver = site.role === 'standby' && site.handOver?.step === 'done';
  const { step = 'done' } = site.handOver ?? {};
  const handOver = site.role === 'primary' && step !== 'done' ? step : null;
  const there = heard?.answer.site == null ? undefined : heard.answer.groups[group];
  return {
    role: site.role,
    side: site.side,
    handOver,
    handedOver,
    // The other site fetches the remaining WAL from here until it has taken over.
    peerSlot: site.role === 'primary' || handedOver ? siteSlotName(site.peer.cluster) : null,
    name: siteFollowerName(cluster),
    slot: siteSlotName(cluster),
    end: site.ends?.[group] ?? null,
    upstream:
      there?.systemIdentifier == null
        ? null
        : {
            endpoint: there.leader === null ? null : { ...there.leader, site: site.peer.cluster },
            writable:
              there.writable && isFresh(heard, now) && heard.answer.site?.role === 'primary',
            systemIdentifier: there.systemIdentifier,
            timelines: there.timelines,
            newest: there.newest,
            ...(there.lossyTimeline !== undefined && { lossyTimeline: there.lossyTimeline }),
          },
  };
}
