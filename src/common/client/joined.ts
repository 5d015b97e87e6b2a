/**
 * Lets the command line of a control host manage the cluster without `pgorbit login`. Root there
 * can decrypt the authority's key anyway, so the command issues an administrator's certificate to
 * itself. It does so again when that certificate expires, or the authority was replaced.
 */
import { isDeepStrictEqual } from 'node:util';
import { signer, trusted } from '../identity/authority-document.ts';
import { type Identity, issueAdmin, issuerOf } from '../identity/ca.ts';
import { nullIfAbsent, readIdentity, writeIdentity } from '../identity/files.ts';
import { Seal } from '../identity/seal.ts';
import { expiryOf, invalidity, isDue as isCertificateDue } from '../identity/validity.ts';
import { agentOf } from '../process/config.ts';
import { runningAgent } from '../process/launch.ts';
import { RpcClient } from '../rpc/client.ts';
import type { Calls } from '../api/calls.ts';
import type { AgentConfig, ClusterFile } from '../../contract/home.ts';
import { isSureOfVote } from '../../decide/cluster/control-hosts.ts';
import { bookFolder, followBook } from '../../system/addresses.ts';
import { exists } from '../../system/durable.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { adminDir, agentDir, joinedMark } from '../../system/home.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { Control } from '../control.ts';
import {
  listAgents,
  readApplied,
  readCluster,
  removeOwnAuthority,
  sha256,
  writeCluster,
  writeManifest,
} from './admin.ts';
import { writeWhole } from './files.ts';
import { useReserve } from '../../system/reserve.ts';

type Here = Calls['GET /v1/here']['answer'];
type Machine = Pick<Control, 'home' | 'cwd' | 'signal'>;

/** A host that has just joined gets the state, and then the authority's key, within this time. */
const SETTLE_MS = 10_000;
const POLL_MS = 100;
const ASK_MS = 3_000;

/** The agents of a cluster on this machine. */
export const ownAgents = async (home: string, cluster: string): Promise<AgentConfig[]> =>
  (await listAgents(home)).filter((agent) => agent.cluster === cluster);

/** Whether this machine is in the cluster only by `agent --join`, and has not logged in. */
export const hasOnlyJoined = async (home: string, cluster: string): Promise<boolean> =>
  (await readCluster(home, cluster)) === null || exists(joinedMark(home, cluster));

/**
 * Asks an agent of this machine, with its own certificate, what it knows.
 * @param isEnough the question is repeated for some seconds until this holds
 * @returns null if the agent does not run or does not answer
 */
export async function askOwnAgent(
  { home, signal }: Machine,
  config: AgentConfig,
  isEnough: (here: Here) => boolean = ({ document }) => document !== null,
): Promise<Here | null> {
  const dir = agentDir(home, config.cluster, config.host);
  if ((await runningAgent(dir)) === null) return null;
  followBook(bookFolder(dir));
  const client = new RpcClient(agentOf(config, config.host), await readIdentity(dir));
  try {
    for (const end = performance.now() + SETTLE_MS; ; await sleep(POLL_MS, signal)) {
      const here = await client.call('GET /v1/here', {}, { signal, timeoutMs: ASK_MS });
      if (isEnough(here) || performance.now() > end) return here;
    }
  } catch (error) {
    if (hasCode(error, 'agent-unreachable', 'timed-out')) return null;
    throw error;
  } finally {
    client.close();
  }
}

/** Without a leading agent, each agent still knows the last manifest that it has received. */
export async function lastKnownDocument(
  control: Machine,
  own: readonly AgentConfig[],
): Promise<Here['document']> {
  for (const config of own) {
    const document = (await askOwnAgent(control, config))?.document;
    if (document != null) return document;
  }
  return null;
}

/**
 * Creates or updates the administrator's files of a cluster, if an agent of this machine runs and
 * can decrypt the authority's key. Otherwise it does nothing.
 */
