/** What the leading agent asks the hosts before it accepts a change: their checks, and free ports. */
import {
  newMembers,
  newMonitoringPorts,
  newRouterPorts,
  unaskedPort,
} from '../../decide/cluster/ports.ts';
import type { HostCheck, StatusDocument } from '../../model/api.ts';
import type { Change } from '../../model/change.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { hasCode, toReport, type ErrorReport } from '../../system/errors.ts';
import { checkOwnHost, findOwnPort } from '../checks/own-host.ts';
import { nodesOf } from '../../model/declared.ts';
import { volumesOf } from '../../contract/volumes.ts';
import { refuseAll } from '../../common/checks/machine.ts';
import { choosePorts, type PortWish } from '../../common/checks/ports.ts';
import { ADMIN } from '../../common/identity/ca.ts';
import { isSilence } from '../../common/rpc/silence.ts';
import type { Needs } from '../needs.ts';
import { changedProxies } from '../../decide/cluster/routers.ts';
import { newNotifyFiles } from '../../decide/notify/targets.ts';

type Asker = Needs<'home' | 'config' | 'view' | 'clientOf'>;

const CALL = { onBehalfOf: ADMIN, connectMs: 3_000 };
/** A host may first have to copy the embedded PostgreSQL. */
const CHECK_MS = 40_000;

/**
 * The hosts on which the change can fail: those that get a member, an image or a port, and those
 * whose members get other settings, roles or databases, another key for backups, another volume or another engine. Any host may have to
 * read the files of `notify`. No host can prevent a removal. Pure.
 */
export function hostsToCheck(
  before: ClusterSpec,
  after: ClusterSpec,
  changes: readonly Change[],
): string[] {
  const changed = Object.values(after.groups).filter(({ name, memory }) =>
    changes.some(
      ({ op, kind, setting, field, name: of }) =>
        op === '~' &&
        (kind === 'engine' ||
          kind === 'volume' ||
          ((setting ||
            field === 'backup.to' ||
            field?.startsWith('backup.key_file') ||
            (field === 'memory' && memory !== before.groups[name]?.memory)) &&
            of === name)),
    ),
  );
  const declaring = changes
    .filter(({ op, kind }) => op !== '-' && (kind === 'role' || kind === 'database'))
    .flatMap(({ group }) => nodesOf(after.groups[group!]!).map((node) => after.groups[node]!));
  const members = [...changed, ...declaring].flatMap((group) => Object.values(group.members));
  const added = [
    ...newMembers(before, after),
    ...newRouterPorts(before, after),
    ...newMonitoringPorts(before, after),
  ];
  const stores = volumesOf(after).flatMap(({ name, host }) =>
    host !== null &&
    (changes.some((change) => change.kind === 'volume' && change.name === name) ||
      newMembers(before, after).some(({ group }) => after.groups[group]?.volume === name))
      ? { host }
      : [],
  );
  const proxying = changedProxies(before, after).flatMap(({ hosts }) => hosts);
  const notifying = newNotifyFiles(before, after).length > 0 ? Object.keys(after.hosts) : [];
  return [
    ...new Set([
      ...[...added, ...members, ...stores].map(({ host }) => host),
      ...notifying,
      ...proxying,
    ]),
  ];
}

/**
 * Has each host checked by its own agent. Throws one error with all problems.
 * @returns the hosts' answers, and the hosts that have joined but do not answer
 */
export async function checkHosts(
  agent: Asker,
  hosts: readonly string[],
  specs: { before: ClusterSpec; after: ClusterSpec },
  { agents }: StatusDocument,
): Promise<{ answers: HostCheck[]; silent: string[] }> {
  const joined = agents.filter(({ host }) => hosts.includes(host));
  const outcomes = await Promise.allSettled(
    joined.map(async ({ host, state }) => {
      if (host === agent.config.host) return checkOwnHost(agent, specs);
      if (state === 'unreachable') return null;
      return agent.clientOf(host).call('POST /v1/check', specs, { ...CALL, timeoutMs: CHECK_MS });
    }),
  );
  const answers: HostCheck[] = [];
  const silent: string[] = [];
  const problems: (ErrorReport & { host: string })[] = [];
  for (const [i, outcome] of outcomes.entries()) {
    const { host } = joined[i]!;
    if (outcome.status === 'rejected' && !isSilence(outcome.reason))
      problems.push({ host, ...toReport(outcome.reason) });
    else if (outcome.status === 'rejected' || outcome.value === null) silent.push(host);
    else {
      answers.push(outcome.value);
      problems.push(...outcome.value.problems.map((problem) => ({ host, ...problem })));
    }
  }
  refuseAll(
    [...new Set(problems.map(({ message }) => message))].map((message) => {
      const alike = problems.filter((one) => one.message === message);
      const where = alike.map(({ host }) => host).join(', ');
      return { ...alike[0]!, message: `on ${where}: ${message}` };
    }),
  );
  return { answers, silent };
}

/** Fills in the ports that `spec` leaves open. Throws if a host that has joined does not answer. */
export function settlePorts(
  agent: Asker,
  spec: ClusterSpec,
  status: StatusDocument,
): Promise<void> {
  const self = agent.config.host;
  const ask = async (host: string, wish: PortWish): Promise<number | null> =>
    host === self
      ? findOwnPort(agent, wish)
      : (await agent.clientOf(host).call('POST /v1/port', wish, CALL)).port;
  const others = status.agents.filter(({ state }) => state === 'follower').map(({ host }) => host);
  return choosePorts(spec, async (host, wish) => {
    if (agent.view.cluster !== null && status.agents.some((one) => one.host === host))
      return ask(host, wish);
    // The host has not joined, but it may share its machine with one that has.
    for (const other of [self, ...others])
      try {
        return await ask(other, wish);
      } catch (error) {
        if (!isSilence(error) && !hasCode(error, 'host-unreachable')) throw error;
      }
    return unaskedPort(wish);
  });
}
