/** The routes that show branches. Actions create, reset and remove them. */
import * as z from 'zod';
import { branchConnection } from '../../../control/branch/branches.ts';
import { asUri } from '../../../model/connection.ts';
import type { Cluster } from '../../../common/client/cluster.ts';
import type { Branches, BranchUri, BranchUsage } from '../../api/branches.ts';
import { name } from '../../api/requests.ts';
import { view, route } from '../route.ts';
import { requireRelease } from '../../../contract/release.ts';
import { BRANCH_OPERATOR } from '../../../model/branch.ts';
import { SharedAnswers } from '../shared-answers.ts';

/** A measurement reads the extents of all files, so all callers share one for this long after it. */
const MEASURED_MS = 60_000;
const MEASURE_MS = 100_000;

const measured = new SharedAnswers<BranchUsage>((tookMs) => tookMs + MEASURED_MS);

async function measure(cluster: Cluster, hosts: readonly string[]): Promise<BranchUsage> {
  const bytes: BranchUsage['bytes'] = {};
  const options = { timeoutMs: MEASURE_MS };
  await Promise.allSettled(
    hosts.map(async (host) => {
      bytes[host] = (await cluster.callHost(host, 'GET /v1/host/branch-usage', {}, options)).bytes;
    }),
  );
  return { bytes, time: new Date().toISOString() };
}

export const list = view('/api/branches', ({ cluster, control: { signal } }): Promise<Branches> =>
  cluster.call('GET /v1/branches', {}, { signal }),
);

export const usage = view(
  '/api/branches/usage',
  async ({ cluster, control: { signal } }): Promise<BranchUsage> => {
    const { branches } = await cluster.call('GET /v1/branches', {}, { signal });
    const made = branches.filter(({ data }) => data !== null);
    const of = JSON.stringify(made.map((one) => [one.host, one.name, one.data?.madeAt]));
    const hosts = [...new Set(made.map(({ host }) => host))];
    return (await measured.get(of, () => measure(cluster, hosts))).value;
  },
);

export const uri = route({
  method: 'POST',
  path: '/api/branches/uri',
  role: 'operator',
  request: z.strictObject({ name, host: name.exactOptional() }),
  describe: (which) => `the password of branch ${which.name}`,
  async handle({ cluster, control }, which): Promise<BranchUri> {
    const { branch } = await cluster.call('GET /v1/branch', which, { signal: control.signal });
    const agents = (await cluster.status()).agents.filter(({ host }) => host === branch?.host);
    requireRelease(agents, 'branch-operator', "the operators' role on a branch");
    const login = { ...which, user: BRANCH_OPERATOR };
    return { uri: asUri(await branchConnection(control, login, { database: 'postgres' })) };
  },
});
