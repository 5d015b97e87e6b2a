/** Power cuts that damage every file in a cluster's home, unless it is listed here as durable. */
import {
  chownSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { afterAll, beforeAll, expect, vi } from 'vitest';
import { needingBuilds } from '../../src/engine/testing/full-builds.ts';
import { ifMissing } from '../../src/system/errors.ts';
import { allPids, identify, isAlive, runsProgram, withDescendants } from '../../src/system/proc.ts';
import { askMember } from './ask.ts';
import { TestCluster } from './cluster.ts';
import { targetsOf } from './connect.ts';
import { signal } from './host.ts';
import { OLD_BIN } from './major-upgrade.ts';
import { quorumManifest } from './manifest.ts';
import { Writer } from './writer.ts';

/** The files in the home that are flushed before anything relies on them. */
const DURABLE = [
  /^engines\//,
  /^test\/(manifest\.yaml|admin\/.*)$/,
  /\/agent\/(agent\.json|builds\.json|console\.json|founded|raft\/.*)$/,
  /\.(pem|crt|key)$|\/agent\/servers\//,
  /\/(pgorbit\.json|runtime\.json|promised\.json|branch\.json|lock\.\d+)$/,
  /\/storage[^/]*\/data\//,
  // No later boot uses them.
  /\/agent\/programs\//,
  // Nothing reads it.
  /\/pgorbit\.reserve$/,
];
/** The exceptions in the folders above. */
const VOLATILE =
  /\/data\/(postmaster\.\w+|pgorbit_status\.json|state\.reserve|.*pg_internal\.init|.*pgorbit-upgrade\.d\/.*)$/;

export const LONG = { timeout: 900_000 };
export const PATIENT = { timeout: 300_000, interval: 100 };
export const upgrades = needingBuilds('upgrades to the next major version', 15, 18);

export let cluster: TestCluster;
export let manifest: string;
export let writer: Writer;

export const ask = (sql: string): Promise<string | null> => askMember(cluster, sql);

/** For commands that take minutes on a busy machine. */
export async function run(...args: string[]): Promise<void> {
  const { code, stderr } = await cluster.start(args, { timeoutMs: LONG.timeout }).ended;
  if (code !== 0) throw new Error(`${args.join(' ')} ended with ${code}: ${stderr}`);
}

/** Each process of the cluster logs to a file in its folder, or descends from one that does. */
const processes = (): number[] =>
  withDescendants(
    allPids().filter((pid) => {
      try {
        return readlinkSync(`/proc/${pid}/fd/2`).startsWith(`${cluster.folder}/`);
      } catch {
        return false;
      }
    }),
  );

const unflushedFiles = (): string[] =>
  readdirSync(cluster.home, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((file) => {
      const path = relative(cluster.home, file);
      return VOLATILE.test(path) || !DURABLE.some((pattern) => pattern.test(path));
    });

/** Ends all processes at one moment, and damages the files that they had by then. */
export async function cutPower(tear: (content: Buffer) => Buffer): Promise<void> {
  const all = new Set<number>();
  await vi.waitUntil(() => {
    const running = processes().filter((pid) => !all.has(pid));
    for (const pid of running) all.add(pid);
    signal(running, 'SIGSTOP');
    return running.length === 0;
  }, PATIENT);
  const files = unflushedFiles().flatMap((file) => {
    try {
      return { file, ...statSync(file), content: readFileSync(file) };
    } catch (error) {
      // A process completes its system call before it stops.
      return ifMissing([])(error);
    }
  });
  const ids = [...all].flatMap((pid) => identify(pid) ?? []);
  // Unlike a killed server, one that gets SIGQUIT frees its shared memory.
  const servers = [...all].filter((pid) => runsProgram(pid, 'postgres'));
  signal(
    [...all].filter((pid) => !servers.includes(pid)),
    'SIGKILL',
  );
  signal(servers, 'SIGQUIT');
  signal(servers, 'SIGCONT');
  await vi.waitUntil(() => !ids.some(isAlive), PATIENT);
  for (const { file, content, mode, uid, gid } of files) {
    writeFileSync(file, tear(content), { mode });
    chownSync(file, uid, gid);
  }
}

/** Waits until the cluster is healthy, and has every acknowledged commit. */
export async function expectCommits(): Promise<void> {
  await cluster.waitHealthy({ timeoutMs: PATIENT.timeout });
  expect((await vi.waitFor(() => writer.verify(), PATIENT)).missing).toEqual([]);
}

/** A quorum group with a router, an archive, a branch and a client that writes. */
export function useCluster(): void {
  beforeAll(async () => {
    cluster = await TestCluster.open();
    const { firstPort, folder } = cluster;
    manifest = quorumManifest({
      ...(!upgrades.skip && { version: 15, bin: OLD_BIN }),
      firstPort,
      archive: `{ to: ${join(folder, 'backups')} }\n    router: { rw: ${firstPort + 35}, ro: ${firstPort + 34}, split: ${firstPort + 33} }`,
      settings: { shared_buffers: '16MB' },
    });
    await cluster.up(manifest);
    await ask("create table notes as select 'first' as note");
    await run('branch', 'create', 'early', '--port', String(firstPort + 36));
    await run('backup');
    const targets = targetsOf(await cluster.uri('--endpoint', 'rw'));
    writer = await vi.waitFor(
      () => Writer.start({ targets: () => targets, pauseMs: 100 }),
      PATIENT,
    );
  }, LONG.timeout);
  afterAll(async () => {
    await writer?.stop();
    await cluster?.destroy();
  });
}
