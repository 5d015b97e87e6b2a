/** Renews certificates and replaces the cluster's CA while the agents are running. */
import { X509Certificate } from 'node:crypto';
import { ADMIN, certificatesIn, fingerprintOf } from '../../common/identity/ca.ts';
import { requireRelease } from '../../contract/release.ts';
import type { RotationStep } from '../../model/agents.ts';
import { readIdentity, writeIdentity } from '../../common/identity/files.ts';
import { makeKey, makeRequest } from '../../common/identity/request.ts';
import { PgorbitError } from '../../system/errors.ts';
import { adminDir } from '../../system/home.ts';
import { type Cluster, clusterName, withNamedCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline } from '../../common/control.ts';
import { removeOwnAuthority } from '../../common/client/admin.ts';
import { withClusterLock } from '../change/lock.ts';
import { drive } from '../operate/drive.ts';
import { rolePasswordWarnings } from '../plan/hosts.ts';

export interface Renewed {
  /** The name of a host, or `admin` for the certificate of the command line. */
  name: string;
  validTo: string;
}

const TIMEOUT_MS = 60_000;
/** Longer than a coordinator takes to replace its workers. */
const RELOAD_MS = 30_000;
const ROTATION_MS = TIMEOUT_MS + 3 * RELOAD_MS;
const POLL_MS = 200;

/** Renews the certificates of all agents and of this machine's administrator. */
export function rotateCertificates(caller: Control): Promise<Renewed[]> {
  return locked(caller, async (control, name) => {
    const deadline = new Deadline(control, ROTATION_MS);
    const renewed = [...(await renewAgents(control, name)), await renewAdmin(control, name)];
    await waitForReloads(control, name, new Set(), deadline);
    return renewed;
  });
}

/**
 * Replaces the CA in three steps: all agents trust the new CA, the new CA signs all certificates,
 * and the old CA is no longer trusted. A repeated call resumes an interrupted replacement.
 */
export const rotateAuthority = (caller: Control): Promise<Renewed[]> =>
  locked(caller, replaceAuthority);

/**
 * Replaces the CA and then the passwords of pgorbit's roles, which a former host may know.
 * @returns `passwords` is false if they have to stay, because the cluster has another site
 */
export const rotateCredentials = (
  caller: Control,
): Promise<{ certificates: Renewed[]; passwords: boolean }> =>
  locked(caller, async (control, name) => {
    const [{ agents }, { spec }] = await withNamedCluster(control, name, (cluster) =>
      Promise.all([cluster.status(), cluster.document()]),
    );
    requireRelease(agents, 'password-rotation', 'replacing the credentials');
    const certificates = await replaceAuthority(control, name);
    const { replaced } = await withNamedCluster(control, name, (cluster) =>
      cluster.call('POST /v1/passwords', {}, { signal: control.signal }),
    );
    for (const warning of rolePasswordWarnings(spec)) control.progress.warn(warning);
    return { certificates, passwords: replaced };
  });

/** Like rotateAuthority(), for a caller that already holds the cluster's lock. */
async function replaceAuthority(control: Control, name: string): Promise<Renewed[]> {
  const deadline = new Deadline(control, ROTATION_MS);
  const skipped = new Set<string>();
  await step(control, name, 'introduce', 'trust a new authority', deadline);
  await waitForReloads(control, name, skipped, deadline);
  await step(control, name, 'switch', 'let the new authority sign', deadline);
  const renewed = [...(await renewAgents(control, name)), await renewAdmin(control, name)];
  await waitForReloads(control, name, skipped, deadline);
  await step(control, name, 'drop', 'stop trusting the old authority', deadline);
  await waitForReloads(control, name, skipped, deadline);
  return renewed;
}

/**
 * Waits until the members and routers use what their agents have. One that hangs must not keep a
 * stolen authority valid, so it is left behind with a warning.
 * @param skipped the processes that were left behind before; further ones are added
 */
async function waitForReloads(
  control: Control,
  name: string,
  skipped: Set<string>,
  deadline: Deadline,
): Promise<void> {
  const { progress, signal } = control;
  progress.step('reload the members and routers');
  const late = await withNamedCluster(control, name, async (cluster) => {
    const hosts = await allHosts(cluster);
    const pendingOn = async (host: string): Promise<string[]> => {
      const { pendingReloads = [] } = await cluster.callHost(host, 'GET /v1/trust', {}, { signal });
      return pendingReloads.map((one) => `${one} on ${host}`).filter((one) => !skipped.has(one));
    };
    const end = performance.now() + RELOAD_MS;
    for (;;) {
      const pending = (await Promise.all(hosts.map(pendingOn))).flat();
      if (pending.length === 0 || performance.now() > end) return pending;
      await deadline.rest(POLL_MS, () => ({
        message: `${pending.join(', ')} did not load the new certificates in time`,
        hint: 'run the same command again, with a longer --timeout',
      }));
    }
  });
  progress.done();
  for (const one of late) {
    skipped.add(one);
    progress.warn(
      `${one} has not loaded the new certificates within ${RELOAD_MS / 1000} s, and its connections may fail until it does: see \`pgorbit status\``,
    );
  }
}

