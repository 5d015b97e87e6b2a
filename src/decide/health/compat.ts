/** Reads the reasons in a status from a leading agent of any release. Pure. */
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import { reason, type Reason } from '../../model/health.ts';
import * as found from './reasons.ts';

/** Needed for a leading agent up to 0.2.0, which sends no `reasons`. */
export const clusterReasons = (status: StatusDocument): Reason[] =>
  status.reasons ?? found.judged(status).reasons;

/**
 * Needed for a leading agent up to 0.2.0, which only joins the messages of a group's reasons. Those on
 * which callers act are recognized, and the rest becomes `other`.
 */
export function groupReasons(group: GroupStatus, site?: StatusDocument['site']): Reason[] {
  const { state: severity, reasons, members } = group;
  if (reasons !== undefined || severity === 'healthy') return reasons ?? [];
  const whole = `; ${group.reason}; `;
  const known = [
    ...(['stopped', 'group-creating', 'primary-creating'] as const).map((code) => reason(code)),
    ...found.peerSilent(site),
    ...found.stoppedMembers(members),
    ...found.memberProblems(members),
    ...found.archiveFailing(group.archive),
    ...found.backupProblems(group.backups),
  ].filter(({ message }) => whole.includes(`; ${message}; `));
  const rest = known.reduce((left, { message }) => left.replace(`; ${message}; `, '; '), whole);
  return rest === '; '
    ? known.map((one) => ({ ...one, severity }))
    : [{ ...reason('other', '', { detail: rest.slice(2, -2) }), severity }, ...known];
}
