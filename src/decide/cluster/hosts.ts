/** Which members live on a host. Pure. */
import type { StatusDocument } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { volumesOf } from '../../contract/volumes.ts';
import { PgorbitError } from '../../system/errors.ts';

/**
 * Returns the members that the manifest places on the host, and the members there that are still
 * being removed.
 */
export function membersOn(spec: ClusterSpec, status: StatusDocument, host: string): string[] {
  const wanted = Object.values(spec.groups).flatMap((group) =>
    Object.values(group.members)
      .filter((member) => member.host === host)
      .map((member) => member.name),
  );
  const there = status.groups.flatMap((group) =>
    group.members.filter((member) => member.host === host).map((member) => member.name),
  );
  return [...new Set([...wanted, ...there])];
}

/** What to do about a host that does not answer. */
const ifLost = (host: string): string =>
  `if its machine is lost, run \`pgorbit host remove ${host} --force\` or \`pgorbit host replace ${host}\``;

/** Throws `unsafe` while the host has members, and `usage` for the last host. */
export function refuseHostWithMembers(
  spec: ClusterSpec,
  status: StatusDocument,
  host: string,
): void {
  const members = membersOn(spec, status, host);
  if (members.length > 0) {
    const primary = members.find((member) =>
      status.groups.some((group) => group.primary === member),
    );
    throw new PgorbitError(
      'unsafe',
      `${members.join(', ')} ${members.length === 1 ? 'lives' : 'live'} on host ${host}`,
      {
        hint: status.agents.some((one) => one.host === host && one.state === 'unreachable')
          ? `${host} does not answer; ${ifLost(host)}`
          : `${primary === undefined ? '' : `\`pgorbit switchover\` takes the primary's role from ${primary}; `}\`pgorbit remove ${members.join(' ')}\`, then \`pgorbit host remove ${host}\``,
      },
    );
  }
  if (spec.hosts[host] !== undefined && Object.keys(spec.hosts).length === 1)
    throw new PgorbitError('usage', `${host} is the last host`, {
      hint: '`pgorbit destroy` removes the cluster as a whole',
    });
}

/** Throws `unsafe` if the host stores a network volume. */
export function refuseStorageHost(spec: ClusterSpec, host: string): void {
  const stored = volumesOf(spec).find((volume) => volume.host === host);
  if (stored !== undefined)
    throw new PgorbitError('unsafe', `host ${host} stores volume ${stored.name}`, {
      hint: `if its machine is lost, mount its disks at ${stored.path} on another one, and run \`pgorbit host replace ${host}\`; if the disks are lost too, promote a standby or restore a backup`,
    });
}
