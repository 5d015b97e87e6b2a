import { repositoriesOf } from '../../src/contract/repositories.ts';
import { sendSignal } from '../../src/system/proc.ts';
import type { TestCluster } from './cluster.ts';
import { clearLeftovers } from './leftovers.ts';

/** Kills all processes of a cluster on this machine, also its archivers, which outlive their agent. */
export async function loseAll(cluster: TestCluster): Promise<void> {
  const archivers = repositoriesOf(await cluster.group()).flatMap(
    ({ archive }) => archive.pid ?? [],
  );
  await clearLeftovers(cluster.folder);
  for (const pid of archivers) sendSignal(pid, 'SIGKILL');
}
