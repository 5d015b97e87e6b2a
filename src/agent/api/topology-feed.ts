/** The feed from which this host's routers learn of the members. */
import { TopologyFeed } from '../../topology/feed.ts';
import { feedFolder } from '../../topology/lines.ts';
import { topologyOf } from '../../topology/topology.ts';
import type { Needs } from '../needs.ts';
import type { AgentOptions } from '../process/options.ts';
import type { Bulletin } from '../status/bulletin.ts';
import { carryOutRequest } from './member-request.ts';

type FeedNeeds = Needs<'home' | 'config' | 'view' | 'members' | 'transport'> &
  Parameters<typeof carryOutRequest>[0] & { agedStatus: Bulletin['aged'] };

export function topologyFeedOf(
  agent: FeedNeeds,
  user: AgentOptions['user'],
  hasLeader: () => boolean,
): TopologyFeed {
  const { home, config, view, members } = agent;
  return new TopologyFeed({
    folder: feedFolder(home, config.cluster, config.host),
    user,
    topology: () =>
      topologyOf({
        cluster: config.cluster,
        zone: view.cluster?.document.spec.hosts[config.host]?.zone,
        document: view.cluster?.document ?? null,
        records: [...view.groups.values()].map(({ record }) => record),
        status: agent.agedStatus()?.status ?? null,
        suspended: members.suspended,
        guarded: members.guarded,
        cutLinks: agent.transport.cutLinks().map(({ host }) => host),
        informed: hasLeader() && view.obstacle() === null,
        socketDirOf: (group, member) => members.socketDirOf(group, member),
      }),
    carryOut: (request, signal) => carryOutRequest(agent, request, signal),
  });
}
