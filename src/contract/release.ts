/** The releases of pgorbit, and what may be used while the agents of a cluster run several. */
import { PgorbitError, type ErrorReport } from '../system/errors.ts';

/**
 * The release of this program. It is not read from package.json, which an installation replaces
 * while agents are running.
 */
export const RELEASE = '0.7.0';

/** The release of an agent that reports none. */
export const FIRST_RELEASE = '0.1.0';

/** What not all releases can do, and the first one that can. Other folders name only the feature. */
const FEATURES = {
  /** Agents check their hosts, and continue a change of the cluster when they lead. */
  changes: '0.2.0',
  /** A pause, and members that are stopped on request. */
  maintenance: '0.2.0',
  /** The operation `reinit`. Before it, only a standby could be copied again. */
  reinit: '0.2.0',
  /** Members report the release of PostgreSQL that is installed. */
  'installed-release': '0.2.0',
  'password-rotation': '0.2.0',
  /** It includes major upgrades, which are restores in place. */
  'restore-in-place': '0.2.0',
  'restore-to-xid-or-end': '0.3.0',
  /** Before a major upgrade, the data are checked for what the new version would misread. */
  'upgrade-checks': '0.3.0',
  top: '0.3.0',
  'branch-operator': '0.3.0',
  'named-logins': '0.3.0',
  'declared-roles': '0.3.0',
  'enforce-hba': '0.3.0',
  undo: '0.3.0',
  'add-backup': '0.3.0',
  'manual-reinit': '0.4.0',
  /** Coordinators need no function that reads tables as a superuser. */
  'full-views': '0.4.0',
  'memory-and-logs': '0.4.0',
  'read-except': '0.4.0',
  /** Also undos of several transactions, trusted schemas, and lists that leave tables out. */
  'undo-merge': '0.4.0',
  notify: '0.4.0',
  'always-triggers': '0.5.0',
  'held-workers': '0.5.0',
  'wal-disk': '0.5.0',
  'delta-restore': '0.5.0',
  compaction: '0.5.0',
  zones: '0.5.0',
  'notify-ca': '0.5.0',
  'router-limits': '0.5.0',
  'router-certificate': '0.5.0',
  'several-repositories': '0.5.0',
  /** Archivers fill the holes that uploads in progress have left, and readers know them. */
  'overtaking-uploads': '0.6.0',
  ceph: '0.6.0',
  /** Quorum commit by default, and no loss of commits without a person's word. */
  'safe-defaults': '0.7.0',
  /** A change that gives something up needs `yes`, and a switchover needs `acceptLoss`. */
  'consent-to-losses': '0.7.0',
  /** The key came with 0.5.0, which has another default mode, and accepts unsafe versions. */
  pgbouncer: '0.7.0',
  /** `backup` without `full` has a schedule, and `full: never` has none. */
  'default-schedule': '0.7.0',
  /** Members are closed, `require_tls` precedes the rules, and own certificates are verified. */
  'strict-access': '0.7.0',
  /** A restore in place to `latest` is refused if another repository may have later commits. */
  'doubted-restores': '0.7.0',
  /** The hosts of standbys get no vote, archiver or router by default. */
  'standby-hosts': '0.7.0',
  'sites-on-ceph': '0.7.0',
  /** All that this program can do. */
  everything: RELEASE,
} as const;
export type Feature = keyof typeof FEATURES;

/** A host and the release of its agent; null if that is not known. */
export interface HostRelease {
  host: string;
  release: string | null;
}

/** Whether `release` came before `other`. Both have the form MAJOR.MINOR.PATCH. */
export const isOlder = (release: string, other: string): boolean =>
  release.localeCompare(other, 'en', { numeric: true }) < 0;

/** The agents that are not known to have the feature. */
export const lacking = <T extends HostRelease>(agents: readonly T[], needed: Feature): T[] =>
  agents.filter(({ release }) => release === null || isOlder(release, FEATURES[needed]));

/**
 * Refuses what older agents would not understand. Call it before anything is changed.
 * @param agents `agents` of the status, or those of them that are concerned
 * @param what the subject of the message, such as "changing the password"
 * @throws PgorbitError `older-release`, which names the hosts
 */
export function requireRelease(
  agents: readonly HostRelease[],
  needed: Feature,
  what: string,
): void {
  const hosts = lacking(agents, needed).map(({ host, release }) =>
    release === null ? `the release of ${host} is not known` : `${host} runs ${release}`,
  );
  if (hosts.length > 0)
    throw new PgorbitError(
      'older-release',
      `${what} needs agents of pgorbit ${FEATURES[needed]} or later, but ${hosts.join(', ')}`,
      { hint: `install pgorbit ${RELEASE} on these hosts, and run \`pgorbit up\` on each of them` },
    );
}

/** The error of a member that is left as it is, because only a newer release knows its goal. */
export const unknownGoal = (member: string, goal: never): ErrorReport => ({
  code: 'older-release',
  message: `${member} has the goal ${(goal as { kind: string }).kind}, which pgorbit ${RELEASE} does not know`,
  hint: 'install the release of the leading agent on its host, and run `pgorbit up` there',
});
