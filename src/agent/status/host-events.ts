/** Reports that a host has become unreachable or is back, or that a link is broken, and frees what lost machines hold. */
import { changeDocument } from '../../consensus/change.ts';
import { AGENTS_KEY } from '../../consensus/store.ts';
import type { AgentsDocument } from '../../contract/documents.ts';
import { becauseOf, reason, type Reason } from '../../model/health.ts';
import type { EventDraft } from '../../system/event.ts';
import type { Lifecycle } from '../../system/lifecycle.ts';
import { PEER_CHECK_MS } from '../../system/tcp.ts';
import type { Chores } from '../leading/chores.ts';
import { stepAside } from '../leading/step-aside.ts';
import type { Needs } from '../needs.ts';
import type { Findings, FindingsNeeds } from './findings.ts';

const EVERY_MS = 1_000;
const DESCRIPTORS_MS = 5_000;
/** Longer than the restart of an agent takes. */
const SILENT_MS = 10_000;
/** By then the direct link has been tried again in vain. */
const RELAYED_MS = 8_000;

type Watcher = Needs<
  'config' | 'view' | 'store' | 'decider' | 'transport' | 'voters' | 'now' | 'tell'
> & { findings: Findings };

const eventOf = (host: string, isLost: boolean, cause?: string): EventDraft =>
  isLost
    ? {
        level: 'warning',
        kind: 'host-unreachable',
        message: `host ${host} is unreachable: its agent has not answered for ${SILENT_MS / 1000} s${becauseOf(cause)}`,
      }
    : {
        level: 'info',
        kind: 'host-reachable',
        message: `host ${host} is back: its agent answers again`,
      };

/** Names the broken links of this host. Of the two ends, the one whose name sorts first does that. */
export const linkNotices = ({ config, transport }: Needs<'config' | 'transport'>): Reason[] =>
  transport
    .cutLinks()
    .filter(({ host, ms }) => config.host < host && ms >= RELAYED_MS)
    .map(({ host, via }) => reason('link-cut', config.host, { other: host, via }));

export function watchHosts(
  agent: Watcher & FindingsNeeds & { chores: Chores },
  life: Lifecycle,
): void {
  const events = new HostEvents(agent);
  agent.chores.every(EVERY_MS, 'recording unreachable hosts', () => events.record());
  life.every(EVERY_MS, 'looking for the majority', () => events.look());
  life.every(EVERY_MS, "reading the user's certificates", () =>
    agent.findings.refreshCertificates(agent),
  );
  life.every(DESCRIPTORS_MS, 'counting descriptors', async () => {
    const { agentLacksDescriptors } = await agent.findings.refreshNotices(agent);
    // Such an agent could neither send an alert nor open a connection to another host.
    if (agentLacksDescriptors) stepAside(agent, agent.config.host);
  });
  life.every(PEER_CHECK_MS, 'looking for lost clients', () =>
    agent.members.disconnectLostClients(),
  );
}

class HostEvents {
  readonly #agent: Watcher;
  /** Since when this agent has been connected to no majority; null while it is. */
  #isolatedSince: number | null = null;
  /** The hosts that it has reported meanwhile. */
  readonly #missed = new Set<string>();

  constructor(agent: Watcher) {
    this.#agent = agent;
  }

  /** For the leading agent. It records what it has reported, because another may see the host return. */
  async record(): Promise<void> {
    const { view, store, decider, tell } = this.#agent;
    for (const [host, { unreachable = false }] of Object.entries(view.agents ?? {})) {
      const isLost = unreachable
        ? !decider.hears(host)
        : isExpected(view, host) && decider.silentMs(host) >= SILENT_MS;
      if (isLost === unreachable) continue;
      await changeDocument<AgentsDocument>(store, AGENTS_KEY, (agents) => {
        if (agents?.[host] === undefined) return agents;
        const { unreachable: _before, ...entry } = agents[host];
        return { ...agents, [host]: isLost ? { ...entry, unreachable: true } : entry };
      });
      if (!this.#missed.delete(host) || !isLost)
        tell(eventOf(host, isLost, this.#agent.findings.silences.causeOf(host)));
    }
  }

  /** For every agent: without a majority, none leads. */
  look(): void {
    const agent = this.#agent;
    const connected = new Set([agent.config.host, ...agent.transport.connected()]);
    const isRecorded = (host: string): boolean => agent.view.agents?.[host]?.unreachable === true;
    for (const host of this.#missed)
      if (isRecorded(host)) this.#missed.delete(host);
      else if (connected.has(host)) {
        this.#missed.delete(host);
        agent.tell(eventOf(host, false));
      }
    const voters = agent.voters();
    const away = voters.filter((host) => !connected.has(host));
    this.#isolatedSince =
      2 * away.length < voters.length ? null : (this.#isolatedSince ?? agent.now());
    if (agent.now() - (this.#isolatedSince ?? Infinity) < SILENT_MS) return;
    for (const host of away) {
      if (this.#missed.has(host) || isRecorded(host) || !isExpected(agent.view, host)) continue;
      this.#missed.add(host);
      agent.tell(eventOf(host, true));
    }
  }
}

/** Whether the host's agent has run before, and is meant to run now. */
export function isExpected({ cluster, agents }: Watcher['view'], host: string): boolean {
  const entry = agents?.[host];
  if (cluster === null || cluster.document.stopped || entry === undefined) return false;
  return (
    Object.hasOwn(cluster.document.spec.hosts, host) &&
    entry.release !== undefined &&
    entry.departure === undefined
  );
}
