/**
 * Which hosts may fail now, and who would take over. Pure. A host may fail only if the rules of the
 * decider certainly bring writes back without a loss; where that is in doubt, it must not.
 */
import { candidates, isStopped, streams, type Context } from '../../decide/group/context.ts';
import { acknowledgementsOf } from '../../decide/group/quorum.ts';
import { areConclusive, arePromisesAFence, voterSets } from '../../decide/group/witnesses.ts';
import type { AgentStatus, RouterStatus } from '../../model/api.ts';
import type { Outlook, Risk } from '../../model/live.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';
import { volumeNamed } from '../../contract/volumes.ts';
import { isLoopback } from '../../system/addresses.ts';
import { isWeakened } from '../../decide/group/commit-safety.ts';

type Cluster = Pick<ClusterSpec, 'hosts' | 'volumes' | 'groups'>;

/** What a group depends on besides its members. */
export interface Surroundings {
  cluster: Cluster;
  agents: readonly Pick<AgentStatus, 'host' | 'state' | 'voter' | 'recovering'>[];
  routers: readonly Pick<RouterStatus, 'host' | 'pid'>[];
  /** The IP address that a host's name stands for, as far as that is known. */
  ipOf: (address: string) => string;
}

export function outlookOf(context: Context, around: Surroundings): Outlook {
  const { record, spec } = context;
  const { cluster, agents, routers } = around;
  const storage = volumeNamed(cluster, spec.volume)?.host;
  const parts = [...Object.values(record.members), ...routers];
  const used = new Set([storage, ...parts.map(({ host }) => host)]);
  const machines = machinesOf(around);
  const risksOf = (hosts: readonly string[]): Risk[] => risksOfLosing(context, around, hosts);
  const hosts = agents
    .filter(({ host, state, voter }) => state !== 'unreachable' && (voter || used.has(host)))
    .map(({ host }): Outlook['hosts'][number] => {
      const machine = machines.get(host) ?? [host];
      const alone = risksOf([host]);
      const shares = machine.filter((other) => other !== host);
      const isTied = alone.length === 0 && shares.length > 0 && risksOf(machine).length > 0;
      return { host, risks: isTied ? ['machine'] : alone, shares };
    });
  const isAutomatic = takesWrites(context) && holdsBack(context).length === 0;
  const left = Object.keys(record.members).filter((name) => name !== record.primary);
  return { successor: (isAutomatic && successorAmong(context, left)) || null, hosts };
}

/** For each host, all hosts on its machine: they have one address, or members on one local volume. */
export function machinesOf({ cluster, ipOf }: Surroundings): Map<string, string[]> {
  const { hosts, groups } = cluster;
  const byAddress = new Map<string, string[]>();
  for (const { name, address } of Object.values(hosts)) {
    const ip = ipOf(address);
    const key = isLoopback(ip) || ip === 'localhost' ? '' : ip;
    byAddress.set(key, [...(byAddress.get(key) ?? []), name]);
  }
  const byVolume = Object.values(groups)
    .filter(({ volume }) => volumeNamed(cluster, volume)?.traits.isOnMembersMachine)
    .map(({ members }) =>
      Object.values(members).flatMap(({ role, host }) =>
        role === 'primary' || role === 'replica' ? host : [],
      ),
    );
  const machines = new Map<string, string[]>();
  for (const together of [...byAddress.values(), ...byVolume]) {
    const all = [...new Set(together.flatMap((host) => machines.get(host) ?? host))].sort();
    for (const host of all) machines.set(host, all);
  }
  return machines;
}

function takesWrites(context: Context): boolean {
  const { primary, standbySite } = context.record;
  const report = context.report(primary ?? '');
  return !standbySite && report?.ready === true && !report.inRecovery && !report.stall;
}

/** What keeps the decider from promoting a replica. */
function holdsBack(context: Context): Risk[] {
  const { record, spec } = context;
  const isPaused = record.pausedSince !== undefined || isStopped(context, record.primary);
  return [...when(spec.failover !== 'automatic', 'manual'), ...when(isPaused, 'paused')];
}

/** An election prefers voters, and a member that does not stream may lack the WAL to catch up. */
function successorAmong(context: Context, left: readonly string[]): string | undefined {
  const sets = traitsOf(context.spec).readsLeftWal ? [] : voterSets(context);
  return candidates(context).find(
    (name) =>
      left.includes(name) && streams(context, name) && sets.every((set) => set.includes(name)),
  );
}

/** Why these hosts must not fail together. */
export function risksOfLosing(
  context: Context,
  { cluster, agents, routers }: Surroundings,
  hosts: readonly string[],
): Risk[] {
  const { record, spec } = context;
  const storage = volumeNamed(cluster, spec.volume)?.host;
  if (record.primary === null || !takesWrites(context)) return ['no-primary'];
  const { needsLease, readsLeftWal } = traitsOf(spec);
  const left = Object.values(record.members)
    .filter(({ name, host }) => !hosts.includes(host) && acknowledges(context, name))
    .map(({ name }) => name);
  const losesPrimary = hosts.includes(context.member(record.primary).host);
  const successor = losesPrimary ? successorAmong(context, left) : record.primary;
  // A commit needs the primary and k other voters.
  const commits = voterSets(context).every(
    (set) =>
      left.filter((name) => name !== successor && set.includes(name)).length >=
      acknowledgementsOf(new Set([...set, successor ?? set[0]]).size),
  );
  const needsElection = losesPrimary && !readsLeftWal;
  const elects = !needsElection || !arePromisesAFence(context) || areConclusive(context, left);
  const control = agents.filter(({ voter }) => voter);
  const running = control.filter(
    ({ host, state, recovering }) =>
      state !== 'unreachable' && !recovering && !hosts.includes(host),
  );
  const routing = routers.filter(({ pid }) => pid !== null);
  const needsAgents = losesPrimary || (needsLease && spec.withoutMajority === 'stop');
  return [
    ...when(storage != null && hosts.includes(storage), 'storage'),
    ...when(losesPrimary && successor === undefined, 'no-successor'),
    ...(losesPrimary ? holdsBack(context) : []),
    ...when(
      (needsElection && !arePromisesAFence(context)) ||
        (losesPrimary && isWeakened(context.input.seen)),
      'async',
    ),
    ...when(!commits || !elects, 'votes'),
    ...when(needsAgents && running.length * 2 <= control.length, 'majority'),
    ...when(routing.length > 0 && routing.every(({ host }) => hosts.includes(host)), 'router'),
  ];
}

/** Whether the member is the primary, or streams and its acknowledgements would count. */
export function acknowledges(context: Context, name: string): boolean {
  const { primary, term, voters } = context.record;
  const { provenIn, goal } = context.member(name);
  const counts = provenIn === term || !voters.includes(name);
  return name === primary || (goal.kind === 'follow' && counts && streams(context, name));
}

const when = (condition: boolean, risk: Risk): Risk[] => (condition ? [risk] : []);
