/** Logins and tokens for the console. */
import type { Calls } from '../../common/api/calls.ts';
import { isSilence } from '../../common/rpc/silence.ts';
import type { ConsoleRole } from '../../model/console.ts';
import { hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import { CONNECT_MS, withCluster, type Cluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { readStatus } from './status.ts';

export interface ConsoleLink {
  url: string;
  host: string;
  role: ConsoleRole;
  /** When the link expires, in ISO 8601 format. */
  expires: string;
}

/** An agent waits for its console's process, which may just be starting. */
const ASKING = { connectMs: CONNECT_MS, timeoutMs: 30_000 };

export const loginUrl = ({ origin, secret }: { origin: string; secret: string }): string =>
  `${origin}/login?code=${secret}`;

/** Without `host`, the first control host that answers serves it; those of this machine come first. */
export const createLink = (
  control: Control,
  wish: { role: ConsoleRole; ttlMs: number; host: string | undefined; holder?: string | undefined },
): Promise<ConsoleLink> =>
  withCluster(control, async (cluster) => {
    const { role, ttlMs, holder } = wish;
    const request = { role, ttlMs, ...(holder && { holder }) };
    if (wish.host !== undefined && !cluster.hosts.includes(wish.host))
      cluster.learn((await readStatus(control, cluster)).agents);
    const refusals: PgorbitError[] = [];
    for (const host of wish.host === undefined ? cluster.hosts : [wish.host]) {
      try {
        const link = await cluster.callHost(host, 'POST /v1/console/link', request, ASKING);
        if (holder !== undefined && link.holder === undefined)
          throw new PgorbitError('older-release', `the agent of ${host} gives logins no names`, {
            hint: 'leave out --name, or upgrade pgorbit on that host',
          });
        return { url: loginUrl(link), host, role, expires: link.expires };
      } catch (error) {
        if (!(error instanceof PgorbitError)) throw error;
        refusals.push(error);
      }
    }
    // That a host does not vote is the least useful reason.
    throw refusals.find(({ code }) => code !== 'usage') ?? refusals[0];
  });

/** Calls all control hosts. Those that do not answer are `absent`. One that lacks the call is skipped. */
async function onControlHosts<K extends 'POST /v1/console/open' | 'POST /v1/console/logout'>(
  control: Control,
  cluster: Cluster,
  name: K,
  request: Calls[K]['request'],
): Promise<{ answers: ({ host: string } & Calls[K]['answer'])[]; absent: string[] }> {
  const { agents } = await readStatus(control, cluster);
  cluster.learn(agents);
  const absent: string[] = [];
  const answers = await Promise.all(
    agents
      .filter(({ voter }) => voter)
      .map(async ({ host }) => {
        try {
          return [{ host, ...(await cluster.callHost(host, name, request, ASKING)) }];
        } catch (error) {
          if (isSilence(error)) absent.push(host);
          else if (!hasCode(error, 'older-release'))
            control.progress.warn(`${host}: ${toReport(error).message}`);
          return [];
        }
      }),
  );
  return { answers: answers.flat(), absent: absent.sort() };
}

/** Returns when the token is valid on all control hosts that answer. */
export const createToken = (
  control: Control,
  wish: Calls['POST /v1/console/token']['request'],
): Promise<Calls['POST /v1/console/token']['answer'] & { urls: string[] }> =>
  withCluster(control, async (cluster) => {
    const token = await cluster.call('POST /v1/console/token', wish);
    const { answers } = await onControlHosts(control, cluster, 'POST /v1/console/open', {});
    return { ...token, urls: answers.map(({ origin }) => origin) };
  });

export const listTokens = (control: Control): Promise<Calls['GET /v1/console/tokens']['answer']> =>
  withCluster(control, (cluster) => cluster.call('GET /v1/console/tokens', {}));

/** Returns the hosts that have not confirmed it. */
export const revokeToken = (control: Control, name: string): Promise<string[]> =>
  withCluster(control, async (cluster) => {
    await cluster.call('POST /v1/console/revoke', { name });
    return (await onControlHosts(control, cluster, 'POST /v1/console/open', {})).absent;
  });

/** Ends all sessions, and voids all links. */
export const endLogins = (control: Control): Promise<{ logins: number; absent: string[] }> =>
  withCluster(control, async (cluster) => {
    const all = { login: null };
    const ended = await onControlHosts(control, cluster, 'POST /v1/console/logout', all);
    const logins = new Set(ended.answers.flatMap((answer) => answer.logins));
    return { logins: logins.size, absent: ended.absent };
  });
