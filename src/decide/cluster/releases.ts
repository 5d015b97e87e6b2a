/**
 * PostgreSQL's minor releases: which members run an older one than their host has installed. Pure.
 */
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import type { Release } from '../../model/report.ts';
import { isUp } from './health.ts';

/** Two releases of one major version can use the same data files, pre-releases excepted. */
const MINOR = /^(\d+)\.(\d+)$/;

/** Whether `b` is a later minor release than `a`, of the same major version. */
export function isLater(a: string, b: string): boolean {
  const [, majorA, minorA] = MINOR.exec(a) ?? [];
  const [, majorB, minorB] = MINOR.exec(b) ?? [];
  return majorA !== undefined && majorA === majorB && Number(minorB) > Number(minorA);
}

export type Outdated = MemberStatus & { release: Release };

/** The members that would run a later minor release after a restart. */
export const outdated = ({ members }: Pick<GroupStatus, 'members'>): Outdated[] =>
  members.filter(
    (member): member is Outdated =>
      member.release !== null && isLater(member.release.runs, member.release.installed),
  );

/** The hosts of servers that work, but whose agents do not report PostgreSQL's release. */
export const hostsWithoutRelease = (groups: readonly Pick<GroupStatus, 'members'>[]): string[] => [
  ...new Set(
    groups
      .flatMap(({ members }) => members)
      .filter((member) => member.role !== 'logger' && isUp(member) && member.release === null)
      .map(({ host }) => host),
  ),
];

/** One phrase for each release, such as "n1, n2 run PostgreSQL 18.4, and 18.7 is installed". */
export function describeOutdated(members: readonly Outdated[]): string[] {
  const phrases = new Map<string, string[]>();
  for (const { name, release } of members) {
    const what = `PostgreSQL ${release.runs}, and ${release.installed} is installed`;
    phrases.set(what, [...(phrases.get(what) ?? []), name]);
  }
  return [...phrases].map(
    ([what, names]) => `${names.join(', ')} ${names.length === 1 ? 'runs' : 'run'} ${what}`,
  );
}
