/** Collects what this host knows, when Prometheus scrapes it. */
import { RELEASE } from '../../contract/release.ts';
import type { MetricFacts } from '../../monitoring/metrics/facts.ts';
import type { Agent } from '../agent.ts';

export async function factsOf(agent: Agent): Promise<MetricFacts> {
  return { cluster: agent.config.cluster, host: agent.config.host, release: RELEASE };
}
