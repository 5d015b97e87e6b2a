/**
 * What an agent does before it shuts its host down, so that clients elsewhere notice only a
 * switchover. Its reports say that the host is stopping. The leading agent then moves the primaries
 * (decide/group/stopping-host.ts), and its status takes the routers' reads off this host.
 */
import type { StatusDocument } from '../../model/api.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { until } from '../../system/wait.ts';

/** The unit allows 150 s, of which draining takes up to 30, and the shutdown needs the rest. */
const SWITCHOVER_TIMEOUT_MS = 60_000;
/** How long the leading agent may take to react. It may never do so. */
const REACTION_TIMEOUT_MS = 5_000;
const LEAD_TIMEOUT_MS = 3_000;
const POLL_MS = 25;

export interface StoppingHost {
  host: string;
  /** None while the cluster is stopped. */
  groups(): { spec: GroupSpec; record: GroupRecord }[];
  voters(): readonly string[];
  connected(): readonly string[];
  /** As the leading agent has last sent them. */
  agents(): StatusDocument['agents'];
  leader(): string | null;
  announce(): void;
  /** Lets the transactions on this host's routers and replicas end. */
  drain(signal: AbortSignal): Promise<void>;
  transferLead(to: string): void;
  warn(message: string): void;
}

export async function handOver(own: StoppingHost): Promise<void> {
  const { host } = own;
  const automatic = (): ReturnType<StoppingHost['groups']> =>
    own.groups().filter(({ spec, record }) => spec.failover === 'automatic' && !record.pausedSince);
  const isStopping = (name: string): boolean =>
    own.agents().some((agent) => agent.host === name && agent.stopping);
  const staying = (): string[] =>
    own.voters().filter((one) => own.connected().includes(one) && !isStopping(one));
  // Without a majority the lease ends soon, and a primary has to shut down before that.
  const isPossible = (): boolean =>
    automatic().length > 0 && 2 * staying().length > own.voters().length;
  const waitWhile = (holds: () => boolean, timeoutMs: number): Promise<boolean> =>
    until(() => !isPossible() || !holds(), timeoutMs, POLL_MS);
  const primariesHere = (): string[] =>
    automatic().flatMap(({ record: { primary, members, standbySite } }) => {
      const hasReplica = Object.values(members).some(
        (one) => one.role === 'replica' && one.host !== host,
      );
      return hasReplica && !standbySite && members[primary ?? '']?.host === host ? primary! : [];
    });

  if (!isPossible()) return;
  own.announce();
  let activeAt = performance.now();
  await waitWhile(() => {
    // Any change of the primary may need this host's promise or its WAL.
    const isChanging = automatic().some(
      ({ record }) => record.promotion !== null || record.operation?.kind === 'switchover',
    );
    if (isChanging) activeAt = performance.now();
    const isPending = isChanging || !isStopping(host) || primariesHere().length > 0;
    return isPending && performance.now() - activeAt < REACTION_TIMEOUT_MS;
  }, SWITCHOVER_TIMEOUT_MS);
  for (const primary of primariesHere())
    own.warn(
      `the primary ${primary} stops with host ${host}: ${isPossible() ? 'no replica has taken over in time' : 'too few other hosts stay'}`,
    );
  if (!isPossible()) return;

  const drained = new AbortController();
  await Promise.all([
    own.drain(drained.signal).finally(() => drained.abort()),
    waitWhile(() => !drained.signal.aborted, Infinity).then(() => drained.abort()),
  ]);

  if (own.leader() !== host || !isPossible()) return;
  own.transferLead(staying()[0]!);
  await waitWhile(() => (own.leader() ?? host) === host, LEAD_TIMEOUT_MS);
}
