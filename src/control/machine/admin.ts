/**
 * The administrator's files of a cluster, in PGORBIT_HOME/CLUSTER/admin: the agents' addresses, the
 * manifest that was applied last, and the volumes that pgorbit created outside PGORBIT_HOME.
 */
import { createHash } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { AgentAddress } from '../../model/agents.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import type { ImageFs } from '../../volume/image-record.ts';
import { adminDir, manifestFile } from '../../system/home.ts';
import { readJson, readText, writeJson, writeWhole } from './files.ts';

/** The content of admin/cluster.json. */
export interface ClusterFile {
  format: 1;
  cluster: string;
  clusterId: string;
  /** The agents of this machine. */
  agents: AgentAddress[];
  /** The agents of other machines, with their last known addresses. */
  remote: AgentAddress[];
  /** The hosts whose agents were the first voters of the cluster's consensus. */
  founders: string[];
}

/** The content of admin/applied.json. */
export interface AppliedFile {
  /** The absolute path of the user's manifest file, or null if there is none, as for the demo. */
  source: string | null;
  /** The folder that relative paths in the manifest are resolved against. */
  baseDir: string;
  /** The SHA-256 of the manifest text that was applied last. */
  sha256: string;
  /**
   * The spec that was applied, with all ports filled in; null until the first `up` has applied it.
   */
  spec: ClusterSpec | null;
}

export interface MadeImage {
  path: string;
  file: string;
  size: number;
  fs: ImageFs;
}

/** The content of admin/made.json, which is written before the images and folders are created. */
export interface MadeFile {
  /** Volumes in image files. */
  images: MadeImage[];
  /** Folders of volumes outside the cluster's own folder. */
  folders: string[];
}

const clusterFile = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'cluster.json');
const appliedFile = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'applied.json');
const madeFile = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'made.json');

export async function readCluster(home: string, cluster: string): Promise<ClusterFile | null> {
  const file = await readJson<ClusterFile>(clusterFile(home, cluster));
  return file === null ? null : { ...file, remote: file.remote ?? [] };
}
export const writeCluster = (home: string, file: ClusterFile): Promise<void> =>
  writeJson(clusterFile(home, file.cluster), file);
export const readApplied = (home: string, cluster: string): Promise<AppliedFile | null> =>
  readJson(appliedFile(home, cluster));
export const writeApplied = (home: string, cluster: string, file: AppliedFile): Promise<void> =>
  writeJson(appliedFile(home, cluster), file);
export const readManifest = (home: string, cluster: string): Promise<string | null> =>
  readText(manifestFile(home, cluster));
export const writeManifest = (home: string, cluster: string, text: string): Promise<void> =>
  writeWhole(manifestFile(home, cluster), text);
export const writeMade = (home: string, cluster: string, file: MadeFile): Promise<void> =>
  writeJson(madeFile(home, cluster), file);
export async function readMade(home: string, cluster: string): Promise<MadeFile> {
  return (await readJson<MadeFile>(madeFile(home, cluster))) ?? { images: [], folders: [] };
}

export const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');

export async function listClusters(home: string): Promise<string[]> {
  let names: string[];
  try {
    names = (await readdir(home, { withFileTypes: true }))
      .filter((entry) => entry.isDirectory())
      .map((entry) => entry.name);
  } catch (cause) {
    if (errnoOf(cause) === 'ENOENT') return [];
    if (errnoOf(cause) === 'EACCES' || errnoOf(cause) === 'ENOTDIR')
      throw new PgorbitError('permission', `${home} can't be read: ${(cause as Error).message}`, {
        hint: 'set PGORBIT_HOME to a folder of your own',
        cause,
      });
    throw cause;
  }
  const found = await Promise.all(
    names.map(async (name) => ((await readText(clusterFile(home, name))) === null ? null : name)),
  );
  return found.filter((name) => name !== null).sort();
}
