/** The rules and the dashboard in examples/monitoring, and the programs that can judge them. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { parse } from 'yaml';
import { which } from '../../../volume/command.ts';

export const shipped = (name: string): string =>
  fileURLToPath(new URL(`../../../../examples/monitoring/${name}`, import.meta.url));

export interface Alert {
  alert: string;
  expr: string;
  annotations: Record<string, string>;
}

const { groups } = parse(readFileSync(shipped('alerts.yml'), 'utf8')) as {
  groups: { rules: Alert[] }[];
};
export const ALERTS: Alert[] = groups.flatMap(({ rules }) => rules);

const dashboard = JSON.parse(readFileSync(shipped('grafana-dashboard.json'), 'utf8')) as {
  panels: { targets?: { expr: string }[] }[];
  annotations: { list: { expr: string }[] };
  templating: { list: { query: string }[] };
};

/** The queries of the dashboard's panels, annotations and variables. */
export const QUERIES: string[] = [
  ...dashboard.panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr)),
  ...dashboard.annotations.list.map(({ expr }) => expr),
  ...dashboard.templating.list.flatMap(({ query }) =>
    query.startsWith('label_values')
      ? query.replace(/^label_values\((.*), (\w+)\)$/, 'count by ($2) ($1)')
      : [],
  ),
];

/** Is appended to the names of the tests that need Prometheus; empty if it is installed. */
export const NO_PROMETHEUS: string =
  (await which('prometheus')) === null || (await which('promtool')) === null
    ? ' (skipped: prometheus and promtool are not installed)'
    : '';

/** The samples of a page of metrics: the value of each series, named with its labels. */
export const samplesIn = (page: string): Map<string, number> =>
  new Map(
    [...page.matchAll(/^([^#\n].*) (\S+)$/gm)].map(([, name, value]) => [name!, Number(value)]),
  );
