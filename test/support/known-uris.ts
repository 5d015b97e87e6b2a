/** Spares a test the same `pgorbit uri` again and again. */
import type { TestCluster } from './cluster.ts';

const known = new Map<string, string>();

/** What `pgorbit uri …` printed the first time. Ports and passwords must have stayed the same. */
export async function knownUri(cluster: TestCluster, ...args: string[]): Promise<string> {
  const key = JSON.stringify([cluster.home, args]);
  if (!known.has(key)) known.set(key, await cluster.uri(...args));
  return known.get(key)!;
}
