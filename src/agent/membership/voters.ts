/**
 * Chooses the control hosts, whose agents vote in the consensus: up to CONTROL_HOSTS hosts of the
 * manifest. All other hosts are learners: they have the cluster's state, but no part in decisions. If
 * a control host is removed from the manifest, or silent for long, another host takes its place.
 * The votes are spread over the zones, and a standby's host has one only if it is the third
 * (decide/cluster/control-hosts.ts).
 */
import { lacksKey } from '../compat.ts';
import type { Decider } from '../leading/decider.ts';
import type { ClusterView } from '../documents.ts';
import { lostHosts } from './departed.ts';
import type { Enrolment } from './enrolment.ts';
import type { RaftStore } from '../../consensus/raft-store.ts';
import type { Conf } from '../../consensus/core/types.ts';
import {
  eligibleHosts,
  hasSurplusVote,
  needlessVoters,
  nextControlHosts,
  votesNear,
  type Hosts,
  type ZoneOf,
} from '../../decide/cluster/control-hosts.ts';
import { CONTROL_HOSTS } from '../../model/agents.ts';

/** A control host that has been silent for this long is replaced, if another host can take over. */
const LOST_MS = 5 * 60_000;

export type VoterStep = {
  do: 'add' | 'choose' | 'promote' | 'demote' | 'remove' | 'forget';
  host: string;
} | null;

export interface VoterFacts {
  conf: Conf;
  /** The hosts of the manifest, without those in `abandoned`. */
  hosts: readonly string[];
  /** All hosts of the manifest. */
  declared: Hosts;
  /** The hosts whose agents have announced their address. */
  joined: readonly string[];
  /** The hosts whose machine was declared lost. */
  abandoned: readonly string[];
  /** The hosts that have members which their agent, or the group, still has to remove. */
  inUse: ReadonlySet<string>;
  /** The hosts that have ever been chosen as control hosts. */
  chosen: ReadonlySet<string>;
  /** Whether a chosen host has the authority's key and the certificate of a control host. */
  ready: (host: string) => boolean;
  /** Whether the host's agent has reported recently. */
  heard: (host: string) => boolean;
  /** Whether the host's agent has been silent for so long that it should be replaced. */
  lost: (host: string) => boolean;
  zoneOf: ZoneOf;
  /** The host of the leading agent. */
  leader: string | null;
  /** The hosts that have a primary. */
  writing: ReadonlySet<string>;
}

/**
 * The next change, or null. Only one change is made at a time, and never one that would leave fewer
 * than a majority of the voters answering. Pure.
 */
export function nextVoterStep(facts: VoterFacts): VoterStep {
  const { conf, hosts, declared, joined, abandoned, inUse, chosen, ready, heard, lost } = facts;
  const present = [...conf.voters, ...conf.learners];
  // A host that still has members needs the state until it has removed them.
  const needsState = (host: string): boolean => inUse.has(host) && !abandoned.includes(host);
  const added = [...hosts, ...joined.filter(needsState)].find(
    (host) => !present.includes(host) && joined.includes(host),
  );
  if (added !== undefined) return { do: 'add', host: added };

  const staying = conf.voters.filter((host) => hosts.includes(host));
  const learning = hosts.filter((host) => conf.learners.includes(host) && heard(host));
  const spare = eligibleHosts(declared, staying, learning);
  // A sixth vote enlarges the majority, which silent voters could then prevent.
  const mayAdd = staying.length < CONTROL_HOSTS || conf.voters.every(heard);
  const wanted = mayAdd ? nextControlHosts(staying, spare, facts.zoneOf) : [];
  if (wanted.length > 0) {
    // Hosts that know the authority's key come first, so that as few as possible learn it.
    const known = wanted.filter((host) => chosen.has(host));
    const next = known.find(ready);
    if (next !== undefined) return { do: 'promote', host: next };
    if (known.length === 0) return { do: 'choose', host: wanted[0]! };
  }

  // If such a host is silent, it must not keep its vote: it is added again as a learner.
  const beingRemoved = present.filter(
    (host) =>
      !hosts.includes(host) && (!needsState(host) || (conf.voters.includes(host) && !heard(host))),
  );
  // A lost voter is removed here, and a later step adds it again as a learner.
  const replaceable = staying.filter(lost).filter((host) => {
    const rest = staying.filter((voter) => voter !== host);
    // A spare host has no vote either because all are given away, or because it is for standbys.
    const isFull = staying.length >= CONTROL_HOSTS || declared[host]?.isForStandbys === true;
    return isFull && eligibleHosts(declared, rest, learning).length > 0;
  });
  const isDispensable = (host: string): boolean => {
    const rest = conf.voters.filter((voter) => voter !== host);
    return rest.length === conf.voters.length || 2 * rest.filter(heard).length > rest.length;
  };
  const removed = [...beingRemoved, ...replaceable].find(isDispensable);
  if (removed !== undefined) return { do: 'remove', host: removed };
  const needless = needlessVoters(declared, staying)
    .toSorted(
      (a, b) =>
        Number(heard(a)) - Number(heard(b)) ||
        Number(a === facts.leader) - Number(b === facts.leader),
    )
    .find(isDispensable);
  // An agent that has removed itself can't go on, so its successor adds it again.
  if (needless !== undefined)
    return { do: needless === facts.leader ? 'remove' : 'demote', host: needless };
  const surplus = surplusVoter(staying, facts);
  if (surplus !== undefined && isDispensable(surplus)) return { do: 'demote', host: surplus };
  const gone = joined.find(
    (host) => !hosts.includes(host) && !present.includes(host) && !inUse.has(host),
  );
  return gone === undefined ? null : { do: 'forget', host: gone };
}

