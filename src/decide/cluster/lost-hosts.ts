/** Removes or replaces a host whose machine is lost: when that is safe, and the new manifest. Pure. */
import { awaitsLostPrimary } from '../../model/commit.ts';
import { PROXY_KEYS } from '../../contract/proxies.ts';
import { setEntry, writtenAt } from '../../manifest/edit.ts';
import type { Departure } from '../../model/agents.ts';
import type { ClusterEdit, GroupStatus, StatusDocument } from '../../model/api.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { isUp } from './health.ts';
import { archivesOf } from '../../contract/repositories.ts';

export const answers = ({ agents }: StatusDocument, host: string): boolean =>
  agents.some((agent) => agent.host === host && agent.state !== 'unreachable');

/** How the machine of the edit's host leaves; null if the edit concerns no machine that has joined. */
export function departureOf(
  edit: ClusterEdit | undefined,
  status: StatusDocument,
): (Departure & { host: string }) | null {
  if (edit?.kind !== 'remove-host' && edit?.kind !== 'replace-host') return null;
  const { name: host, keepCredentials = false } = edit;
  if (!status.agents.some((agent) => agent.host === host)) return null;
  const replaced = edit.kind === 'replace-host';
  const lost = replaced || (edit.force === true && !answers(status, host));
  return { host, lost, replaced, keepCredentials };
}

/** Whether the group has to find a primary on another host before it can do without this one. */
const needsFailover = (
  { site }: StatusDocument,
  { primary, members }: GroupStatus,
  host: string,
): boolean =>
  site?.role !== 'standby' &&
  members.some((member) => member.host === host && (primary ?? member.name) === member.name);

/**
 * What a group does by itself after the loss of the host, and has not done yet: an automatic failover,
 * after which the other voters have to find the new primary.
 */
export function pendingAfterLoss(
  status: StatusDocument,
  spec: ClusterSpec,
  host: string,
): string[] {
  if (status.paused !== undefined || answers(status, host)) return [];
  return status.groups.flatMap((group) => {
    const rest = group.members.filter((member) => member.host !== host);
    if (needsFailover(status, group, host))
      return spec.groups[group.name]?.failover === 'automatic' &&
        !awaitsLostPrimary(spec.groups[group.name]!) &&
        rest.some(({ role }) => role === 'replica')
        ? `group ${group.name} has no primary on another host yet`
        : [];
    if (keepsMajority(group, host)) return [];
    return rest
      .filter((one) => one.voter && !isUp(one))
      .filter((one) => one.stoppedSince === undefined && answers(status, one.host))
      .map(({ name, state }) => `${name} is ${state}`);
  });
}

function keepsMajority({ members }: GroupStatus, host: string): boolean {
  const voters = members.filter(({ voter }) => voter);
  const rest = voters.filter((member) => member.host !== host);
  return rest.length === voters.length || 2 * rest.filter(isUp).length > voters.length;
}

/** Throws `unsafe`, `paused` or `remove-primary` unless the cluster can do without the host's machine. */
export function refuseLosing(status: StatusDocument, host: string): void {
  if (answers(status, host))
    throw new PgorbitError('unsafe', `host ${host} answers, so its machine is not lost`, {
      hint: `turn the machine off first, or add another host, move the members there, and run \`pgorbit host remove ${host}\``,
    });
  if (status.paused !== undefined)
    throw new PgorbitError('paused', 'the cluster is paused, so no member can lose its vote', {
      hint: 'run `pgorbit resume` first',
    });
  const voting = status.agents.filter(({ voter }) => voter);
  const silent = voting.filter(({ state }) => state === 'unreachable').map((one) => one.host);
  if (silent.length > 0 && 2 * silent.length >= voting.length) throw noMajorityOfAgents(host);
  for (const group of status.groups) {
    if (needsFailover(status, group, host)) throw noFailover(group, host);
    const voters = group.members.filter(({ voter }) => voter);
    const rest = voters.filter((member) => member.host !== host);
    const running = rest.filter(isUp).map(({ name }) => name);
    if (!keepsMajority(group, host))
      throw new PgorbitError(
        'unsafe',
        `without host ${host}, group ${group.name} has no majority of its voters ${voters.map(({ name }) => name).join(', ')}: ${running.length === 0 ? 'none' : `only ${running.join(', ')}`} would run; nothing was changed`,
        {
          hint:
            running.length < rest.length
              ? 'bring the other voters back first; `pgorbit status` shows why they do not run'
              : 'add a voter on another host first (`pgorbit add replica --host HOST`), or go on with fewer copies (`pgorbit remove MEMBER`)',
        },
      );
  }
}