export async function useOwnRights(control: Machine, cluster: string): Promise<void> {
  const { home } = control;
  const agents = await ownAgents(home, cluster);
  if (agents.length === 0) return;
  // The first command on this machine may be the one that asks about its full disk.
  for (const { host } of agents) useReserve(agentDir(home, cluster, host));
  const dir = adminDir(home, cluster);
  const isJoined = await hasOnlyJoined(home, cluster);
  const admin = await readIdentity(dir).catch(nullIfAbsent);
  // Elsewhere, a missing certificate means that an `up` or a `destroy` was interrupted.
  if (admin === null && !isJoined) return;
  for (const config of agents) {
    const own = agentDir(home, cluster, config.host);
    const host = await readIdentity(own).catch(nullIfAbsent);
    if (host === null) continue;
    const isDue = admin === null || isOutdated(admin, host);
    if (!isDue && !isJoined) return;
    const seal = await Seal.open(own);
    const here = await askOwnAgent(
      control,
      config,
      ({ document, authority }) =>
        !isDue ||
        // Waiting is of no use if the agent's answer has no such field.
        authority === undefined ||
        (document !== null && !isSureOfVote(document.spec.hosts, config.host)) ||
        (authority !== null && seal.canRead(authority.key)),
    );
    if (here?.document == null || here.authority == null || !seal.canRead(here.authority.key))
      continue;
    if (isJoined && admin === null) await writeWhole(joinedMark(home, cluster), '');
    if (isDue) {
      const issued = await issueAdmin(signer(here.authority, seal));
      await writeIdentity(dir, { ...issued, ca: trusted(here.authority) });
      await removeOwnAuthority(dir);
    }
    if (isJoined) await copyFiles(control, config, here.document);
    return;
  }
}

/** Whether the administrator's certificate expires, or the agent has gone on to a newer authority. */
function isOutdated(admin: Identity, host: Identity): boolean {
  if (isCertificateDue(admin.cert, Date.now()) || invalidity(admin, Date.now()) !== null)
    return true;
  if (admin.ca === host.ca) return false;
  const trustEachOther =
    issuerOf({ ...admin, ca: host.ca }) !== undefined &&
    issuerOf({ ...host, ca: admin.ca }) !== undefined;
  return !trustEachOther && expiryOf(host.ca) >= expiryOf(admin.ca);
}

/** Writes cluster.json last: if it exists, the other files are complete. */
async function copyFiles(
  { home, cwd }: Machine,
  { cluster, clusterId, founders, host }: AgentConfig,
  { manifest, spec }: NonNullable<Here['document']>,
): Promise<void> {
  const applied = await readApplied(home, cluster);
  // What the user has applied from a file of this machine is kept up to date by those commands.
  if (applied === null || (applied.source === null && applied.sha256 !== sha256(manifest)))
    await writeManifest(home, cluster, manifest, { source: null, baseDir: cwd, spec });
  // The agent has learned of further hosts meanwhile if it has only just joined.
  const own = await ownAgents(home, cluster);
  const all = own.find((one) => one.host === host)?.agents ?? [];
  const isHere = (agent: { host: string }): boolean => own.some((one) => one.host === agent.host);
  const file: ClusterFile = {
    format: 1,
    cluster,
    clusterId,
    founders,
    agents: all.filter(isHere),
    remote: all.filter((agent) => !isHere(agent)),
  };
  if (!isDeepStrictEqual(file, await readCluster(home, cluster))) await writeCluster(home, file);
}

/** Like useOwnRights(), but throws on a joined machine that may not manage the cluster. */
export async function requireRights(control: Machine, cluster: string): Promise<void> {
  await useOwnRights(control, cluster);
  const [agent] = await ownAgents(control.home, cluster);
  if (agent !== undefined && (await readCluster(control.home, cluster)) === null)
    throw await withoutRights(control.home, agent);
}

/** Why a machine that has joined a cluster can't do what was asked. */
export async function withoutRights(
  home: string,
  { cluster, host }: Pick<AgentConfig, 'cluster' | 'host'>,
): Promise<PgorbitError> {
  if ((await runningAgent(agentDir(home, cluster, host))) === null)
    return new PgorbitError(
      'agent-unreachable',
      `this machine is host ${host} of cluster ${cluster}, but its agent does not run`,
      { hint: '`pgorbit up` starts it' },
    );
  return new PgorbitError(
    'permission',
    `host ${host} is not a control host of cluster ${cluster}: this machine only shows the status, URIs, and its own events and logs`,
    {
      hint: 'run the command on a host that votes, or run `pgorbit host admin-token` there and `pgorbit login` here',
    },
  );
}
