/** The addresses of health checks and metrics in the status, and the ports that are not open. Pure. */
import { monitoringPorts } from '../../decide/cluster/ports.ts';
import type { MonitorReport } from '../../model/report.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { httpUrl } from '../../system/addresses.ts';

const urlOf = (
  spec: ClusterSpec | undefined,
  host: string,
  port?: number | null,
): string | null => {
  const address = spec?.monitoring && spec.hosts[host]?.address;
  return address && port != null ? httpUrl(address, port) : null;
};

export function healthUrl(...place: Parameters<typeof urlOf>): { healthUrl?: string } {
  const url = urlOf(...place);
  return url === null ? {} : { healthUrl: url };
}

export function metricsUrl(spec: ClusterSpec | undefined, host: string): { metricsUrl?: string } {
  const url = urlOf(spec, host, spec?.hosts[host]?.metricsPort);
  return url === null ? {} : { metricsUrl: `${url}/metrics` };
}

const WHY: Readonly<Record<string, string>> = {
  EADDRINUSE: 'another program listens there; end it, or give another port in the manifest',
};

/**
 * A load balancer sends no clients to a member whose checks don't answer.
 * @param heard the hosts that have reported recently
 */
export function closedPorts(
  spec: ClusterSpec,
  group: string,
  heard: ReadonlyMap<string, { monitor?: MonitorReport | undefined }>,
): string[] {
  return monitoringPorts({ ...spec, groups: { [group]: spec.groups[group]! } }).flatMap(
    ({ what, host, port }) => {
      const report = heard.get(host);
      if (report === undefined || port === null || report.monitor?.open.includes(port)) return [];
      const error = report.monitor?.errors[port];
      const state =
        error === undefined ? 'is not open yet' : `can't be opened: ${WHY[error] ?? error}`;
      return `port ${port} for ${what} ${state}`;
    },
  );
}
