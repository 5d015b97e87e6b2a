/**
 * Calls of a guest: a machine that has a token but no certificate yet. The first connection fetches
 * the authority's certificate, which must match the fingerprint in the token. The token's secret is
 * sent over a second connection, which trusts only that authority.
 */
import { request as httpsRequest, type RequestOptions } from 'node:https';
import type { PeerCertificate } from 'node:tls';
import { PgorbitError } from '../../system/errors.ts';
import {
  certificatesIn,
  clusterOfAuthority,
  fingerprintOf,
  hostOfServers,
} from '../identity/ca.ts';
import type { Token } from '../identity/token.ts';
import { readAnswer } from './client.ts';
import type { Calls } from '../api/calls.ts';
import { lookupHost } from '../../system/addresses.ts';
import { hostPort } from '../../system/host-port.ts';

const TIMEOUT_MS = 15_000;
const UNVERIFIED_MS = 3_000;

type GuestCall = 'POST /v1/join' | 'POST /v1/login';

/**
 * Asks the agents that the token names, one after the other, until one answers.
 * @param check gets the cluster's id, and can refuse before the token is used
 * @throws PgorbitError `agent-unreachable` when no agent answers, `other-cluster` when an agent of
 * another cluster answers, or the error that the agent answered with
 */
export async function askAsGuest<K extends GuestCall>(
  token: Token,
  name: K,
  request: Calls[K]['request'],
  check?: (clusterId: string) => Promise<void>,
): Promise<Calls[K]['answer']> {
  const failed: string[] = [];
  for (const { address, port } of token.agents) {
    const at = { host: address, port, lookup: lookupHost };
    try {
      // The agent's certificate can't be verified yet. The answer is compared with the fingerprint,
      // and the request contains no secret.
      const { ca } = (await call(
        { ...at, rejectUnauthorized: false },
        'GET /v1/ca',
      )) as Calls['GET /v1/ca']['answer'];
      const authority = certificatesIn(ca).find((one) => fingerprintOf(one) === token.ca);
      if (authority === undefined) {
        throw new PgorbitError(
          'other-cluster',
          `the program at ${hostPort(address, port)} does not belong to the cluster that issued the token`,
          {
            hint: 'somebody else took that address, or the authority was replaced since: make a new token',
          },
        );
      }
      await check?.(clusterOfAuthority(authority));
      return (await call(
        { ...at, ca: authority, checkServerIdentity: checkAnyAgent },
        name,
        request,
      )) as Calls[K]['answer'];
    } catch (error) {
      if (error instanceof PgorbitError && error.code !== 'agent-unreachable') throw error;
      failed.push(`${hostPort(address, port)}: ${(error as Error).message}`);
    }
  }
  throw new PgorbitError(
    'agent-unreachable',
    `no agent of cluster ${token.cluster} could be asked (${failed.join('; ')})`,
    {
      hint: 'their addresses have to be reachable from this machine; `pgorbit status` shows them where the cluster is managed',
    },
  );
}

/** Asks whoever listens at the address. The caller has to verify the answer. */
export async function askUnverified<K extends 'POST /v1/notice'>(
  { address, port }: { address: string; port: number },
  name: K,
  request: Calls[K]['request'],
  signal: AbortSignal,
): Promise<Calls[K]['answer']> {
  const ending = new AbortController();
  const end = (): void => ending.abort();
  const timer = setTimeout(end, UNVERIFIED_MS);
  signal.addEventListener('abort', end);
  try {
    const options = { host: address, port, rejectUnauthorized: false, signal: ending.signal };
    return (await call(options, name, request)) as Calls[K]['answer'];
  } finally {
    clearTimeout(timer);
    signal.removeEventListener('abort', end);
  }
}

/** Any agent of the cluster may answer, but not a program with the key of a host's PostgreSQL servers. */
function checkAnyAgent(_host: string, { subject }: PeerCertificate): Error | undefined {
  return hostOfServers(String(subject.CN)) === null
    ? undefined
    : new Error('the certificate is not that of an agent');
}

function call(options: RequestOptions, name: string, body?: object): Promise<unknown> {
  const [method, path] = name.split(' ') as [string, string];
  const text = body === undefined ? '' : JSON.stringify(body);
  return new Promise((resolve, reject) => {
    const outgoing = httpsRequest({
      ...options,
      method,
      path,
      agent: false,
      minVersion: 'TLSv1.3',
      headers: { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) },
      signal: options.signal ?? AbortSignal.timeout(TIMEOUT_MS),
    });
    outgoing.on('error', reject);
    outgoing.on('response', (response) => {
      readAnswer(response).then(resolve, reject);
    });
    outgoing.end(text);
  });
}