export const noMajorityOfAgents = (host: string): PgorbitError =>
  new PgorbitError(
    'unsafe',
    `without host ${host}, the agents that answer are no majority; nothing was changed`,
    {
      hint: 'start the agents of the other hosts; if they are lost too, `pgorbit promote MEMBER --as NAME` makes a new cluster of a remaining member',
    },
  );

function noFailover({ name, primary }: GroupStatus, host: string): PgorbitError {
  return primary === null
    ? new PgorbitError(
        'unsafe',
        `group ${name} has no primary, and may need the data on host ${host} to get one; nothing was changed`,
        { hint: '`pgorbit status` shows what the group waits for' },
      )
    : new PgorbitError(
        'remove-primary',
        `${primary} on host ${host} is still the primary of group ${name}; nothing was changed`,
        {
          hint: 'turn its machine off; if no failover follows, as without quorum commit, run `pgorbit promote MEMBER --force`',
        },
      );
}

/** Takes the host and its members out of the keys of the manifest that refer to them. */
export function withoutReferences(text: string, spec: ClusterSpec, host: string): string {
  for (const group of Object.values(spec.groups)) {
    const at = ['groups', group.name];
    const members = Object.values(group.members);
    // A source can also be a role. The manifest's primary has been moved to another member by now.
    const isLost = (written: unknown): boolean => {
      const meant = members.filter(({ name, role }) => name === written || role === written);
      return written !== 'primary' && meant.length > 0 && meant.every((one) => one.host === host);
    };
    const archives = archivesOf(group).map(({ hosts }, i) => ({
      path: [...at, ...(group.repositories ? ['backup', String(i)] : []), 'archive'],
      hosts,
    }));
    for (const [path, key] of [
      [at, 'preferred_primary'],
      ...archives.map((one) => [one.path, 'source']),
      ...members.map(({ name }) => [[...at, 'members', name], 'source']),
    ] as [string[], string][])
      if (isLost(writtenAt(text, [...path, key]))) text = setEntry(text, path, key, undefined);
    for (const { path, hosts } of [
      ...PROXY_KEYS.map((key) => ({ path: [...at, key], hosts: group[key]?.hosts })),
      ...archives,
    ]) {
      const rest = hosts?.filter((one) => one !== host) ?? [];
      // A datanode may have its archives from the gtm.
      if (hosts?.includes(host) && !(group.isDatanode && writtenAt(text, path) === undefined))
        text = setEntry(text, path, 'hosts', rest.length === 0 ? undefined : rest);
    }
  }
  return text;
}

/** Gives the host the address and the port of its new machine, where the edit names them. */
export function withNewMachine(
  text: string,
  { hosts }: ClusterSpec,
  { name, address, port }: Extract<ClusterEdit, { kind: 'replace-host' }>,
): string {
  if (!Object.hasOwn(hosts, name))
    throw new PgorbitError('no-such-host', `the manifest has no host ${name}`, {
      hint: `its hosts are: ${Object.keys(hosts).join(', ')}`,
    });
  if (typeof writtenAt(text, ['hosts', name]) === 'string') {
    if (port !== undefined)
      return setEntry(text, ['hosts'], name, { address: address ?? hosts[name]!.address, port });
    return address === undefined ? text : setEntry(text, ['hosts'], name, address);
  }
  return Object.entries({ address, port }).reduce(
    (edited, [key, value]) =>
      value === undefined ? edited : setEntry(edited, ['hosts', name], key, value),
    text,
  );
}
