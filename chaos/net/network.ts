/**
 * A private network: a namespace for each host and client, connected by veth pairs to a bridge in
 * another namespace (network_namespaces(7), ip-netns(8)). The machine's own network is not changed,
 * because the addresses exist only inside. Programs are started with nsenter(1), which changes only
 * the network namespace; `ip netns exec` would also hide /sys/fs/cgroup.
 */
import { readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import { allPids, identify, isAlive, sendSignal } from '../../src/system/proc.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { mustRun, runProgram } from '../../test/support/program.ts';

const FOLDER = '/run/netns';
const PREFIX = 'pgo-chaos-';
const SUBNET = '10.83.0';
const LINK = 'eth0';
const END_MS = 10_000;

export interface Node {
  name: string;
  namespace: string;
  address: string;
}

/** Plain data, since it is sent between processes. */
export interface Network {
  /** The prefix of all names. It contains the id of the process that created the network. */
  prefix: string;
  nodes: Record<string, Node>;
}

/** Why such a network can't be created on this machine, or null. */
export async function whyNoNetwork(): Promise<string | null> {
  if (process.getuid?.() !== 0) return 'network namespaces need root';
  for (const [program, owner] of [
    ['ip', 'iproute2'],
    ['nsenter', 'util-linux'],
  ] as const) {
    if ((await runProgram('sh', ['-c', `command -v ${program}`])).code !== 0)
      return `${program} is not installed (package ${owner})`;
  }
  const probe = `${PREFIX}${process.pid}-probe`;
  const made = await runProgram('ip', ['netns', 'add', probe]);
  await runProgram('ip', ['netns', 'del', probe]);
  return made.code === 0 ? null : `could not create a network namespace: ${made.stderr.trim()}`;
}

const ip = (...args: string[]): Promise<unknown> => mustRun('ip', args);

/**
 * Creates the namespaces and connects them. After an error, call destroyNetwork() to remove what
 * was created.
 * @throws Error with the output of `ip`
 */
export async function createNetwork(names: readonly string[]): Promise<Network> {
  const prefix = `${PREFIX}${process.pid}-`;
  const hub = `${prefix}sw`;
  await ip('netns', 'add', hub);
  await ip('-n', hub, 'link', 'add', 'br0', 'type', 'bridge');
  await ip('-n', hub, 'link', 'set', 'br0', 'up');
  const nodes: Record<string, Node> = {};
  for (const [i, name] of names.entries()) {
    const node: Node = { name, namespace: `${prefix}${name}`, address: `${SUBNET}.${i + 1}` };
    await ip('netns', 'add', node.namespace);
    await ip(
      '-n',
      hub,
      'link',
      'add',
      `v-${name}`,
      'type',
      'veth',
      'peer',
      'name',
      LINK,
      'netns',
      node.namespace,
    );
    await ip('-n', hub, 'link', 'set', `v-${name}`, 'master', 'br0', 'up');
    await ip('-n', node.namespace, 'link', 'set', 'lo', 'up');
    await ip('-n', node.namespace, 'addr', 'add', `${node.address}/24`, 'dev', LINK);
    await ip('-n', node.namespace, 'link', 'set', LINK, 'up');
    nodes[name] = node;
  }
  return { prefix, nodes };
}

/** The command line that runs `command` on a node. */
export const inside = (node: Node, command: readonly string[]): [string, ...string[]] => [
  'nsenter',
  `--net=${FOLDER}/${node.namespace}`,
  '--',
  ...command,
];

/** All living processes in a namespace. */
export function processesIn(namespace: string): number[] {
  let wanted: string;
  try {
    wanted = `net:[${statSync(`${FOLDER}/${namespace}`).ino}]`;
  } catch {
    return []; // There is no such namespace.
  }
  return allPids().filter((pid) => {
    try {
      return readlinkSync(`/proc/${pid}/ns/net`) === wanted && identify(pid) !== null;
    } catch {
      return false; // The process has just exited.
    }
  });
}

/** Kills all processes in the namespaces with this prefix, then removes the namespaces. */
export async function destroyNetwork(prefix: string): Promise<void> {
  const namespaces = namespacesOf(prefix);
  const end = performance.now() + END_MS;
  for (const namespace of namespaces) {
    for (let left = processesIn(namespace); left.length > 0; left = processesIn(namespace)) {
      if (performance.now() > end)
        throw new Error(`processes in ${namespace} survive SIGKILL: ${left.join(', ')}`);
      for (const pid of left) sendSignal(pid, 'SIGKILL');
      await sleep(20);
    }
  }
  for (const namespace of namespaces) await runProgram('ip', ['netns', 'del', namespace]);
}

/** Removes networks whose creating process was killed. */
export async function sweepNetworks(): Promise<void> {
  const makers = new Set(
    namespacesOf(PREFIX).flatMap((name) => /^pgo-chaos-(\d+)-/.exec(name)?.[1] ?? []),
  );
  for (const maker of makers) if (!makes(Number(maker))) await destroyNetwork(`${PREFIX}${maker}-`);
}

/** Whether the process with this id is a chaos test that is still running. */
function makes(pid: number): boolean {
  const id = identify(pid);
  try {
    return (
      id !== null && isAlive(id) && readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('chaos')
    );
  } catch {
    return false;
  }
}

function namespacesOf(prefix: string): string[] {
  try {
    return readdirSync(FOLDER).filter((name) => name.startsWith(prefix));
  } catch {
    return []; // No namespace was ever created on this machine.
  }
}

/**
 * Opens or blocks the path from one node to another. Blocked packets are lost without an error. The
 * opposite direction is not affected.
 */
export async function setPath(
  network: Network,
  from: string,
  to: string,
  open: boolean,
): Promise<void> {
  const [source, target] = [network.nodes[from], network.nodes[to]];
  if (source === undefined || target === undefined) throw new Error(`no node ${from} or ${to}`);
  // Packets are sent to an Ethernet address that no node has. This needs no packet filter in the
  // kernel, and does not affect the opposite direction.
  if (open)
    await runProgram('ip', ['-n', source.namespace, 'neigh', 'del', target.address, 'dev', LINK]);
  else
    await ip(
      '-n',
      source.namespace,
      'neigh',
      'replace',
      target.address,
      'lladdr',
      '02:00:00:00:de:ad',
      'dev',
      LINK,
      'nud',
      'permanent',
    );
}

/**
 * Plugs or unplugs the network cable of a node. If it is unplugged, the kernel of the node returns
 * errors to senders.
 */
export async function setPlugged(network: Network, name: string, plugged: boolean): Promise<void> {
  const node = network.nodes[name];
  if (node === undefined) throw new Error(`no node ${name}`);
  await ip('-n', node.namespace, 'link', 'set', LINK, plugged ? 'up' : 'down');
}
