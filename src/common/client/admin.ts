/**
 * The administrator's files of a cluster, in PGORBIT_HOME/CLUSTER/admin: the agents' addresses, the
 * manifest that was applied last, and the volumes that pgorbit created outside PGORBIT_HOME.
 */
import { createHash } from 'node:crypto';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { lstat, readdir, readFile, rm, stat } from '../../system/paths/fs.ts';
import { decodeManifest } from '../../manifest/file.ts';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { adminDir, agentDir, clusterDir, manifestFile } from '../../system/home.ts';
import { names, readJson, readText, writeJson, writeWhole } from './files.ts';
import {
  AGENT_CONFIG,
  APPLIED_FILE,
  CLUSTER_FILE,
  MADE_FILE,
  type AgentConfig,
  type ClusterFile,
  type AppliedFile,
  type MadeFile,
} from '../../contract/home.ts';
import { agentConfigFile } from '../process/config.ts';
import { isBelieved } from '../../system/paths/trust.ts';

export const clusterFile = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'cluster.json');
const appliedFile = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'applied.json');
const madeFile = (home: string, cluster: string): string =>
  join(adminDir(home, cluster), 'made.json');

export async function readCluster(home: string, cluster: string): Promise<ClusterFile | null> {
  const file = await readJson(CLUSTER_FILE, clusterFile(home, cluster));
  return file && withJoinedHosts(home, file);
}
export const writeCluster = (home: string, file: ClusterFile): Promise<void> =>
  writeJson(clusterFile(home, file.cluster), file);
export const readApplied = (home: string, cluster: string): Promise<AppliedFile | null> =>
  readJson(APPLIED_FILE, appliedFile(home, cluster));
export const writeApplied = (home: string, cluster: string, file: AppliedFile): Promise<void> =>
  writeJson(appliedFile(home, cluster), file);
export const readManifest = (home: string, cluster: string): Promise<string | null> =>
  readText(manifestFile(home, cluster));
export const writeMade = (home: string, cluster: string, file: MadeFile): Promise<void> =>
  writeJson(madeFile(home, cluster), file);
export async function readMade(home: string, cluster: string): Promise<MadeFile> {
  return (await readJson(MADE_FILE, madeFile(home, cluster))) ?? { images: [], folders: [] };
}

export const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');

/** The text of this machine's copy of the manifest if a person has edited it, otherwise null. */
export async function editedManifest(home: string, cluster: string): Promise<string | null> {
  const stored = await readManifest(home, cluster);
  if (stored === null) return null;
  const applied = await readApplied(home, cluster);
  const own = new Set([applied?.sha256, ...(applied?.replacing ?? [])]);
  if (own.has(sha256(stored))) return null;
  const file = manifestFile(home, cluster);
  const { text } = decodeManifest(await readFile(file), file, homedir());
  return own.has(sha256(text)) ? null : text;
}

/**
 * Records that `text` was applied, and replaces the copy with it. A copy with other edits is left
 * alone, and the result is false.
 */
export async function writeManifest(
  home: string,
  cluster: string,
  text: string,
  applied: Pick<AppliedFile, 'source' | 'baseDir' | 'spec'>,
): Promise<boolean> {
  const edited = await editedManifest(home, cluster);
  if (edited === null) {
    const [former, before] = [await readManifest(home, cluster), await readApplied(home, cluster)];
    // After an interruption between the two files, neither text must look like a person's edit.
    if (before !== null && former !== text) {
      const replacing = [former ?? text, text].map(sha256);
      await writeApplied(home, cluster, { ...before, replacing });
    }
    await writeWhole(manifestFile(home, cluster), text);
  }
  await writeApplied(home, cluster, { ...applied, sha256: sha256(text) });
  return edited === null || edited === text;
}

export async function listClusters(home: string): Promise<string[]> {
  let folders: string[];
  try {
    folders = (await readdir(home, { withFileTypes: true }))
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
  const found: string[] = [];
  for (const name of await believed(home, folders))
    if ((await readText(clusterFile(home, name))) !== null) found.push(name);
  return found.sort();
}

/** Leaves out the folders that another account has put into root's home. */
async function believed(home: string, folders: readonly string[]): Promise<string[]> {
  const found = await Promise.all(folders.map((name) => lstat(join(home, name)).catch(() => null)));
  return folders.filter((_, i) => found[i] != null && isBelieved(found[i]));
}

/**
 * Returns the configurations of all agents in `home`, also of clusters that are managed from
 * another machine.
 */
export async function listAgents(home: string): Promise<AgentConfig[]> {
  const found: AgentConfig[] = [];
  for (const cluster of await believed(home, await names(home))) {
    const dir = clusterDir(home, cluster);
    for (const host of await believed(dir, await names(dir))) {
      const config = await readJson(AGENT_CONFIG, agentConfigFile(agentDir(home, cluster, host)));
      if (config?.cluster === cluster && config.host === host) found.push(config);
    }
  }
  return found;
}

/** Removes this machine's copy of the CA key. The agents keep theirs. */
export const removeOwnAuthority = (admin: string): Promise<void> =>
  rm(join(admin, 'ca.key'), { force: true });

/** Throws `unsafe` if `home` has a cluster that root leaves out, because it is another account's. */
export async function refuseForeignClusters(home: string, wanted?: string): Promise<void> {
  for (const name of await names(home))
    if (name === (wanted ?? name)) await readText(clusterFile(home, name));
}

/**
 * Adds the hosts that an agent of this machine has met since the file was written: the machine of
 * `host add` or `host replace` joins after that command. An agent's list that is older than the file
 * does not count, because it could have a host that has been removed.
 */
async function withJoinedHosts(home: string, file: ClusterFile): Promise<ClusterFile> {
  const changedAt = async (path: string): Promise<number> => (await stat(path)).mtimeMs;
  try {
    const written = await changedAt(clusterFile(home, file.cluster));
    const own = (await listAgents(home)).filter(({ cluster }) => cluster === file.cluster);
    const known = new Set([...file.agents, ...file.remote, ...own].map(({ host }) => host));
    for (const { host, agents } of own)
      if ((await changedAt(agentConfigFile(agentDir(home, file.cluster, host)))) > written)
        return {
          ...file,
          remote: [...file.remote, ...agents.filter((one) => !known.has(one.host))],
        };
  } catch {
    // A damaged or vanished agent must not keep a command from reaching the others.
  }
  return file;
}
