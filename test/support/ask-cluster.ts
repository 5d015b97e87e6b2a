/** For tests that have several clusters in one home. */
import { askMember } from './ask.ts';
import type { TestCluster } from './cluster.ts';
import { connectTo, drop, targetsOf } from './connect.ts';

const uris: Record<string, string> = {};

/**
 * Returns the first value of a statement on the primary of the cluster `name`. The URI of a cluster
 * other than the test's own is fetched once, so its primary and its password must not change.
 */
export async function askCluster(
  cluster: TestCluster,
  name: string,
  sql: string,
): Promise<string | null> {
  if (name === cluster.name) return askMember(cluster, sql);
  const uri = (uris[`${cluster.home}/${name}`] ??= await cluster.uri('--cluster', name));
  const client = await connectTo(targetsOf(uri)[0]!);
  try {
    const { rows } = await client.query<unknown[]>({ text: sql, rowMode: 'array' });
    return rows[0]?.[0]?.toString() ?? null;
  } finally {
    drop(client);
  }
}
