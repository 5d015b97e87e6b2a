/** What the status says while a group admits more, or verifies less, than a new one would. */
import { ownCertificates } from '../../decide/cluster/authorities.ts';
import { isVerified } from '../../engine/server-tls.ts';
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
  return [...(spec.strictAccess ? [] : (findings.access.get(name) ?? [])), ...certificates];
}
