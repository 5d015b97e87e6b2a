/** Connects hand-over.ts with the parts of an agent. */
import { drainMsOf } from '../../manifest/routers.ts';
import type { Agent } from '../agent.ts';
import type { StoppingHost } from './hand-over.ts';

export const stoppingHostOf = (agent: Agent): StoppingHost => ({
  host: agent.config.host,
  groups: () => {
    const { cluster, groups } = agent.view;
    if (cluster === null || cluster.document.stopped) return [];
    return [...groups.values()].flatMap(({ record }) => {
      const spec = cluster.document.spec.groups[record.group];
      return spec === undefined ? [] : { spec, record };
    });
  },
  voters: () => agent.voters(),
  connected: () => agent.transport.connected(),
  agents: () => agent.agedStatus()?.status.agents ?? [],
  leader: () => agent.store.leadership().leader,
  announce: () => agent.announceStop(),
  drain: async (signal) => {
    const groups = Object.values(agent.view.cluster!.document.spec.groups);
    const timeoutMs = Math.max(...groups.map(drainMsOf));
    const { routers } = agent.services;
    await routers.stop(false);
    await Promise.all([
      agent.members.drain(signal),
      ...routers.runners().map((router) => router.drain(timeoutMs, signal)),
    ]);
  },
  transferLead: (to) => agent.store.handOver(to),
  warn: (message) => agent.tell({ level: 'warning', kind: 'hand-over-skipped', message }),
});
