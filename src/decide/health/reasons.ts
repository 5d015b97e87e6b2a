/** The reasons that follow from a status alone. Pure. */
import type { GroupStatus, MemberStatus, StatusDocument } from '../../model/api.ts';
import type { ChangeProgress } from '../../model/change.ts';
import { saysFilling } from '../../model/compat.ts';
import { reason, type Reason } from '../../model/health.ts';
import { backupTroubles } from '../cluster/backups.ts';

export const stoppedMembers = (members: readonly MemberStatus[]): Reason[] =>
  members.flatMap(({ name, stoppedSince }) =>
    stoppedSince === undefined ? [] : reason('member-stopped', name),
  );

export const memberProblems = (members: readonly MemberStatus[]): Reason[] =>
  members.flatMap(({ name, problems }) =>
    problems
      .filter(({ level }) => level === 'warning')
      .map(({ code, message }) =>
        reason('member-problem', name, { problem: code, detail: message }),
      ),
  );

export const memberLeaving = ({ name, host, state }: MemberStatus): Reason =>
  reason('member-leaving', name, { awaits: state === 'unknown' ? host : '' });

/** @param to names the repository, if the group has several */
export const archiveFailing = (archive: GroupStatus['archive'], to = ''): Reason[] =>
  archive?.error ? [reason('archive-failing', to, { error: archive.error.message })] : [];

export const backupProblems = (backups: GroupStatus['backups'], to = ''): Reason[] =>
  backupTroubles(backups).map((text) =>
    reason('backup-problem', to, { detail: to ? `in ${to}, ${text}` : text }),
  );

export const peerSilent = (site: StatusDocument['site'] | null): Reason[] =>
  site?.peer.answers === false ? [reason('peer-silent', site.peer.cluster)] : [];

export const stepOf = ({ command, step, detail }: ChangeProgress): string =>
  [`\`${command}\``, step, detail].filter(Boolean).join(': ');

/** Adds the reasons that concern no single group, the most urgent first. */
export function judged(status: StatusDocument): StatusDocument & { reasons: Reason[] } {
  const { paused, change, agents, site, volumes, credentials } = status;
  const reasons = [
    paused ? reason('paused', '', { since: paused.since }) : [],
    change?.stuck ? reason('change-stuck', '', { detail: stepOf(change) }) : [],
    agents.flatMap(({ host, state, cause = '' }) =>
      state === 'unreachable' ? reason('agent-silent', host, { cause }) : [],
    ),
    // Only a standby site depends on the other one, and its groups say so.
    peerSilent(site).map((one): Reason => ({ ...one, severity: 'notice' })),
    // Other warnings are about the way in which sizes were measured.
    volumes.flatMap(({ name, warning, isFilling }) =>
      warning !== null && (isFilling ?? saysFilling(warning))
        ? reason('volume-full', name, { detail: warning })
        : [],
    ),
    credentials ? reason('credentials-known', credentials.hosts.join(', ')) : [],
    agents.flatMap(({ notices = [] }) => notices),
  ];
  return { ...status, reasons: reasons.flat() };
}
