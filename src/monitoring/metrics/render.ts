/** Turns the facts of a host into Prometheus's text format. */
import { Gauge, Registry } from 'prom-client';
import type { MetricFacts } from './facts.ts';

/** @param only gives only Patroni's series of this member, for its own port */
export function renderMetrics(
  facts: MetricFacts,
  only?: { group: string; member: string },
): Promise<string> {
  const registry = new Registry();
  if (only === undefined)
    new Gauge({
      name: 'pgorbit_agent_info',
      help: 'The release of the agent.',
      labelNames: ['cluster', 'host', 'release'],
      registers: [registry],
    }).set({ cluster: facts.cluster, host: facts.host, release: facts.release }, 1);
  return registry.metrics();
}
