/** Plans a change by comparing the current cluster with the wanted manifest. Pure. */
import type { ClusterSpec } from '../../model/spec.ts';
import type { Change } from '../../manifest/diff.ts';
import { compareSpecs, runningMajor } from '../../decide/cluster/compare.ts';
import { LIMITS } from '../../members/postgres/configuration.ts';
import type { Manifest } from '../change/manifest.ts';
import { type Present, specInForce } from '../change/present.ts';
import { planAgents, remoteHosts } from './agents.ts';
import { keepPorts, withAgentPorts } from '../../decide/cluster/ports.ts';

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
  /** True if nothing has to be changed, and no agent has to be started on this machine. */
  idle: boolean;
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
      ? manifest.spec
      : keepMajor(before, keepPorts(before, manifest.spec, agents), status && runningMajor(status));
  planAgents(file, before, spec, remote);
  const changes = compareSpecs(before, spec, status);
  return {
    present,
    manifest: { ...manifest, spec },
    before,
    changes,
    remote,
    idle:
      before !== null &&
      changes.length === 0 &&
      Object.keys(spec.hosts).every(
        (host) => remote.includes(host) || present.running.includes(host),
      ),
  };
}

/**
 * Returns `after` with the major version of `before`, if the manifest names none. A newer major
 * version may have been installed since, but it can't read the existing data directories.
 * @param running the major version that runs, if it is known
 */
export function keepMajor(
  before: ClusterSpec,
  after: ClusterSpec,
  running: number | null,
): ClusterSpec {
  const version = before.engine.version ?? running;
  return version === null || after.engine.version !== null || after.engine.bin !== null
    ? after
    : { ...after, engine: { ...after.engine, version } };
}

/**
 * Returns whether the primary of `group` must restart before the replicas. This is the case if a
 * limit such as max_connections is lowered, because a standby needs at least the primary's value
 * (https://www.postgresql.org/docs/current/hot-standby.html#HOT-STANDBY-ADMIN).
 */
export function primaryFirst(changes: readonly Change[], group: string): boolean {
  return changes.some((change) => {
    if (!change.setting || change.name !== group) return false;
    const limit = LIMITS.find(([name]) => name === change.field);
    if (limit === undefined) return false;
    const [, , standard] = limit;
    return Number(change.after ?? standard) < Number(change.before ?? standard);
  });
}
