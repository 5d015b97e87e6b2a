/** A Prometheus that scrapes a test's cluster with the shipped configuration and rules. */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { shipped } from '../../src/monitoring/metrics/testing/shipped.ts';
import { cleanUpWith } from './cleanup.ts';
import type { TestCluster } from './cluster.ts';
import { startProgram } from './program.ts';

export interface Found {
  metric: Record<string, string>;
  value: [time: number, value: string];
}

export interface Prometheus {
  query(expr: string): Promise<Found[]>;
  /** The values of a label in the result of a query, sorted. */
  labels(expr: string, label: string): Promise<string[]>;
  stop(): Promise<void>;
}

/** Only the times differ from the shipped files: 2 s between scrapes, and no alert waits. */
export async function startPrometheus(cluster: TestCluster): Promise<Prometheus> {
  const dir = join(cluster.folder, 'prometheus');
  await mkdir(dir);
  const copy = async (name: string, from: RegExp, to: string): Promise<void> =>
    writeFile(join(dir, name), (await readFile(shipped(name), 'utf8')).replaceAll(from, to));
  await copy('prometheus.yml', /interval: \w+/g, 'interval: 2s');
  await copy('alerts.yml', /for: \w+$/gm, 'for: 0s');
  const { agents } = await cluster.status();
  const targets = agents.map(({ metricsUrl }) => new URL(metricsUrl!).host);
  await writeFile(join(dir, 'targets.json'), JSON.stringify([{ targets }]));
  const address = `127.0.0.1:${cluster.firstPort + 39}`;
  const running = startProgram(
    'prometheus',
    ['--config.file=prometheus.yml', '--storage.tsdb.path=data', `--web.listen-address=${address}`],
    { cwd: dir },
  );
  const stop = cleanUpWith(async () => void (await running.stop('SIGKILL')));
  const query = async (expr: string): Promise<Found[]> => {
    const answer = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(expr)}`);
    if (!answer.ok) throw new Error(`${expr}: ${await answer.text()}`);
    return ((await answer.json()) as { data: { result: Found[] } }).data.result;
  };
  try {
    const isScraped = async (): Promise<void> =>
      expect(await query('up == 1')).toHaveLength(targets.length);
    await vi.waitFor(isScraped, { timeout: 90_000, interval: 250 });
  } catch (cause) {
    await stop();
    throw new Error(`Prometheus does not scrape:\n${(await running.ended).stderr}`, { cause });
  }
  return {
    query,
    labels: async (expr, label) => (await query(expr)).map(({ metric }) => metric[label]!).sort(),
    stop,
  };
}
