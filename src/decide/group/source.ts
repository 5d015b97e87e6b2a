/** Chooses the upstream from which a member streams its WAL. */
import {
  followedBy,
  isElectable,
  isMember,
  lsnNumber,
  positionOf,
  streams,
  type Context,
} from './context.ts';
import type { MemberRecord } from '../../model/record.ts';
import type { Role } from '../../model/spec.ts';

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
        kept: name === present && lost < LOST_MS && (member.joined || reaching === 'yes'),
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
 * The member whose data are copied for a standby that streams from a logger. A replica is
 * preferred, so that the primary has no extra load. Null if the standby's upstream has data that it
 * can copy.
 */
export function baseOf(context: Context, member: MemberRecord, primary: string): string | null {
  if (!sources(context, member).some((name) => context.member(name).role === 'logger')) return null;
  return (
    Object.keys(context.record.members)
      .sort()
      .find((name) => name !== primary && isElectable(context, name) && streams(context, name)) ??
    primary
  );
}
