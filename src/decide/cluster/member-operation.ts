/** Which call to the agents carries out an operation that a superuser has asked for by SQL. Pure. */
import type { ClusterEdit, GroupStatus } from '../../model/api.ts';
import type { OperateRequest } from '../../model/record.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { PgorbitError } from '../../system/errors.ts';
import { hostPort, parseHostPort } from '../../system/host-port.ts';
import type { MemberOperation } from '../../topology/member-operation.ts';

/** @throws `no-such-member`, `no-such-host` and `usage` */
export function callFor(
  operation: MemberOperation,
  group: GroupStatus,
  spec: ClusterSpec,
): { edit: ClusterEdit } | { operate: OperateRequest } {
  if (operation.kind === 'switchover')
    return {
      operate: { kind: 'switchover', group: group.name, to: memberAt(operation.to, group) },
    };
  if (operation.kind === 'remove') {
    const member = memberAt(operation.member, group);
    return { edit: { kind: 'remove', members: [`${group.name}/${member}`] } };
  }
  const { role, member } = operation;
  const at = parseHostPort(member);
  if (at === null)
    throw new PgorbitError('usage', `"${member}" is not the address of a new member`, {
      hint: "write 'ADDRESS:PORT'",
    });
  const host = hostAt(at.host, group, spec);
  return { edit: { kind: 'add', group: group.name, role, host, port: at.port } };
}

/** Finds a member by its name, or by `ADDRESS:PORT` as polar_dma_cluster_status shows it. */
function memberAt(wanted: string, { name: group, members }: GroupStatus): string {
  const at = parseHostPort(wanted);
  const found = members.find(
    ({ name, address, port }) => name === wanted || (address === at?.host && port === at.port),
  );
  if (found !== undefined) return found.name;
  throw new PgorbitError('no-such-member', `group ${group} has no member at "${wanted}"`, {
    hint: `its members: ${members.map(({ address, port }) => hostPort(address, port)).join(', ')}`,
  });
}

/** Finds a host by name or address. If several match, prefers one without a member of the group. */
function hostAt(wanted: string, { members }: GroupStatus, { hosts }: ClusterSpec): string {
  const found = Object.values(hosts).filter(
    ({ name, address }) => name === wanted || address === wanted,
  );
  const host = found.find(({ name }) => !members.some((one) => one.host === name)) ?? found[0];
  if (host !== undefined) return host.name;
  throw new PgorbitError('no-such-host', `no host has the address "${wanted}"`, {
    hint: `the hosts are: ${Object.values(hosts)
      .map(({ name, address }) => `${name} (${address})`)
      .join(', ')}`,
  });
}