/** A voter of the zone with the most votes, whose moment outside the consensus disturbs least. */
function surplusVoter(
  voters: readonly string[],
  { zoneOf, leader, heard, writing }: VoterFacts,
): string | undefined {
  if (!hasSurplusVote(voters, zoneOf)) return undefined;
  return voters
    .filter((host) => host !== leader)
    .toSorted(
      (a, b) =>
        votesNear(b, voters, zoneOf) - votesNear(a, voters, zoneOf) ||
        Number(heard(a)) - Number(heard(b)) ||
        Number(writing.has(a)) - Number(writing.has(b)),
    )[0];
}

export interface Settling {
  store: RaftStore;
  view: ClusterView;
  enrolment: Pick<Enrolment, 'choose' | 'forget'>;
  decider: Pick<Decider, 'hears' | 'silentMs'>;
  /** Whether the host is connected with the certificate of a control host. */
  showsControl: (host: string) => boolean;
}

export async function settleVoters(settling: Settling): Promise<void> {
  const { store, view, enrolment, decider, showsControl } = settling;
  if (view.cluster === null) return;
  const agents = view.agents ?? {};
  const abandoned = lostHosts(view);
  const { hosts } = view.cluster.document.spec;
  const step = nextVoterStep({
    abandoned,
    declared: hosts,
    conf: store.members(),
    hosts: Object.keys(hosts).filter((host) => !abandoned.includes(host)),
    joined: Object.keys(agents).filter(
      (host) => view.secrets?.adoption === undefined || !lacksKey(agents[host]),
    ),
    inUse: new Set(
      [...view.groups.values()].flatMap(({ record }) =>
        Object.values(record.members)
          .filter(({ host, goal }) => goal.kind !== 'remove' || !abandoned.includes(host))
          .map(({ host }) => host),
      ),
    ),
    chosen: new Set(Object.keys(agents).filter((host) => agents[host]?.control === true)),
    ready: (host) =>
      showsControl(host) && Object.hasOwn(view.authority?.key ?? {}, agents[host]?.seal ?? ''),
    heard: (host) => decider.hears(host),
    lost: (host) => decider.silentMs(host) > LOST_MS,
    zoneOf: (host) => hosts[host]?.zone,
    leader: store.leadership().leader,
    writing: new Set(
      [...view.groups.values()].flatMap(
        ({ record }) => record.members[record.primary ?? '']?.host ?? [],
      ),
    ),
  });
  if (step?.do === 'add') await store.addLearner(step.host);
  else if (step?.do === 'choose') await enrolment.choose(step.host);
  else if (step?.do === 'promote') await store.promote(step.host);
  else if (step?.do === 'remove') await store.remove(step.host);
  else if (step?.do === 'demote') {
    // Raft has no such step. The host runs members, so it does not wait a round for the state.
    await store.remove(step.host);
    await store.addLearner(step.host);
  }
  // A change that is being applied may have yet to record how the host leaves.
  else if (step?.do === 'forget' && view.change?.document.pending?.phase !== 'apply')
    await enrolment.forget(step.host);
}
