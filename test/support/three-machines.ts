/** A cluster whose machines can be lost. Each is a PGORBIT_HOME with a loopback address. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { upAndJoin } from '../../chaos/machines/join.ts';
import type { StatusDocument } from '../../src/model/api.ts';
import { withDescendants } from '../../src/system/proc.ts';
import { TestCluster } from './cluster.ts';
import { signal } from './host.ts';
import { endAgents } from './leftovers.ts';
import { EMBEDDED_18 } from './scenes.ts';

export const WITHIN = { timeout: 60_000, interval: 500 };
/** For polls that start a command, which takes the processor from the agents. */
export const BY_COMMAND = { ...WITHIN, interval: 2_000 };

const opened: TestCluster[] = [];

export async function machine(number: number): Promise<TestCluster> {
  const one = await TestCluster.open({ env: { PGORBIT_LOCAL_ADDRESSES: `127.0.0.${number}` } });
  opened.push(one);
  return one;
}

export async function destroyAll(): Promise<void> {
  for (const { folder } of opened) await endAgents(folder);
  for (const one of opened.splice(0)) await one.destroy();
}

/** A quorum group with a router: n1 on h1 is the primary, n2 on h2 a replica. */
export async function threeMachines(third: 'replica' | 'logger') {
  const [h1, h2, h3] = [await machine(1), await machine(2), await machine(3)];
  const port = h1.firstPort;
  const file = join(h1.folder, 'work', 'manifest.yaml');
  await writeFile(
    file,
    `cluster: test
engine: { kind: postgres, version: ${EMBEDDED_18} }
hosts:
${[1, 2, 3].map((n) => `  h${n}: { address: 127.0.0.${n}, port: ${port} }`).join('\n')}
groups:
  main:
    storage: local
    commit: quorum
    router: { rw: ${port + 30}, ro: ${port + 31}, split: ${port + 32} }
    members:
      n1: { host: h1, role: primary, port: ${port + 20} }
      n2: { host: h2, role: replica, port: ${port + 21} }
      n3: { host: h3, role: ${third}, port: ${port + 22} }
`,
  );
  const runner = (one: TestCluster) => ({
    start: (command: readonly string[]) => one.start(command.slice(1)),
  });
  await upAndJoin({ h1: runner(h1), h2: runner(h2), h3: runner(h3) }, file);
  await settled(h1, ['h1', 'h2', 'h3'], ['n1', 'n2', 'n3']);
  return { h1, h2, h3, file };
}

export const overview = ({ agents, groups: [group] }: StatusDocument) => ({
  state: group!.state,
  reason: group!.reason,
  agents: agents.map(({ host, voter }) => (voter ? host : `${host} without a vote`)),
  voters: group!.members.map(({ name, voter }) => (voter ? name : `${name} without a vote`)),
});

export const settled = (at: TestCluster, agents: string[], voters: string[]) =>
  vi.waitFor(async () => {
    expect(overview(await at.status())).toEqual({ state: 'healthy', reason: '', agents, voters });
  }, BY_COMMAND);

export const silent = (at: TestCluster, host: string) =>
  vi.waitFor(async () => {
    const { agents } = await at.status();
    expect(agents).toContainEqual(expect.objectContaining({ state: 'leader' }));
    expect(agents).toContainEqual(expect.objectContaining({ host, state: 'unreachable' }));
  }, BY_COMMAND);

/** Kills all processes of a host, which `at` knows from the status. */
export async function powerOff(at: TestCluster, host: string) {
  const { agents, groups } = await at.status();
  const own = [...agents, ...groups[0]!.members, ...groups[0]!.routers];
  signal(
    withDescendants(own.flatMap((one) => (one.host === host ? (one.pid ?? []) : []))),
    'SIGKILL',
  );
}
