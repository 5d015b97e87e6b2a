/** The cluster of a file that tests branches, and access to them. */
import type { BranchStatus } from '../../src/model/branch.ts';
import { askMember } from './ask.ts';
import { TestCluster } from './cluster.ts';
import { connectTo, drop, targetsOf, type Target } from './connect.ts';
import { whyNoImages } from './volume.ts';

export const WAIT = { timeout: 90_000, interval: 100 };
export const noImages = await whyNoImages();

export let cluster: TestCluster;

/** The first value of the last statement. */
export async function ask(target: Target, sql: string): Promise<unknown> {
  const client = await connectTo(target, { connectMs: 20_000 });
  try {
    const answer = await client.query<unknown[]>({ text: sql, rowMode: 'array' });
    return [answer].flat().at(-1)?.rows[0]?.[0];
  } finally {
    drop(client);
  }
}

export const create = async (...args: string[]): Promise<BranchStatus> =>
  (await cluster.must<{ branch: BranchStatus }>('branch', 'create', ...args)).branch;
export const uriOf = async (...args: string[]): Promise<string> =>
  (await cluster.must<{ uri: string }>('branch', 'uri', ...args)).uri;
export const targetOf = async (...args: string[]): Promise<Target> =>
  targetsOf(await uriOf(...args))[0]!;
export const branches = async (): Promise<BranchStatus[]> =>
  (await cluster.call('GET /v1/branches', {})).branches;
export const states = (): Promise<string[] | null> =>
  branches().then(
    (all) => all.map(({ state }) => state),
    () => null,
  );

export async function openCluster(): Promise<void> {
  cluster = await TestCluster.open();
}

export async function begin(version: number, driver: string | null, group: string): Promise<void> {
  await openCluster();
  const port = cluster.firstPort;
  await cluster.up(`
cluster: test
engine: { kind: postgres, version: ${version} }
hosts: { h1: { address: 127.0.0.1, port: ${port} }, h2: { address: 127.0.0.1, port: ${port + 1} } }
${driver === null ? '' : `volumes: { main: { path: ${cluster.volume}, driver: ${driver}, size: 1GB } }`}
groups:
  main:
    ${driver === null ? 'storage: local' : 'storage: shared\n    volume: main'}
    commit: async
    ${group.replaceAll('FOLDER', cluster.folder)}
    members:
      n1: { host: h1, role: primary, port: ${port + 20} }
      n2: { host: h2, role: replica, port: ${port + 21} }
`);
  await askMember(cluster, 'create table orders as select generate_series(1, 100) as id');
}
