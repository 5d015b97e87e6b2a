/** Chooses the upstream from which a member streams its WAL, and the member that it copies. */
import { followedBy, isMember, lsnNumber, positionOf, streams, type Context } from './context.ts';
import { isDamaged } from './damage.ts';
import { awaitsNews, noNews } from './news.ts';
import type { MemberRecord } from '../../model/record.ts';
import type { Role } from '../../model/spec.ts';
import { traitsOf } from '../../model/storage.ts';

/**
 * A standby's source may be unhealthy for this long before the standby follows the primary instead.
 */
const LOST_MS = 5_000;
/** The source must then have been healthy for this long before the standby returns to it. */
const BACK_MS = 10_000;

const ROLES: ReadonlySet<string> = new Set<Role>(['replica', 'logger', 'standby']);

/**
 * The primary, or for a standby the healthy source that the manifest names. A short outage of the
 * source is tolerated, and a source that has recovered must stay healthy for a while before it is
 * used again. A standby that has not joined yet uses the source at once.
 *
 * A logger can be the source only if it has the WAL that the standby needs next: a logger's WAL
 * begins where the primary was when the logger joined, and old WAL is purged.
 */
export function upstreamOf(context: Context, member: MemberRecord, primary: string): string {
  if (member.role !== 'standby') return primary;
  const present = followedBy(member.goal);
  const found = sources(context, member)
    .filter((name) => name !== primary)
    .map((name) => {
      const reaching = reaches(context, name, member);
      const well = isHealthy(context, name) && reaching !== 'no';
      const lost = context.heldFor(`source-lost:${member.name}:${name}`, !well);
      const back = context.heldFor(`source-well:${member.name}:${name}`, well);
      const given = reaching === 'yes' && (!member.joined || back >= BACK_MS);
      return {
        name,
        kept:
          name === present &&
          (awaitsNews(context, name, member.name) ||
            (lost < LOST_MS && (member.joined || reaching === 'yes'))),
        taken: well && given,
      };
    });
  return (found.find(({ kept }) => kept) ?? found.find(({ taken }) => taken))?.name ?? primary;
}

/** The members that `source` in the manifest refers to, by name or by role. */
function sources(context: Context, member: MemberRecord): string[] {
  const wanted = context.spec.members[member.name]?.source ?? null;
  if (member.role !== 'standby' || wanted === null) return [];
  const named = context.spec.members[wanted] !== undefined ? [wanted] : [];
  const meant =
    named.length > 0 || !ROLES.has(wanted)
      ? named
      : Object.keys(context.record.members)
          .filter((name) => context.record.members[name]?.role === wanted)
          .sort();
  return meant.filter((name) => isMember(context, name) && !follows(context, name, member.name));
}

/**
 * Whether `name` is `source` itself or receives its WAL from it, directly or through other members.
 */
function follows(context: Context, name: string, source: string): boolean {
  const seen = new Set<string>();
  for (let at: string | undefined = name; at !== undefined && !seen.has(at);) {
    if (at === source) return true;
    seen.add(at);
    at = followedBy(context.record.members[at]?.goal) ?? undefined;
  }
  return false;
}

/** Whether the member runs with data of its current incarnation and receives WAL. */
function isHealthy(context: Context, name: string): boolean {
  const member = context.member(name);
  const report = context.report(name);
  return (
    member.joined &&
    report !== null &&
    report.incarnation === member.incarnation &&
    report.ready &&
    streams(context, name)
  );
}

/**
 * Whether `source` still has the WAL that `member` needs next. Unknown while `member` starts or is
 * being copied.
 */
function reaches(context: Context, source: string, member: MemberRecord): 'yes' | 'no' | 'unknown' {
  if (context.member(source).role !== 'logger') return 'yes';
  const oldest = context.report(source)?.oldest ?? null;
  const { timeline, lsn } = positionOf(context.report(member.name));
  if (timeline === 0 || oldest === null) return 'unknown';
  return lsnNumber(oldest) <= lsnNumber(lsn) ? 'yes' : 'no';
}

/**
 * The member whose data are copied for `member`; null for its upstream. That is the one that a
 * person has asked for. Otherwise another member takes the place of a logger, which has no data,
 * and of a damaged upstream. A replica is preferred, so that the primary has no extra load.
 */
export function baseOf(context: Context, member: MemberRecord, primary: string): string | null {
  if (member.role === 'logger') return null;
  const { reinit, incarnation, joined } = member;
  const asked = reinit?.incarnation === incarnation && !joined ? reinit.from : undefined;
  // The choice of a person also holds while that member is down.
  if (asked !== undefined && hasGroupsData(context, asked) && !isDamaged(context, asked))
    return asked;
  const ofLogger = sources(context, member).some((name) => context.member(name).role === 'logger');
  if (!ofLogger && !isDamaged(context, upstreamOf(context, member, primary))) return null;
  // A change of the goal would interrupt the copy.
  const present = member.goal.kind === 'follow' ? member.goal.base?.member : undefined;
  if (present !== undefined && hasGroupsData(context, present) && awaitsNews(context, present))
    return present;
  const rank = (name: string): number =>
    name === primary ? 1 : context.member(name).role === 'replica' ? 0 : 2;
  const sound = Object.keys(context.record.members)
    .sort((a, b) => rank(a) - rank(b) || a.localeCompare(b))
    .find((name) => whyNoSource(context, name, member) === null);
  return sound ?? (ofLogger ? primary : null);
}

/** Whether the member has complete data whose WAL is a prefix of the primary's. */
function hasGroupsData(context: Context, name: string): boolean {
  if (!isMember(context, name)) return false;
  const { joined, provenIn } = context.member(name);
  return name === context.record.primary || (joined && provenIn === context.record.term);
}

/** Why `member` can't get a copy of the member `name` now; null if it can. */
export function whyNoSource(context: Context, name: string, member: MemberRecord): string | null {
  const { role, damaged } = context.member(name);
  if (name === member.name) return 'that is the same member';
  if (role === 'logger') return 'a logger has no data';
  if (
    traitsOf(context.spec).movesImage &&
    member.role === 'replica' &&
    name !== context.record.primary
  )
    return "a replica on Ceph is a snapshot of the primary's image";
  if (damaged !== undefined) return `it has a damaged page: ${damaged.page}`;
  if (traitsOf(context.spec).onVolume && member.role === 'replica' && role !== 'replica')
    return 'a replica is a clone, and a standby is not on the shared volume';
  const works =
    name === context.record.primary ? context.report(name)?.ready : isHealthy(context, name);
  return works && hasGroupsData(context, name)
    ? null
    : (noNews(context, name) ?? 'it does not stream');
}
