/**
 * Determines which hosts of a manifest are on this machine, and which agents and volumes they need.
 * Pure.
 */
import { firstVoters } from '../../decide/cluster/control-hosts.ts';
import type { AgentAddress } from '../../model/agents.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import type { ClusterFile } from '../../contract/home.ts';

export interface AgentPlan {
  /** The port is null if it has not been chosen yet. */
  agents: (Omit<AgentAddress, 'port'> & { port: number | null })[];
  founders: string[];
}

/**
 * Returns the agents that this machine needs for the spec `after`. `remote` lists the hosts on
 * other machines. A host that is being removed keeps its agent until its members are gone. Throws
 * `host-unreachable` if a new cluster would have no agent on this machine.
 */
export function planAgents(
  file: ClusterFile | null,
  before: ClusterSpec | null,
  after: ClusterSpec,
  remote: readonly string[] = [],
): AgentPlan {
  const wanted = Object.values(after.hosts)
    .filter((host) => !remote.includes(host.name))
    .map((host) => {
      const known = file?.agents.find(
        (agent) => agent.host === host.name && agent.address === host.address,
      );
      return { host: host.name, address: host.address, port: host.port ?? known?.port ?? null };
    });
  const beingRemoved =
    before === null
      ? []
      : (file?.agents ?? []).filter((agent) => after.hosts[agent.host] === undefined);
  if (wanted.length === 0 && remote.length === 0)
    throw new PgorbitError('manifest-invalid', `cluster ${after.cluster} has no host`);
  if (wanted.length === 0 && file === null) throw noneHere(after);
  // The founders are the first voters of the agents' consensus. Until a manifest has been applied,
  // there is no state to lose, so the founders can still change.
  const founders =
    file === null || before === null
      ? firstVoters(
          after.hosts,
          wanted.map((agent) => agent.host),
        )
      : file.founders;
  return { agents: [...wanted, ...beingRemoved], founders };
}

function noneHere({ hosts }: ClusterSpec): PgorbitError {
  const list = Object.values(hosts)
    .map((host) => `${host.name} (${host.address})`)
    .join(', ');
  return new PgorbitError('host-unreachable', `none of the hosts is this machine: ${list}`, {
    hint: 'run `pgorbit up` on one of them, or give one an address of this machine, such as 127.0.0.1; PGORBIT_LOCAL_ADDRESSES overrides the detected addresses',
  });
}

export interface Whereabouts {
  file: Pick<ClusterFile, 'agents' | 'remote'> | null;
  /** Hosts that have a token to join, or will get one. */
  invited: readonly string[];
  /** Returns whether the address belongs to this machine. */
  own: (address: string) => boolean;
}

/**
 * Returns the hosts on other machines: hosts that have joined from another machine or are invited
 * to, and hosts whose address does not belong to this machine. A host whose agent was created on
 * this machine is never among them.
 */
export function remoteHosts(spec: ClusterSpec, { file, invited, own }: Whereabouts): string[] {
  return Object.values(spec.hosts)
    .filter(({ name, address }) => {
      if (file?.agents.some((agent) => agent.host === name) === true) return false;
      return (
        file?.remote.some((agent) => agent.host === name) === true ||
        invited.includes(name) ||
        !own(address)
      );
    })
    .map((host) => host.name);
}
