/** The faults in which machines lose their power, and possibly their disks. */
import { join } from 'node:path';
import { sleep } from '../../src/system/lifecycle.ts';
import { clock } from '../clients/protocol.ts';
import { describeEnd, type ChaosHost } from '../host.ts';
import type { Lab } from '../machines/lab.ts';
import type { Undo } from '../machines/network.ts';
import type { FaultContext } from './context.ts';
import type { Fault } from './plan.ts';
import { CLUSTER, WAL_AT } from '../topologies.ts';

/** How long `host replace` may be refused, for instance until there has been a failover. */
const REPLACE_MS = 60_000;
/** A boot, and the waits of the agents and of the election for an absent voter, take half of this. */
const ELECTED_MS = 60_000;

/** The logs that hosts had before they lost their power. */
export const earlierLogs = (lab: Lab): string => join(lab.folder, 'before-power-cuts');

/** Cuts the power of all these hosts at the same moment. They boot at the end. */
export async function cutPower(
  { cluster }: FaultContext,
  hosts: readonly ChaosHost[],
): Promise<Undo> {
  const logs = join(earlierLogs(cluster.lab), clock().toFixed(0));
  const running = hosts.filter((host) => host.isOn);
  await Promise.all(running.map((host) => host.saveLogs(join(logs, host.name))));
  const boots = await Promise.all(hosts.map((host) => host.cutPower()));
  return async () => void (await Promise.all(boots.map((boot) => boot())));
}

/**
 * Cuts the power of the primary's host, then that of its successor, and boots the first one. If a
 * third member has data, the group has to elect a primary while the successor is still away.
 */
export async function secondFailure(context: FaultContext, first: ChaosHost): Promise<Undo> {
  const { cluster, status, note } = context;
  const primaryAfter = async (lost: ChaosHost): Promise<ChaosHost> => {
    for (const end = performance.now() + ELECTED_MS; performance.now() < end; await sleep(100)) {
      const { primary } = status().groups[0]!;
      const host = cluster.host(cluster.topology.members[primary ?? '']?.host ?? lost.name);
      if (host !== lost) return host;
    }
    throw new Error(`no primary ${ELECTED_MS / 1000} s after the loss of ${lost.name}`);
  };
  const bootFirst = await cutPower(context, [first]);
  const second = await primaryAfter(first);
  note(`second-failure of ${second.name}`);
  const bootSecond = await cutPower(context, [second]);
  await bootFirst();
  if (cluster.topology.roles.filter((role) => role !== 'logger').length > 2)
    await primaryAfter(second);
  return bootSecond;
}

/**
 * Takes a snapshot of the host's disk, lets the clients write for a part of the fault's time, and
 * reverts the disk after a power cut of the hosts in `off`.
 */
export async function revertDisk(
  context: FaultContext,
  fault: Fault,
  host: ChaosHost,
  off: readonly ChaosHost[],
): Promise<Undo> {
  await host.machine.snapshot();
  await sleep(fault.lasts * (0.3 + 0.6 * fault.pick[1]));
  const boot = await cutPower(context, off);
  await host.machine.revert();
  context.note(`the disk of ${host.name} is reverted`);
  return boot;
}

/**
 * Cuts the power, and lets the machine return without its member's WAL, or without its data.
 * @param reverts if given, they are replaced by those from the beginning of this fault
 */
export async function loseFolder(
  context: FaultContext,
  host: ChaosHost,
  what: 'wal' | 'data',
  reverts: Fault | null,
): Promise<Undo> {
  const { machine, name } = host;
  const member = name.replace('h', 'n');
  const folder =
    what === 'wal' ? WAL_AT : `${machine.home}/${CLUSTER}/${name}/members/main/${member}/storage`;
  const shell = async (script: string): Promise<void> => {
    // Another fault may cut the power at any time.
    while (!host.isOn || (await machine.run(['sh', '-c', `${script}; sync`, folder])).code !== 0)
      await sleep(200);
  };
  // The counter comes first, so that it is no newer than the files, as in a snapshot.
  const SAVE =
    'mkdir saved; (cd "$0" && find . -name wal.json -exec cp -a --parents {} /srv/saved ";"); cp -an "$0/." saved';
  await shell(`rm -rf saved; ${reverts === null ? ':' : SAVE}`);
  if (reverts !== null) await sleep(reverts.lasts * (0.3 + 0.6 * reverts.pick[1]));
  const supervise = await host.withholdAgent();
  await (
    await cutPower(context, [host])
  )();
  await shell('rm -rf "$0"; mv saved "$0"');
  context.note(`${name} has ${reverts === null ? 'lost' : 'an older copy of'} ${folder}`);
  return supervise;
}

/** Destroys the host's machine. At the end, the operator puts an empty one in its place. */
export async function wipe(context: FaultContext, host: ChaosHost): Promise<Undo> {
  const boot = await cutPower(context, [host]);
  const supervise = await host.wipe();
  return async () => {
    await boot();
    const joined = await host.cli('agent', '--join', await replace(context, host));
    const outcome = `agent --join on ${host.name} ${describeEnd(joined)}`;
    if (joined.code !== 0) throw new Error(outcome);
    context.note(outcome);
    await supervise();
  };
}

/** Returns the token for the new machine. The clients keep their passwords. */
async function replace({ cluster, note }: FaultContext, { name }: ChaosHost): Promise<string> {
  const end = performance.now() + REPLACE_MS;
  for (;;) {
    const ended = await cluster.cli('host', 'replace', name, '--keep-credentials', '--json');
    const outcome = `host replace ${name} ${describeEnd(ended)}`;
    note(outcome);
    if (ended.code === 0) return (JSON.parse(ended.stdout) as { token: string }).token;
    // Code 2 means that the command line is wrong.
    if (ended.code === 2 || performance.now() > end) throw new Error(outcome);
    await sleep(1_000);
  }
}
