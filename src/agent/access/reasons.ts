/** What the status says while a group admits more, or verifies less, than a new one would. */
import { ownCertificates } from '../../decide/cluster/authorities.ts';
import { isVerified, siteTlsOf } from '../../engine/server-tls.ts';
import { OPEN_MEMBERS_HINT, openMembers } from '../../manifest/access.ts';
import { reason, type Reason } from '../../model/health.ts';
import type { ClusterView } from '../documents.ts';
import type { Findings } from '../status/findings.ts';

export const keyOf = (group: string, file: string): string => `${group} ${file}`;

export function looseReasons(view: ClusterView, findings: Findings, name: string): Reason[] {
  const { spec, stopped } = view.cluster?.document ?? {};
  const group = spec?.groups[name];
  if (spec === undefined || group === undefined || stopped === true) return [];
  const certificates = ownCertificates(spec, group).flatMap(({ file }) => {
    const why = findings.unverified.get(keyOf(name, file));
    if (why !== undefined) return reason('certificate-unverified', file, { why });
    return isVerified(group, file) ? [] : reason('certificate-unread', file);
  });
  const { role, peer } = view.site?.document ?? {};
  const there = siteTlsOf(group, '', peer?.roots?.[name]);
  if (role === 'standby' && there && !('ca' in there) && !group.skipsVerification) {
    const why = `the certificate of the other site, ${peer!.cluster}, is not verified until that site is upgraded and verifies it itself (see its status, or write \`verify_tls: false\` in the group)`;
    certificates.push(reason('certificate-unverified', peer!.cluster, { why }));
  }
  const open = openMembers(spec, group);
  return [
    ...(spec.strictAccess ? [] : (findings.access.get(name) ?? [])),
    ...(open === null
      ? []
      : [reason('access-loose', name, { detail: `${open} (${OPEN_MEMBERS_HINT})` })]),
    ...certificates,
  ];
}
