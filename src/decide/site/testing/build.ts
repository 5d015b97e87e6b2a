/** Documents and answers of sites, for tests. */
import type { PeerSite, SiteAnswer, SiteDocument } from '../../../model/site.ts';
import { newSite } from '../document.ts';

export const peer = (cluster: string, clusterId = cluster): PeerSite => ({
  cluster,
  clusterId,
  agents: [],
  addresses: [],
  ca: '',
  cert: '',
  key: '',
});

/** The document of a site whose peer is `shop-b`. */
export const site = (
  role: SiteDocument['role'],
  patch: Partial<SiteDocument> = {},
): SiteDocument => ({
  ...newSite(role, peer('shop-b', 'id-b'), 1),
  ...patch,
});

/** An answer of the site `shop-b`. */
export const answer = (
  of: Partial<NonNullable<SiteAnswer['site']>> | null,
  group: Partial<SiteAnswer['groups'][string]> = {},
): SiteAnswer => ({
  cluster: 'shop-b',
  clusterId: 'id-b',
  site: of === null ? null : { role: 'standby', epoch: 1, handOver: null, declined: 0, ...of },
  agents: [],
  addresses: [],
  ca: '',
  groups: {
    main: {
      systemIdentifier: '7',
      leader: null,
      writable: false,
      streaming: true,
      position: { timeline: 1, lsn: '0/100' },
      timelines: [],
      newest: 1,
      ...group,
    },
  },
});
