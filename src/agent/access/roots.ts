/** On the leading agent: records the roots of the user's certificates, which the hosts report. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { clashIn, withRoots } from '../../common/identity/own-root.ts';
import { ownCertificates, withAuthorities } from '../../decide/cluster/authorities.ts';
import { isUnheard } from '../../decide/cluster/health.ts';
import { FORMER_FILE } from '../../engine/server-tls.ts';
import type { MemberStatus } from '../../model/api.ts';
import { lookupHost } from '../../system/addresses.ts';
import { same } from '../../system/same.ts';
import { sslRequest } from '../../wire/frontend.ts';
import { keyOf } from './reasons.ts';
import { outdated, restate, serversOf, type TightenNeeds } from './tighten.ts';

const HANDSHAKE_MS = 2_000;

type Server = Pick<MemberStatus, 'name' | 'address' | 'port'>;

interface Doubt {
  why: string;
  /** False if the server has not answered. */
  isRefused: boolean;
}

/** A server may present another certificate than its file has now. */
export async function doubtAbout(
  { name, address: host, port }: Server,
  ca: string,
): Promise<Doubt | undefined> {
  const signal = AbortSignal.timeout(HANDSHAKE_MS);
  const socket = connect({ host, port, lookup: lookupHost }).on('error', () => undefined);
  try {
    socket.write(sslRequest());
    // A server without TLS has no certificate that could be refused.
    if (String((await once(socket, 'data', { signal }))[0]) === 'N') return undefined;
    const secure = connectTls({ socket, host, ca, rejectUnauthorized: false });
    await once(
      secure.on('error', () => undefined),
      'secureConnect',
      { signal },
    );
    await once(secure.end(), 'finish', { signal });
    if (secure.authorized) return undefined;
    const why = `${name} presents a certificate that the file does not verify: ${String(secure.authorizationError)} (run \`pgorbit reload\`)`;
    return { why, isRefused: true };
  } catch {
    return { why: `${name} does not answer`, isRefused: false };
  } finally {
    socket.destroy();
  }
}

interface Evidence {
  /** The roots with which the certificate is verified now, if it is. */
  known: string | undefined;
  /** Those that the hosts have found for their files. */
  reported: readonly string[];
  /** Why `reported` may lack a root. */
  problem: string | undefined;
  /** False while a host has yet to read its file. */
  isComplete: boolean;
  /** Asks the running servers. Absent for a proxy, which follows its file by itself. */
  doubtsWith?: ((roots: string) => Promise<Doubt[]>) | undefined;
}

/** The roots with which a certificate is to be verified, and what is wrong. */
export async function judge(
  evidence: Evidence,
): Promise<{ roots?: string; problem?: string | undefined }> {
  const { known, reported, problem, isComplete, doubtsWith } = evidence;
  const found = withRoots('', reported);
  if (known !== undefined) {
    // A spoiled file does not end the verification, or whoever spoils it could pose as a server.
    const all = withRoots(known, reported) || known;
    if (clashIn(all) === undefined) return { roots: all, problem };
    // Clients can have only one of the two roots, so they keep the one that the servers need.
    if ((await doubtsWith?.(known))?.some(({ isRefused }) => isRefused) === false) {
      const obstacle = problem ?? clashIn(found);
      // A root that was issued again with the same key verifies the same servers.
      const isRenewed =
        obstacle === undefined && isComplete && (await doubtsWith?.(found))?.length === 0;
      return { roots: isRenewed ? found : known, problem: obstacle };
    }
  }
  const obstacle = problem ?? clashIn(found);
  if (obstacle !== undefined || !isComplete) return { problem: obstacle };
  // Silence keeps a verification from beginning, but does not end one.
  const doubt = (await doubtsWith?.(found))?.find((one) => one.isRefused || known === undefined);
  return doubt === undefined ? { roots: found } : { problem: doubt.why };
}

export async function noteAuthorities(agent: TightenNeeds): Promise<void> {
  const { view, decider, findings, credentials } = agent;
  const status = agent.lastStatus();
  if (view.cluster === null || view.secrets === null || status === null) return;
  const { spec } = view.cluster.document;
  const [roots, problems] = [new Map<string, string>(), new Map<string, string>()];
  for (const group of Object.values(spec.groups)) {
    const running = serversOf(status, group.name).filter(({ pid }) => pid !== null);
    const doubtsWith = async (own: string): Promise<Doubt[]> => {
      const ca = `${credentials.identity.ca}${own}`;
      return (await Promise.all(running.map((one) => doubtAbout(one, ca)))).flatMap((x) => x ?? []);
    };
    for (const [file, uses] of Map.groupBy(ownCertificates(spec, group), (one) => one.file)) {
      const key = keyOf(group.name, file);
      const reports = uses
        .flatMap(({ hosts }) => hosts)
        .map((host) => ({
          host,
          ...decider.agents
            .get(host)
            ?.certificates?.find((one) => one.group === group.name && one.file === file),
        }));
      const known = group.authorities?.[file];
      const silent = reports.filter(({ root }) => root === undefined).map(({ host }) => host);
      const isOfServers = uses.some((one) => one.isOfServers);
      let problem = reports.find((one) => one.problem !== undefined)?.problem;
      if (known === undefined) {
        const absent = silent.find((host) => isUnheard(status, host));
        const old = outdated(agent).find((host) => view.agents?.[host]?.release != null);
        if (absent !== undefined) problem ??= `the agent of ${absent} does not answer`;
        if (old !== undefined) problem ??= `the agent of ${old} is not upgraded`;
      }
      const isComplete = silent.length === 0;
      const judged = await judge({
        known,
        reported: reports.flatMap(({ root }) => root ?? []),
        problem,
        isComplete,
        doubtsWith: isOfServers ? doubtsWith : undefined,
      });
      if (judged.problem !== undefined) problems.set(key, judged.problem);
      if (judged.roots === undefined) continue;
      roots.set(key, judged.roots);
      const former = isOfServers ? group.authorities?.[FORMER_FILE] : undefined;
      if (former === undefined || clashIn(`${judged.roots}${former}`) !== undefined) continue;
      if (!isComplete || (await doubtsWith(judged.roots)).length > 0)
        roots.set(keyOf(group.name, FORMER_FILE), former);
    }
  }
  // Coordinators and `pgorbit ca` have the roots of all files together.
  const all = [...roots.values()];
  for (const [key, own] of roots) {
    const clash = all.map((other) => clashIn(`${own}${other}`)).find(Boolean);
    if (clash === undefined) continue;
    roots.delete(key);
    problems.set(key, clash);
  }
  findings.unverified = problems;
  const next = withAuthorities(spec, (group, file) => roots.get(keyOf(group, file)));
  if (!same(next, spec)) await restate(agent, spec, next);
}
