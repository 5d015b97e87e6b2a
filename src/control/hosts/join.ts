/**
 * Uses a token to join a cluster as a host, or to get permission to manage it. The private key is
 * generated on this machine and never leaves it.
 */
import { join } from 'node:path';
import { rm } from '../../system/paths/fs.ts';
import { agentConfigFile } from '../../common/process/config.ts';
import type { AgentAddress } from '../../model/agents.ts';
import { dismissalOf } from '../../common/process/dismissal.ts';
import { makeHostFolders } from '../../common/process/folders.ts';
import { ADMIN } from '../../common/identity/ca.ts';
import { writeIdentity } from '../../common/identity/files.ts';
import { makeKey, makeRequest } from '../../common/identity/request.ts';
import { decodeToken } from '../../common/identity/token.ts';
import { findPort } from '../../common/checks/ports.ts';
import { askAsGuest } from '../../common/rpc/guest.ts';
import { PgorbitError } from '../../system/errors.ts';
import { adminDir, agentDir, clusterDir, hostDir, joinedMark } from '../../system/home.ts';
import {
  removeOwnAuthority,
  listAgents,
  readCluster,
  writeCluster,
  writeManifest,
} from '../../common/client/admin.ts';
import { promisedPorts } from '../machine/agents.ts';
import { withNamedCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { readMarker } from '../../volume/marker.ts';
import { names, readJson, readText, writeJson, writeWhole } from '../../common/client/files.ts';
import { FIRST_AGENT_PORT } from '../../decide/cluster/ports.ts';
import { AGENT_CONFIG, type AgentConfig, type ClusterFile } from '../../contract/home.ts';

export interface Joined {
  cluster: string;
  agent: AgentAddress;
}

/**
 * Requests a certificate for the host named in the token, and configures its agent. After an
 * interruption the same token can be used again. Throws `token-invalid`, `agent-unreachable`,
 * `host-unreachable`, `port-in-use`.
 */
export async function joinCluster(control: Control, text: string): Promise<Joined> {
  const token = decodeToken(text, 'join');
  const { cluster, name, address } = token;
  const dir = agentDir(control.home, cluster, name);
  const dismissed = await dismissalOf({ home: control.home, cluster, host: name });
  if (dismissed !== null) throw dismissed;
  if ((await readJson(AGENT_CONFIG, agentConfigFile(dir))) !== null) {
    throw new PgorbitError('usage', `this machine is host ${name} of cluster ${cluster} already`, {
      hint: `\`pgorbit agent --cluster ${cluster} --host ${name} --background\` starts its agent`,
    });
  }
  // Choose the port first, so that a port conflict does not use up the single-use token.
  const port = await findPort({
    address,
    from: token.port ?? FIRST_AGENT_PORT,
    except: token.port === null ? await promisedPorts(control.home, cluster, address) : [],
    exactly: token.port !== null,
  });
  if (port === null)
    throw new PgorbitError(
      'port-in-use',
      `port ${token.port} of ${address}, meant for the agent of host ${name}, is in use`,
      { hint: `\`ss -ltnp sport = :${token.port}\` shows which program uses it` },
    );
  await makeHostFolders(control.home, cluster, name);
  const key = await keyIn(dir);
  control.progress.step(`ask cluster ${cluster} to let host ${name} in`);
  const answer = await askAsGuest(
    token,
    'POST /v1/join',
    {
      name,
      secret: token.secret,
      port,
      request: makeRequest(name, key),
    },
    (id) => refuseFormerMembers(join(hostDir(control.home, cluster, name), 'members'), id),
  );
  await writeIdentity(dir, { ca: answer.ca, cert: answer.cert, key });
  const { clusterId, agents, founders } = answer;
  await writeJson(agentConfigFile(dir), {
    format: 1,
    cluster,
    clusterId,
    host: name,
    agents,
    founders,
  } satisfies AgentConfig);
  control.progress.done();
  return { cluster, agent: { host: name, address, port } };
}

/** `destroy` leaves the members of other machines. Their promises would bind a new cluster's members. */
async function refuseFormerMembers(top: string, clusterId: string): Promise<void> {
  for (const group of await names(top))
    for (const member of await names(join(top, group))) {
      const marker = await readMarker(join(top, group, member, 'storage')).catch(() => null);
      if (marker !== null && marker.clusterId !== clusterId)
        throw new PgorbitError(
          'other-cluster',
          `${top} has the data of another cluster (${marker.cluster}, id ${marker.clusterId})`,
          {
            hint: 'if that cluster has been destroyed, delete this folder or move it away, and run the same command again',
          },
        );
    }
}

/**
 * Requests an administrator's certificate for this machine, and records the addresses of the
 * agents. Returns the name of the cluster.
 */
export async function logIn(control: Control, text: string): Promise<string> {
  const token = decodeToken(text, 'login');
  const { cluster } = token;
  const before = await readCluster(control.home, cluster);
  const key = await keyIn(adminDir(control.home, cluster));
  control.progress.step(`ask cluster ${cluster} for a certificate`);
  const answer = await askAsGuest(token, 'POST /v1/login', {
    name: token.name,
    secret: token.secret,
    request: makeRequest(ADMIN, key),
  });
  if (before !== null && before.clusterId !== answer.clusterId) {
    throw new PgorbitError(
      'other-cluster',
      `${clusterDir(control.home, cluster)} holds another cluster of that name (id ${before.clusterId})`,
      { hint: 'set PGORBIT_HOME to another folder' },
    );
  }
  await writeIdentity(adminDir(control.home, cluster), { ca: answer.ca, cert: answer.cert, key });
  // The CA may have been replaced, so any copy of its key on this machine may be obsolete.
  await removeOwnAuthority(adminDir(control.home, cluster));
  const here = new Set(
    (await listAgents(control.home))
      .filter((one) => one.cluster === cluster)
      .map((one) => one.host),
  );
  const file: ClusterFile = {
    format: 1,
    cluster,
    clusterId: answer.clusterId,
    founders: answer.founders,
    agents: answer.agents.filter((agent) => here.has(agent.host)),
    remote: answer.agents.filter((agent) => !here.has(agent.host)),
  };
  await writeCluster(control.home, file);
  await rm(joinedMark(control.home, cluster), { force: true });
  await takeOver(control, cluster);
  control.progress.done();
  return cluster;
}

/** Copies the manifest in force to this machine, for `up` without a manifest. */
async function takeOver(control: Control, name: string): Promise<void> {
  const { document } = await withNamedCluster(control, name, (cluster) =>
    cluster.call('GET /v1/cluster', {}, { signal: control.signal }),
  );
  if (document === null) return;
  const { manifest, spec } = document;
  await writeManifest(control.home, name, manifest, { source: null, baseDir: control.cwd, spec });
}

/** Generates a private key, or reuses that of an interrupted attempt: the token is bound to it. */
async function keyIn(dir: string): Promise<string> {
  const file = join(dir, 'tls.key');
  const earlier = await readText(file);
  if (earlier !== null) return earlier;
  const key = makeKey();
  await writeWhole(file, key);
  return key;
}
