/** What a host knows at a scrape. It is plain data, which the agent passes to the thread. */
export interface MetricFacts {
  cluster: string;
  host: string;
  release: string;
}
