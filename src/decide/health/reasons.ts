/** The reasons that follow from a status alone, and how to read those that it carries. Pure. */
import type { GroupStatus, MemberStatus, StatusDocument } from '../../model/api.ts';
import type { ChangeProgress } from '../../model/change.ts';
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
    // Other warnings are about the way in which sizes were measured. Earlier releases lack the flag.
    volumes.flatMap(({ name, warning, isFilling = warning?.includes('% full') }) =>
      isFilling === true && warning !== null
        ? reason('volume-full', name, { detail: warning })
        : [],
    ),
    credentials ? reason('credentials-known', credentials.hosts.join(', ')) : [],
    agents.flatMap(({ notices = [] }) => notices),
  ];
  return { ...status, reasons: reasons.flat() };
}

export const clusterReasons = (status: StatusDocument): Reason[] =>
  status.reasons ?? judged(status).reasons;

/**
 * An agent that sends no codes has only joined the messages. Those on which callers act are
 * recognized, and the rest becomes `other`.
 */
export function groupReasons(group: GroupStatus, site?: StatusDocument['site']): Reason[] {
  const { state: severity, reasons, members } = group;
  if (reasons !== undefined || severity === 'healthy') return reasons ?? [];
  const whole = `; ${group.reason}; `;
  const known = [
    ...(['stopped', 'group-creating', 'primary-creating'] as const).map((code) => reason(code)),
    ...peerSilent(site),
    ...stoppedMembers(members),
    ...memberProblems(members),
    ...archiveFailing(group.archive),
    ...backupProblems(group.backups),
  ].filter(({ message }) => whole.includes(`; ${message}; `));
  const rest = known.reduce((left, { message }) => left.replace(`; ${message}; `, '; '), whole);
  return rest === '; '
    ? known.map((one) => ({ ...one, severity }))
    : [{ ...reason('other', '', { detail: rest.slice(2, -2) }), severity }, ...known];
}
