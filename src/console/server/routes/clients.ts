/** The clients of the routers. These are asked only while somebody looks. */
import { proxiesOf } from '../../../contract/proxies.ts';
import type { Cluster } from '../../../common/client/cluster.ts';
import type { Clients } from '../../api/clients.ts';
import { view } from '../route.ts';
import { SharedAnswers } from '../shared-answers.ts';

const LIMITS = { timeoutMs: 2_000 };
/** All who ask within this time get the same answer. */
const KEEP_MS = 2_000;

const answers = new SharedAnswers<Clients>(() => KEEP_MS);

export const clients = view('/api/clients', async ({ cluster }): Promise<Clients> => {
  return (await answers.get('', () => askRouters(cluster))).value;
});

async function askRouters(cluster: Cluster): Promise<Clients> {
  const { groups } = await cluster.status(LIMITS);
  const asked = groups.flatMap(({ name: group, routers }) =>
    proxiesOf({ name: group, routers }).map(async ({ id: router, name, host }) => {
      const answer = await cluster
        .callHost(host, 'GET /v1/router/clients', { router }, LIMITS)
        // The status says why a router or its host does not answer.
        .catch(() => null);
      const { write: rw, read: ro, split } = answer?.clients ?? {};
      return { group, name, host, clients: { rw, ro, split } };
    }),
  );
  return { routers: await Promise.all(asked) };
}
