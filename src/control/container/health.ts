/** The health check of a container. It judges this host, so the loss of another one does not fail it. */
import { PGBOUNCER, proxiesOf } from '../../contract/proxies.ts';
import { askOwnAgent } from '../../common/client/joined.ts';
import type { Control } from '../../common/control.ts';
import type { AgentConfig } from '../../contract/home.ts';
import type { MemberStatus, RouterStatus } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';

interface Group {
  name: string;
  members: readonly Pick<MemberStatus, 'name' | 'host' | 'state' | 'stoppedSince' | 'error'>[];
  routers: readonly Pick<RouterStatus, 'name' | 'host' | 'pid' | 'error'>[];
}

/** What does not serve on the host. A member that a person has stopped does not count. Pure. */
export function faultsOn(host: string, groups: readonly Group[]): string[] {
  return groups.flatMap(({ name, members, ...group }) => [
    ...members
      .filter((one) => one.host === host && one.stoppedSince === undefined)
      .filter(({ state, error }) => error !== null || !['running', 'streaming'].includes(state))
      .map((one) => `${one.name}: ${one.error?.message ?? one.state}`),
    ...proxiesOf({ name, ...group })
      .filter((one) => one.host === host && (one.pid === null || one.error !== null))
      .map(
        ({ error, name: own = 'the router' }) =>
          `${own === PGBOUNCER ? own : 'the router'} of ${name}: ${error?.message ?? 'it does not run'}`,
      ),
  ]);
}

/** Throws the reason unless the host's agent has contact with a leader, and all of the host serves. */
export async function checkHost(control: Control, config: AgentConfig): Promise<void> {
  const here = await askOwnAgent(control, config, () => true);
  const faults =
    here === null
      ? ['its agent does not answer']
      : here.status == null
        ? ['its agent has no contact with a leading agent']
        : here.status.groups.length === 0
          ? ['the cluster has no members yet']
          : faultsOn(config.host, here.status.groups);
  if (faults.length > 0)
    throw new PgorbitError(
      'operation-failed',
      `host ${config.host} is not ready: ${faults.join('; ')}`,
      {
        hint: 'see `pgorbit status`',
      },
    );
}
