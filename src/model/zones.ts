/** What the loss of a zone would do to a group, and the words for it. */
import type { Risk } from './live.ts';
import { boolean, described, list, object, text, texts, word, type TypeOf } from './schema.ts';

/** `unzoned`: the zone alone could be lost, but not together with the hosts that name no zone. */
export type ZoneRisk = Risk | 'unzoned';

export const zoneOutlook = object({
  survives: described(
    boolean,
    'whether the loss of any one zone now would lose no acknowledged commit, and writes would go on',
  ),
  zones: list(
    object({
      name: text,
      hosts: texts,
      keepsCommits: described(boolean, 'whether every acknowledged commit is also elsewhere'),
      risks: described(list(word<ZoneRisk>()), 'why it must not be lost; empty if it may'),
    }),
  ),
  awaited: described(texts, 'the members and control hosts that do not count at present'),
  advice: described(texts, 'what to add or change; empty if it survives'),
});
export type ZoneOutlook = TypeOf<typeof zoneOutlook>;

export const RISK_TEXTS: Readonly<Record<ZoneRisk, string>> = {
  'no-primary': 'no primary is known to work',
  machine: 'the hosts share a machine',
  storage: 'it has the volume',
  majority: 'no majority of agents would be left',
  votes: 'too few voters would be left',
  'no-successor': 'no replica would take over',
  manual: 'failovers are manual',
  paused: 'the cluster is paused',
  async: 'the last commits would be lost',
  router: 'no router would be left',
  unzoned: 'hosts without a zone may be in it',
};
