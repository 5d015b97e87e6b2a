/** Has an archive read again when a command or a job has found a gap in it (backup/gaps.ts). */
import { type Gap, onGap } from '../../backup/gaps.ts';
import { ADMIN } from '../../common/identity/ca.ts';
import {
  archiverId,
  archiversOf,
  archivingHosts,
  dependentGroups,
  repositoryAt,
} from '../../contract/repositories.ts';
import type { Lifecycle } from '../../system/lifecycle.ts';
import { until } from '../../system/wait.ts';
import type { Needs } from '../needs.ts';
import type { CallContext } from '../rpc/server.ts';
import type { Services } from './services.ts';

/** A large archive takes longer to read, but no caller should wait for that. */
const WAIT_MS = 5_000;
const POLL_MS = 100;

/** Reads the repositories that this host archives to and that the gap concerns, and waits until the status agrees. */
export async function lookAgain(
  agent: Needs<'view' | 'call' | 'lastStatus'> & { services: Pick<Services, 'backups'> },
  { group: owner, systemIdentifier, segment }: Omit<Gap, 'cluster'>,
  context: CallContext,
): Promise<void> {
  const recordOf = (group: string) => agent.view.groups.get(group)?.record;
  if (recordOf(owner)?.systemIdentifier !== systemIdentifier) return;
  const dependent = dependentGroups(agent.lastStatus()?.groups ?? [], owner);
  const repositories = [...new Set([owner, ...dependent.map(({ name }) => name)])].flatMap(
    (group) => {
      const record = recordOf(group);
      return record ? archiversOf(record).map(({ to }, index) => ({ group, to, index })) : [];
    },
  );
  await Promise.all(
    repositories.map(async ({ group, to, index }) => {
      const runner = agent.services.backups.runner(archiverId(group, index));
      const hasLooked = runner?.lookAgain(segment);
      const isShown = async (): Promise<boolean> => {
        const { groups } = await agent.call('GET /v1/status', {}, context);
        const groupStatus = groups.find(({ name }) => name === group);
        const [shown, found] = [repositoryAt(groupStatus, to)?.backups, runner?.report()];
        return (
          shown?.restorableFrom === found?.restorableFrom &&
          shown?.marks?.from === found?.marks?.from
        );
      };
      if (hasLooked) await until(async () => hasLooked() && isShown(), WAIT_MS, POLL_MS);
    }),
  );
}

/** Passes on what the jobs of this agent find. A refusal is ignored. */
export function relayGaps(
  agent: Needs<'config' | 'call' | 'clientOf' | 'lastStatus'>,
  { signal }: Lifecycle,
): void {
  const name = 'POST /v1/backups/look';
  const stop = onGap(({ group, systemIdentifier, segment }) => {
    const gap = { group, systemIdentifier, segment };
    void Promise.allSettled(
      archivingHosts(agent.lastStatus()?.groups ?? [], gap.group).map(async (host) =>
        host === agent.config.host
          ? agent.call(name, gap, { caller: ADMIN, via: null, certificate: null, signal })
          : agent.clientOf(host).call(name, gap, { signal }),
      ),
    );
  });
  signal.addEventListener('abort', stop);
}
