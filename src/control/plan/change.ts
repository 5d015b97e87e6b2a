/**
 * What a manifest means for this machine: which hosts are here, and what differs from the cluster as
 * far as this machine knows it. Pure.
 */
import type { ClusterSpec } from '../../model/spec.ts';
import type { Change } from '../../manifest/diff.ts';
import { compareSpecs, keepChoices } from '../../decide/cluster/compare.ts';
import { withStandbyHosts } from '../../decide/cluster/standby-hosts.ts';
import type { Manifest } from '../change/manifest.ts';
import { type Present, specInForce } from '../change/present.ts';
import { planAgents, remoteHosts } from './agents.ts';
import { withShownConsistency } from '../../decide/cluster/consistency.ts';
import { keepPoolModes } from '../../decide/cluster/pgbouncer.ts';
import { withAgentPorts } from '../../decide/cluster/ports.ts';

export interface PlanInput {
  present: Present;
  manifest: Manifest;
  /** Hosts that will join from another machine. */
  invited: readonly string[];
  /** Returns whether the address belongs to this machine. */
  isOwn: (address: string) => boolean;
}

export interface Plan {
  present: Present;
  /**
   * The wanted manifest. Its spec includes the PostgreSQL version and the ports that were chosen
   * earlier.
   */
  manifest: Manifest;
  /** The spec in force, or null for a new cluster. */
  before: ClusterSpec | null;
  changes: Change[];
  /** Hosts whose agents run on other machines. */
  remote: string[];
  /** True if the agents can make all checks: those of this machine run, and no volume changes. */
  selfSufficient: boolean;
}

/**
 * Throws `unsafe` or `remove-primary` for a change that can't be made in place, and
 * `host-unreachable` if none of the hosts is this machine.
 */
export function planChange({ present, manifest, invited, isOwn }: PlanInput): Plan {
  const { file, hosts, status } = present;
  const agents = [...(file?.agents ?? []), ...(file?.remote ?? [])];
  const before = withAgentPorts(specInForce(present), agents);
  const remote = remoteHosts(manifest.spec, {
    file,
    invited: [...invited, ...(hosts?.tokens ?? []).map((token) => token.host)],
    own: isOwn,
  });
  // The ports of the agents can still change as long as no manifest is in force.
  const spec =
    before === null
      ? withStandbyHosts(null, manifest.spec)
      : keepChoices(before, keepPoolModes(before, manifest.spec, manifest.text), agents, status);
  planAgents(file, before, spec, remote);
  // While no agent answers, the text in force is not known.
  const textBefore = present.document?.manifest ?? manifest.text;
  const changes = compareSpecs(
    before && withShownConsistency(before, textBefore),
    withShownConsistency(spec, manifest.text),
    status,
  );
  return {
    present,
    manifest: { ...manifest, spec },
    before,
    changes,
    remote,
    selfSufficient:
      before !== null &&
      !changes.some(({ kind }) => kind === 'volume') &&
      Object.keys(spec.hosts).every(
        (host) => remote.includes(host) || present.running.includes(host),
      ),
  };
}
