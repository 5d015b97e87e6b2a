/** Keeps the start of a stopped cluster from being a failover, only because a machine is started last. */
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { isUnheard } from '../../decide/cluster/health.ts';
import type { StatusDocument } from '../../model/api.ts';
import { until } from '../../system/wait.ts';

const WAIT_MS = 60_000;
const POLL_MS = 500;

/** The primaries on these hosts whose agents do not run, if a replica could take their place. */
export const absentPrimaries = (
  status: StatusDocument,
  hosts: readonly string[],
): { name: string; host: string }[] =>
  status.groups.flatMap(({ primary, members }) =>
    members.some(({ name, role }) => name !== primary && role === 'replica')
      ? members.filter(
          ({ name, host }) => name === primary && hosts.includes(host) && isUnheard(status, host),
        )
      : [],
  );

export async function awaitPrimaries(control: Control, cluster: Cluster): Promise<void> {
  const { progress, signal, timeoutMs = Infinity } = control;
  const remote = cluster.file.remote.map(({ host }) => host);
  if (remote.length === 0) return;
  const { document } = await cluster.call('GET /v1/cluster', {}, { signal });
  if (document?.stopped !== true) return;
  let absent = absentPrimaries(await cluster.status(), remote);
  if (absent.length === 0) return;
  const ms = Math.min(WAIT_MS, timeoutMs / 2);
  const hosts = [...new Set(absent.map(({ host }) => host))].join(', ');
  progress.step(`wait up to ${Math.round(ms / 1000)} s for ${hosts}, to start without a failover`);
  await until(
    async () => (absent = absentPrimaries(await cluster.status(), remote)).length === 0,
    ms,
    POLL_MS,
    signal,
  );
  signal.throwIfAborted();
  progress.done();
  for (const { name, host } of absent)
    progress.warn(
      `${host} counts as lost; if the primary ${name} is replaced, unlogged tables are emptied, and logical slots without \`failover\` are lost`,
    );
}