/**
 * Replaces the CA after hosts on other machines have left the cluster: they had the CA key and
 * could issue certificates to themselves.
 */
export async function forgetKeyHolders(
  control: Control,
  name: string,
  hosts: readonly string[],
): Promise<void> {
  const who = hosts.join(', ');
  const deadline = new Deadline(control, TIMEOUT_MS);
  try {
    await withNamedCluster(control, name, async (cluster) => {
      for (;;) {
        const { agents } = await cluster.call('GET /v1/hosts', {}, { signal: control.signal });
        if (!agents.some(({ host }) => hosts.includes(host))) return;
        await deadline.rest(POLL_MS, () => ({ message: `the agents still know ${who}` }));
      }
    });
    await locked({ ...control, wantedCluster: name }, replaceAuthority, 'host remove');
    control.progress.note(
      `the certificate authority was replaced, because ${who} knew its key: command lines on other machines have to log in again (\`pgorbit host admin-token\`)`,
    );
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    control.progress.warn(
      `${who} knew the key of the certificate authority, which could not be replaced: ${error.message}. Run \`pgorbit rotate certificates --ca\``,
    );
  }
}

/**
 * Performs one step of the CA replacement, unless it is already done. Returns when all agents and
 * this machine trust exactly the CA certificates that are valid after the step.
 */
async function step(
  control: Control,
  name: string,
  what: RotationStep,
  shown: string,
  deadline: Deadline,
): Promise<void> {
  control.progress.step(shown);
  await withNamedCluster(control, name, async (cluster) => {
    const hosts = await allHosts(cluster);
    const { ca } = await cluster.call(
      'POST /v1/rotate',
      { step: what },
      { signal: control.signal },
    );
    const wanted = certificatesIn(ca).map(fingerprintOf).sort();
    for (;;) {
      const behind: string[] = [];
      for (const host of hosts) {
        const { trusts } = await cluster.callHost(
          host,
          'GET /v1/trust',
          {},
          { signal: control.signal },
        );
        if (trusts.sort().join() !== wanted.join()) behind.push(host);
      }
      if (behind.length === 0) break;
      await deadline.rest(POLL_MS, () => ({
        message: `${behind.join(', ')} ${behind.length === 1 ? 'does' : 'do'} not trust the authorities yet`,
        hint: 'run the same command again: it continues where this one stopped',
      }));
    }
    const dir = adminDir(control.home, name);
    const identity = await readIdentity(dir);
    if (identity.ca !== ca) await writeIdentity(dir, { ...identity, ca });
    // This machine's copy of the old CA key would sign certificates that no agent trusts.
    await removeOwnAuthority(dir);
  });
  control.progress.done();
}

async function renewAgents(control: Control, name: string): Promise<Renewed[]> {
  return withNamedCluster(control, name, async (cluster) => {
    const renewed: Renewed[] = [];
    for (const host of await allHosts(cluster)) {
      control.progress.step(`renew the certificate of ${host}`);
      const { validTo } = await cluster.callHost(
        host,
        'POST /v1/renew',
        {},
        { signal: control.signal },
      );
      renewed.push({ name: host, validTo });
      control.progress.done();
    }
    return renewed;
  });
}

async function renewAdmin(control: Control, name: string): Promise<Renewed> {
  return withNamedCluster(control, name, async (cluster) => {
    control.progress.step("renew the command line's certificate");
    const key = makeKey();
    const { ca, cert } = await cluster.call(
      'POST /v1/certificate',
      { request: makeRequest(ADMIN, key) },
      { signal: control.signal },
    );
    await writeIdentity(adminDir(control.home, name), { ca, cert, key });
    control.progress.done();
    return { name: ADMIN, validTo: new Date(new X509Certificate(cert).validTo).toISOString() };
  });
}

/**
 * Returns all hosts. Throws `agent-unreachable` if an agent does not answer, because all agents
 * must take part.
 */
async function allHosts(cluster: Cluster): Promise<string[]> {
  const { spec } = await cluster.document();
  const { agents: known } = await cluster.status();
  cluster.learn(known);
  // The agents may still know a host that has just been removed.
  const agents = known.filter(({ host }) => spec.hosts[host] !== undefined);
  const away = agents.filter((agent) => agent.state === 'unreachable').map((agent) => agent.host);
  if (away.length > 0)
    throw new PgorbitError(
      'agent-unreachable',
      `the agent of ${away.join(', ')} does not answer: it would be left behind`,
      {
        hint: 'start it or, if its machine is lost, use `pgorbit host remove --force` or `pgorbit host replace`; then run the command again',
      },
    );
  return agents.map((agent) => agent.host);
}

async function locked<T>(
  control: Control,
  work: (control: Control, name: string) => Promise<T>,
  command = 'rotate certificates',
): Promise<T> {
  const name = await clusterName(control);
  return withClusterLock(control, name, command, () =>
    drive(control, name, { kind: 'rotation' }, (driven) => work(driven, name)),
  );
}
