/**
 * Saves the evidence of a failed round: its notes, the histories of the clients, and the events and
 * logs of the cluster.
 */
import { existsSync } from 'node:fs';
import { cp, mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import type { ChaosCluster } from './cluster.ts';
import { earlierLogs } from './faults/power.ts';
import type { Evidence, RoundResult } from './round.ts';

/**
 * @param evidence null if the cluster could not be created
 * @returns the folder with the evidence, which later runs do not delete
 */
export async function keepEvidence(
  cluster: ChaosCluster,
  result: RoundResult,
  notes: readonly string[],
  evidence: Evidence | null,
): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), `pgorbit-chaos-${result.seed}-`));
  const save = (name: string, text: string): Promise<void> => writeFile(join(folder, name), text);
  await save('timeline.txt', `${[...result.failures, '', ...notes].join('\n')}\n`);
  await save('result.json', JSON.stringify(result, null, 2));
  if (evidence !== null) {
    const { claims, probes, status = null } = evidence.monitor ?? {};
    await save('clients.json', JSON.stringify(evidence.histories));
    await save('health.json', JSON.stringify({ claims, probes }));
    await save('status.json', JSON.stringify(await cluster.status().catch(() => status), null, 2));
    await save('events.json', (await cluster.cli('events', '--json')).stdout);
  }
  for (const host of cluster.hosts) await host.saveLogs(join(folder, host.name));
  const earlier = earlierLogs(cluster.lab);
  if (existsSync(earlier)) await cp(earlier, join(folder, basename(earlier)), { recursive: true });
  return folder;
}
