/**
 * Determines the voters of a quorum group. The set changes by one member at a time, and until a
 * change is confirmed, an election needs the agreement of both the old and the new set.
 */
import { votersOf } from '../../model/commit.ts';
import { isMember, lsnNumber, streams, type Context } from './context.ts';
import { acknowledgementsOf, synchronousNames } from './quorum.ts';

export function settleVoters(context: Context): boolean {
  const { record } = context;
  if (
    record.primary === null ||
    record.promotion !== null ||
    !context.report(record.primary)?.ready
  )
    return false;
  return record.voterChange === null
    ? begin(context, record.primary)
    : confirm(context, record.primary);
}

function begin(context: Context, primary: string): boolean {
  const { voters } = context.record;
  const to = nextVoters(context, primary);
  if (to === null) return false;
  change(context, voters, to);
  const added = to.find((name) => !voters.includes(name));
  const gone = voters.find((name) => !to.includes(name));
  const message =
    added !== undefined ? `adding ${added} to the voters` : `removing ${gone} from the voters`;
  context.tell({
    level: 'info',
    kind: 'voters-change',
    member: added ?? gone ?? primary,
    message: `${message}: ${describe(to)}`,
  });
  return true;
}

/**
 * Starts a change of the voters from `voters` to `to`. Each change is numbered, so that the
 * primary's report about an earlier change can't confirm this one.
 */
function change(context: Context, voters: string[], to: string[]): void {
  const number = context.record.voterChanges + 1;
  context.change({ voters, voterChanges: number, voterChange: { number, to, lsn: null } });
}

/**
 * The voters after the next change, with one member added or removed; null if no change is needed.
 */
function nextVoters(context: Context, primary: string): string[] | null {
  const { record, spec } = context;
  const { voters } = record;
  const quorum = spec.commit === 'quorum';
  // The primary always votes, even if the manifest no longer names it.
  const wanted = (name: string): boolean =>
    quorum &&
    (name === primary || (isMember(context, name) && record.members[name]?.role !== 'standby'));
  if (!voters.includes(primary) && quorum)
    return voters.length === 0 && awaitsMajority(context, primary)
      ? null
      : [...voters, primary].sort();
  const added = Object.keys(record.members)
    .sort()
    .find((name) => !voters.includes(name) && wanted(name) && keepsUp(context, name, primary));
  // Wait for the next decision, so that an addition that was just reverted is not repeated at once.
  if (added !== undefined && context.heldFor(`add-voter:${added}`, true) > 0)
    return [...voters, added].sort();
  // The voters that stay have to confirm the change, so those that can't go first.
  const use = (name: string): number =>
    2 * Number(streams(context, name)) + Number(isMember(context, name));
  const [gone = quorum ? undefined : voters[0]] = voters
    .filter((name) => name !== primary && !wanted(name))
    .sort((a, b) => use(a) - use(b));
  return gone === undefined ? null : voters.filter((name) => name !== gone);
}

/** Nobody has asked for the default mode, so its start must not keep commits waiting. */
function awaitsMajority(context: Context, primary: string): boolean {
  const wanted = votersOf(context.spec);
  const ready = wanted.filter((name) => name === primary || keepsUp(context, name, primary));
  return context.spec.isCommitChosen === false && 2 * ready.length <= wanted.length;
}

/**
 * Whether the member streams in this term and lags by little. A voter with a large lag would delay
 * commits.
 */
function keepsUp(context: Context, name: string, primary: string): boolean {
  const { record, spec } = context;
  const member = record.members[name];
  const report = context.report(primary);
  const follower = report?.followers.find((one) => one.name === name && one.term === record.term);
  if (
    !member?.joined ||
    context.report(name)?.incarnation !== member.incarnation ||
    follower?.flush == null ||
    !streams(context, name)
  )
    return false;
  return lsnNumber(report?.lsn ?? null) - lsnNumber(follower.flush) <= spec.joinLagBytes;
}

/**
 * Confirms a change of the voters. The primary's synchronous_standby_names must name the new set,
 * and an LSN from after they took effect must be on as many new voters as a commit needs. Those
 * voters then also have all WAL that the old set acknowledged.
 */
function confirm(context: Context, primary: string): boolean {
  const { record, spec } = context;
  const under = record.voterChange;
  const report = context.report(primary);
  if (under === null || report === null) return false;
  const asks =
    report.goalTerm === record.term &&
    report.change === under.number &&
    report.synchronousNames === synchronousNames(under.to, primary, record.term);
  if (under.lsn === null) {
    if (asks && report.lsn !== null) {
      context.change({ voterChange: { ...under, lsn: report.lsn } });
      return true;
    }
  } else {
    const needed = acknowledgementsOf(under.to.length);
    const have = new Set(
      report.followers
        .filter(
          (one) =>
            under.to.includes(one.name) &&
            one.term === record.term &&
            lsnNumber(one.flush) >= lsnNumber(under.lsn),
        )
        .map(({ name }) => name),
    );
    if (asks && have.size >= needed) {
      context.change({ voters: under.to, voterChange: null });
      context.tell({
        level: 'info',
        kind: 'voters-changed',
        message: `confirmed the voters: ${describe(under.to)}`,
      });
      return true;
    }
  }
  // Only an addition is reverted. A removal has no time limit, since the member being removed may
  // never answer again.
  const adds = under.to.some((name) => !record.voters.includes(name));
  if (!adds || context.heldFor(`voters:${under.to.join()}`, true) < spec.membershipTimeoutMs)
    return false;
  change(context, under.to, record.voters);
  context.tell({
    level: 'warning',
    kind: 'voters-back',
    message: `the change of the voters was not confirmed within ${spec.membershipTimeoutMs / 1000} s; keeping the previous voters: ${describe(record.voters)}`,
  });
  return true;
}

const describe = (voters: string[]): string =>
  voters.length === 0
    ? 'none (a commit needs only the primary)'
    : `${voters.join(', ')} (a commit needs the primary and ${acknowledgementsOf(voters.length)} more)`;
