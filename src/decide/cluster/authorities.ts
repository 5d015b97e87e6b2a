/** Which certificates of the user's are verified, and with which roots. Pure. */
import { plannedProxies } from '../../contract/proxies.ts';
import { FORMER_FILE, serverTls } from '../../engine/server-tls.ts';
import { hostsOf } from '../../manifest/routers.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { isLocal } from '../../wire/remote-tls.ts';

export interface OwnCertificate {
  file: string;
  /** The hosts that present it. */
  hosts: string[];
  /** Set for that of the servers, as opposed to a proxy. */
  isOfServers: boolean;
}

/** The group's certificates that have to be verified. A URI for a proxy on loopback has no TLS. */
export function ownCertificates(spec: ClusterSpec, group: GroupSpec): OwnCertificate[] {
  if (group.skipsVerification || serverTls(group.settings) === 'off') return [];
  const file = group.settings['ssl_cert_file'];
  const servers = Object.values(group.members).filter(({ role }) => role !== 'logger');
  const proxies = plannedProxies(group).flatMap((proxy) => {
    const hosts = hostsOf(spec.hosts, proxy).filter(({ address }) => !isLocal(address));
    const cert = proxy.settings?.certificate?.cert;
    return cert === undefined || hosts.length === 0
      ? []
      : { file: cert, hosts: hosts.map(({ name }) => name), isOfServers: false };
  });
  const hosts = [...new Set(servers.map(({ host }) => host))];
  return file === undefined ? proxies : [{ file, hosts, isOfServers: true }, ...proxies];
}

/** Returns `spec`, in which each certificate has the roots that `rootsOf` gives it, if any. */
export const withAuthorities = (
  spec: ClusterSpec,
  rootsOf: (group: string, file: string) => string | undefined,
): ClusterSpec => ({
  ...spec,
  groups: Object.fromEntries(
    Object.values(spec.groups).map((stored) => {
      const { authorities: _, ...group } = stored;
      const files = ownCertificates(spec, group).flatMap(({ file, isOfServers }) =>
        isOfServers ? [file, FORMER_FILE] : file,
      );
      const found = files.flatMap((file) => {
        const roots = rootsOf(group.name, file);
        return roots === undefined ? [] : [[file, roots] as const];
      });
      const authorities = Object.fromEntries(found);
      return [group.name, { ...group, ...(found.length > 0 && { authorities }) }];
    }),
  ),
});

/** A certificate keeps its roots through every change that keeps its file. */
export const keepAuthorities = (before: ClusterSpec | undefined, after: ClusterSpec): ClusterSpec =>
  withAuthorities(after, (group, file) => {
    const [old, given] = [before, after].map((spec) => spec?.groups[group]?.authorities?.[file]);
    return file === FORMER_FILE ? (given ?? old) : (old ?? given);
  });
