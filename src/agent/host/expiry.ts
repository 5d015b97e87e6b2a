/** Finds the certificates of this host that are near their end. */
import { isAbsolute } from 'node:path';
import { plannedProxies } from '../../contract/proxies.ts';
import { certificatesIn } from '../../common/identity/ca.ts';
import { expiryOf } from '../../common/identity/validity.ts';
import { reason, type Reason } from '../../model/health.ts';
import { stat } from '../../system/paths/fs.ts';
import { readPrivateFile } from '../../system/paths/private-file.ts';
import type { Needs } from '../needs.ts';

/** Agents renew their own certificates much earlier, so one of these means that renewal fails. */
const NEAR_MS = 30 * 24 * 3_600_000;

/** @param now in milliseconds since 1970 */
export async function expiringCertificates(
  {
    config,
    view,
    credentials,
    serverCertificate,
  }: Needs<'config' | 'view' | 'credentials' | 'serverCertificate'>,
  now: number,
): Promise<Reason[]> {
  const { host } = config;
  const files = Object.values(view.cluster?.document.spec.groups ?? {}).flatMap((group) => {
    const { ssl_cert_file: file = '' } = group.settings;
    const isHere = Object.values(group.members).some((one) => one.host === host);
    const own = plannedProxies(group).flatMap(({ settings }) => settings?.certificate?.cert ?? []);
    return isAbsolute(file) && isHere ? [file, ...own] : own;
  });
  const { cert, ca } = credentials.identity;
  const all: [name: string, pem: string | undefined][] = [
    ["the agent's certificate", cert],
    ["the servers' certificate", serverCertificate.current?.cert],
    ["the authority's certificate", certificatesIn(ca)[0]],
  ];
  for (const file of new Set(files))
    all.push([`the certificate ${file}`, await certificateIn(file)]);
  return all.flatMap(([certificate, pem]) => {
    const end = pem === undefined ? Infinity : expiryOf(pem);
    if (end - now > NEAR_MS) return [];
    return reason('certificate-expiring', host, {
      certificate,
      expires: new Date(end).toISOString(),
    });
  });
}

/** Undefined if the file has none, of which PostgreSQL itself complains. */
async function certificateIn(file: string): Promise<string | undefined> {
  try {
    if (!(await stat(file)).isFile()) return undefined;
    const [pem = ''] = certificatesIn((await readPrivateFile(file)).text);
    return Number.isFinite(expiryOf(pem)) ? pem : undefined;
  } catch {
    return undefined;
  }
}
