/**
 * A member is `catching-up` for a moment whenever it gets another upstream, as a standby does some
 * seconds after its source has started. That is no reason to refuse a command.
 */
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control, Deadline } from '../../common/control.ts';
import { groupAmong } from '../../decide/cluster/names.ts';
import type { GroupStatus } from '../../model/api.ts';
import { waitFor } from './wait.ts';

const RECONNECT_MS = 10_000;

const reconnecting = ({ members }: GroupStatus): string[] =>
  members.filter(({ state }) => state === 'catching-up').map(({ name }) => `${name} catches up`);

/** Returns the group's status when no member catches up, or when that has taken too long. */
export async function awaitReconnects(
  control: Control,
  cluster: Cluster,
  deadline: Deadline,
  group: GroupStatus,
): Promise<GroupStatus> {
  if (reconnecting(group).length === 0) return group;
  const { name } = group;
  const end = performance.now() + RECONNECT_MS;
  control.progress.step(`wait for the members of group ${name}`);
  const status = await waitFor(control, cluster, deadline, `for group ${name}`, ({ groups }) =>
    performance.now() < end ? reconnecting(groupAmong(groups, name)) : [],
  );
  return groupAmong(status.groups, name);
}
