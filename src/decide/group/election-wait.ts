/** Says whom an election waits for, and why. It uses the reports only, so that the status can. */
import { commitsAlone } from './commit-safety.ts';
import { comparePositions, isUnknownTimeline } from './context.ts';
import { acknowledgementsOf, isMajority } from './quorum.ts';
import { hasUntriedData, isRecallable } from './recall.ts';
import { hasPromised } from './sole-copy.ts';
import { cannotReach } from './timelines.ts';
import { acceptsLostCommits } from '../../model/commit.ts';
import type { GroupSpec } from '../../model/spec.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';

type Reports = (member: string) => MemberReport | null;

/** Why the member has no usable data, as far as that is known. */
function lackOfData(
  record: GroupRecord,
  member: MemberRecord,
  report: MemberReport | null,
): string | null {
  const { name, joined, incarnation } = member;
  if (report === null) return `${name} does not answer`;
  if (report.empty)
    return `${name} has ${joined ? 'lost its data' : 'no complete data, since its repair needs a primary'}`;
  if (isRecallable(record, member, report)) return null;
  if (report.incarnation > 0 && report.incarnation !== incarnation)
    return `${name} has outdated data, and new ones need a primary`;
  if (hasUntriedData(member, report))
    return report.ready
      ? `${name} has not streamed with its new data yet`
      : `the new data of ${name} are not consistent yet`;
  return report.error === null || report.ready ? null : `${name} fails (${report.error.message})`;
}

/** Why no replica takes over from a primary that is lost: one clause for each. */
export const whyNoSuccessor = (record: GroupRecord, reportOf: Reports): string[] =>
  Object.values(record.members)
    .filter(({ name, role }) => name !== record.primary && role === 'replica')
    .flatMap((member) => lackOfData(record, member, reportOf(member.name)) ?? []);

/** Names the way out if the group waits for the only members that are sure to have all commits. */
export function onlyByForce(
  spec: GroupSpec,
  record: GroupRecord,
  writers: readonly string[],
  reportOf: Reports,
): string[] {
  const isStuck = (name: string): boolean => {
    const report = reportOf(name);
    if (report === null || report.empty) return !acceptsLostCommits(spec);
    return report.error !== null || (!report.ready && (record.promotion?.attempts ?? 0) > 1);
  };
  const stuck = writers.filter(isStuck);
  const replica = Object.values(record.members).find(
    ({ name, role, joined }) =>
      !stuck.includes(name) &&
      ((role === 'replica' && joined && reportOf(name)?.ready === true) ||
        hasPromised(record, name, reportOf(name))),
  );
  const names = stuck.join(' and ');
  if (replica === undefined || names === '' || !commitsAlone(spec, record)) return [];
  return [
    `${replica.name} may lack commits that only ${names} had: bring ${names} back, or give them up with \`pgorbit promote ${replica.name} --force\``,
  ];
}

/** What the election of a group with voters still needs. */
export function electionWait(record: GroupRecord, reportOf: Reports): string {
  const { term, voters, voterChange, members, timelines } = record;
  const promises = Object.values(members).flatMap(({ name, role, joined, incarnation }) => {
    const report = reportOf(name);
    const counts = joined && report?.incarnation === incarnation && report.promised?.term === term;
    return counts && role !== 'standby' && !report.promised!.astray
      ? [{ name, role, position: report.promised! }]
      : [];
  });
  const promised = promises.map(({ name }) => name);
  const others = (names: readonly string[]): string =>
    names
      .filter((name) => !promised.includes(name))
      .map(
        (name) =>
          lackOfData(record, members[name]!, reportOf(name)) ??
          (reportOf(name)?.promised?.astray
            ? `${name} was promoted by hand`
            : `${name} has not promised yet`),
      )
      .join(', and ');
  const sets = [voters, voterChange?.to ?? voters];
  const short = sets.find((set) => !isMajority(set, promised));
  if (short !== undefined) {
    const needed = short.length - acknowledgementsOf(short.length);
    const soFar = promised.filter((name) => short.includes(name)).join(', ') || 'none';
    return `${needed} of the voters ${short.join(', ')} must promise (so far: ${soFar}); ${others(short)}; without a majority nobody may be promoted`;
  }
  const absent = others([...new Set(sets.flat())]);
  const [best] = promises
    .filter(({ position }) => !isUnknownTimeline(timelines, position.timeline))
    .toSorted((a, b) => comparePositions(b.position, a.position));
  const isHopeless =
    best !== undefined &&
    promises.every(
      ({ role, position }) => role !== 'replica' || cannotReach(timelines, position, best.position),
    );
  if (isHopeless)
    return `it waits for a replica that can continue from the WAL of ${best.name}${absent === '' ? '' : `; ${absent}`}`;
  return absent === ''
    ? 'all voters have promised, and the new primary is being chosen'
    : `it waits a limited time for the other voters, which may have more WAL or still accept writes; ${absent}`;
}
