/** Clusters on a Ceph that a test starts. */
import { readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { attachmentsDir } from '../../src/volume/network/attachment.ts';
import { TestCeph, type CephOptions } from '../ceph/ceph.ts';
import { cleanUpWith } from './cleanup.ts';
import type { TestCluster } from './cluster.ts';
import { makeFolder } from './stale.ts';

/** `end` has to be called after the clusters on it are destroyed. */
export async function startCeph(
  options: Omit<CephOptions, 'dir'> = {},
): Promise<TestCeph & { end: () => Promise<void> }> {
  const dir = join(await makeFolder(), 'ceph');
  const ceph = await TestCeph.start({ ...options, dir });
  const end = cleanUpWith(async () => {
    await ceph.stop();
    await rm(dirname(dir), { recursive: true, force: true });
  });
  return Object.assign(ceph, { end });
}

export interface OnCeph {
  name?: string;
  version?: number;
  size?: string;
  replicas?: number;
  /** Further lines of the group. */
  more?: readonly string[];
}

/** Three hosts, and a member on each until there are enough. */
export function cephManifest(
  { firstPort }: Pick<TestCluster, 'firstPort'>,
  ceph: Pick<TestCeph, 'yaml'>,
  { name = 'test', version = 15, size = '2GB', replicas = 2, more = [] }: OnCeph = {},
): string {
  const members = Array.from({ length: replicas + 1 }, (_, i) => {
    const role = i === 0 ? 'primary' : 'replica';
    return `      n${i + 1}: { host: h${(i % 3) + 1}, role: ${role}, port: ${firstPort + 20 + i} }`;
  });
  return `${[
    `cluster: ${name}`,
    `engine: { version: ${version} }`,
    'hosts:',
    ...[1, 2, 3].map((n) => `  h${n}: { address: 127.0.0.1, port: ${firstPort + n - 1} }`),
    'volumes:',
    `  main: { ceph: ${ceph.yaml}, size: ${size} }`,
    'groups:',
    '  main:',
    '    volume: main',
    ...more.map((line) => `    ${line}`),
    '    members:',
    ...members,
  ].join('\n')}\n`;
}

export async function attachmentOfMember(cluster: TestCluster, member: string): Promise<string> {
  const { document } = await cluster.call('GET /v1/cluster', {});
  const { host } = document!.spec.groups['main']!.members[member]!;
  return join(attachmentsDir(cluster.name, document!.id, host), `main_${member}`);
}

/** The process ID of the member's qemu-nbd, and its address in Ceph. */
export async function clientOf(
  cluster: TestCluster,
  member: string,
): Promise<{ pid: number; address: string; folder: string }> {
  const folder = await attachmentOfMember(cluster, member);
  const { address } = JSON.parse(readFileSync(join(folder, 'purpose'), 'utf8')) as {
    address: string;
  };
  return { pid: Number(readFileSync(join(folder, 'private', 'pid'), 'utf8')), address, folder };
}

export async function snapshotsOf(ceph: TestCeph, cluster: string): Promise<string[]> {
  const list = await ceph.admin('rbd', 'snap', 'ls', `databases/${cluster}.main`, '--format=json');
  return (JSON.parse(list) as { name: string }[]).map(({ name }) => name);
}

/** The years for which each address is still blocklisted, rounded. */
export async function blocklistOf(ceph: TestCeph): Promise<Record<string, number>> {
  const { blocklist } = JSON.parse(await ceph.admin('ceph', 'osd', 'dump', '--format=json')) as {
    blocklist: Record<string, string>;
  };
  const years = (until: string): number => Math.round((Date.parse(until) - Date.now()) / 31_536e6);
  return Object.fromEntries(Object.entries(blocklist).map(([one, until]) => [one, years(until)]));
}
