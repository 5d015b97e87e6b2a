/** Adds and lists the hosts of a cluster, and issues tokens for other machines. */
import type { Change } from '../../manifest/diff.ts';
import { editManifest } from '../change/change.ts';
import { withCluster } from '../../common/client/cluster.ts';
import { type HostRow, hostRows, unreachableFrom } from '../plan/hosts.ts';
import type { Control, Invitation } from '../../common/control.ts';
import { TOKEN_TTL_MS, invite } from './remote-hosts.ts';
import { requireRelease } from '../../contract/release.ts';
import { requireLoginName } from '../../model/asker.ts';

/** Creates a token that lets a host of the manifest join the cluster. */
export function inviteHost(
  control: Control,
  host: string,
  ttlMs = TOKEN_TTL_MS,
): Promise<Invitation> {
  return withCluster(control, (cluster) => invite(control, cluster, host, ttlMs));
}

/** Creates a token that lets another machine manage the cluster. */
export function inviteAdmin(
  control: Control,
  ttlMs = TOKEN_TTL_MS,
  name?: string,
): Promise<Omit<Invitation, 'host'>> {
  requireLoginName(name);
  return withCluster(control, async (cluster) => {
    if (name !== undefined)
      requireRelease((await cluster.status()).agents, 'named-logins', '--name');
    const request = { kind: 'login' as const, host: null, ttlMs, ...(name && { name }) };
    const { signal } = control;
    const { token, expires } = await cluster.call('POST /v1/token', request, { signal });
    return { token, expires, command: `pgorbit login ${token}` };
  });
}

/** Adds a host on another machine to the manifest and creates its token. */
export async function addHost(
  control: Control,
  host: { name: string; address: string; port: number | null; zone?: string | undefined },
  ttlMs: number,
): Promise<{ changes: Change[]; invitation: Invitation }> {
  const { name, address, zone } = host;
  const { changes } = await editManifest(
    control,
    { command: `host add ${name}`, invited: [name] },
    { kind: 'add-host', name, address, port: host.port ?? undefined, zone },
  );
  const invitation = await inviteHost(control, name, ttlMs);
  const joined = (await listHosts(control)).filter((row) => row.state !== 'not joined');
  const obstacle = unreachableFrom(
    joined.map((row) => row.address),
    address,
  );
  if (obstacle !== null) control.progress.warn(obstacle);
  return { changes, invitation };
}

export function listHosts(control: Control): Promise<HostRow[]> {
  return withCluster(control, async (cluster) => {
    const { spec } = await cluster.document();
    const status = await cluster.status();
    const hosts = await cluster.call('GET /v1/hosts', {}, { signal: control.signal });
    return hostRows(spec, status, hosts, Date.now());
  });
}
