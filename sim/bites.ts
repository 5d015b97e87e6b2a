/**
 * Variants of decideGroup() and of the ImageKeeper for bites.test.ts. Each one disables a safety rule
 * by changing the input or the result of the real code.
 */
import type { Decision, DecisionInput, Seen } from '../src/decide/group/context.ts';
import { decideGroup } from '../src/decide/group/decide.ts';
import type { ImageExport, ImageRequest } from '../src/model/images.ts';
import type { GroupRecord } from '../src/model/record.ts';
import type { MemberReport } from '../src/model/report.ts';
import { ImageKeeper, type KeeperOptions } from '../src/volume/network/keeper.ts';

/** A term that is higher than any other. */
const EVER = 999_999;

type Decide = (input: DecisionInput) => Decision;

/** Changes the record that decideGroup returns. */
const changed =
  (
    change: (before: GroupRecord, after: GroupRecord, input: DecisionInput) => GroupRecord,
  ): Decide =>
  (input) => {
    const decision = decideGroup(input);
    if (input.record === null || decision.record === null) return decision;
    return { ...decision, record: change(input.record, decision.record, input) };
  };

/** Takes a standby that runs without streaming for one whose WAL is gone. */
export const silenceIsEvidence: Decide = (input) => {
  const error = { code: 'wal-invalid', message: 'it does not stream' } as const;
  const seen = Object.entries(input.seen).map(([name, { at, report }]): [string, Seen] => [
    name,
    { at, report: report.state === 'catching-up' ? { ...report, error } : report },
  ]);
  return decideGroup({ ...input, seen: Object.fromEntries(seen) });
};

export const onlyTheFirstPredecessor = changed((_, after) =>
  after.promotion === null
    ? after
    : {
        ...after,
        promotion: { ...after.promotion, predecessors: after.promotion.predecessors.slice(0, 1) },
        members: Object.fromEntries(
          Object.entries(after.members).map(([name, member]) => [
            name,
            member.goal.kind === 'promote'
              ? {
                  ...member,
                  goal: { ...member.goal, predecessors: member.goal.predecessors.slice(0, 1) },
                }
              : member,
          ]),
        ),
      },
);

export const onlyTheManifestsTimeout = changed((_, after, { spec }) => ({
  ...after,
  electionTimeoutMs: spec.electionTimeoutMs,
}));

export const crashedPrimaryComesBackAsItIs = changed((before, after) => {
  const { promotion } = before;
  if (promotion === null || after.promotion !== null) return after;
  const members = { ...after.members };
  for (const { member } of promotion.predecessors) {
    const old = before.members[member];
    if (old !== undefined && members[member] !== undefined)
      members[member] = { ...members[member], incarnation: old.incarnation };
  }
  return { ...after, members };
});

export const removedPredecessorsGoAtOnce = changed((_, after, { spec }) => ({
  ...after,
  members: Object.fromEntries(
    Object.entries(after.members).map(([name, member]) => [
      name,
      member.goal.kind === 'stop' && after.promotion !== null && spec.members[name] === undefined
        ? { ...member, goal: { kind: 'remove' as const } }
        : member,
    ]),
  ),
}));

/** Replaces the voters during an election. The resulting record contains the real voters again. */
const electing =
  (
    voters: (
      input: DecisionInput,
      record: GroupRecord,
    ) => Pick<GroupRecord, 'voters' | 'voterChange'>,
  ): Decide =>
  (input) => {
    const { record } = input;
    if (record?.promotion?.phase !== 'promise') return decideGroup(input);
    const decision = decideGroup({ ...input, record: { ...record, ...voters(input, record) } });
    if (decision.record === null) return decision;
    return {
      ...decision,
      record: { ...decision.record, voters: record.voters, voterChange: record.voterChange },
    };
  };

/** A single promise is sufficient for an election. */
export const oneVoteElects = electing(({ seen }, { term, voters, promotion }) => ({
  voters: voters
    .filter(
      (name) =>
        seen[name]?.report.promised?.term === term &&
        !promotion?.predecessors.some(({ member }) => member === name),
    )
    .slice(0, 1),
  voterChange: null,
}));

export const electsByTheOldSetAlone = electing((_, { voters }) => ({ voters, voterChange: null }));

const reporting =
  (change: (report: MemberReport) => MemberReport): Decide =>
  (input) =>
    decideGroup({
      ...input,
      seen: Object.fromEntries(
        Object.entries(input.seen).map(([name, { report, at }]): [string, Seen] => [
          name,
          { at, report: change(report) },
        ]),
      ),
    });

export const everyPositionIsTheSame = reporting((report) =>
  report.promised === null
    ? report
    : { ...report, promised: { ...report.promised, timeline: 1, lsn: '0/0' } },
);

/** The acknowledgements of every follower count, even if it missed the election. */
export const everybodyCounts = changed((_, after) => ({
  ...after,
  members: Object.fromEntries(
    Object.entries(after.members).map(([name, member]) => [
      name,
      member.goal.kind === 'follow'
        ? { ...member, goal: { ...member.goal, name: `${name}@${after.term}` } }
        : member,
    ]),
  ),
}));

/** Members use the same application_name in every term, instead of MEMBER@TERM. */
export const namesAreForEver: Decide = (input) => {
  const { record } = input;
  if (record === null) return decideGroup(input);
  const named = (text: string | null, from: number, to: number): string | null =>
    text?.replaceAll(`@${from}`, `@${to}`) ?? null;
  const seen = Object.fromEntries(
    Object.entries(input.seen).map(([name, { report, at }]): [string, Seen] => [
      name,
      {
        at,
        report: {
          ...report,
          synchronousNames: named(report.synchronousNames, EVER, record.term),
          followers: report.followers.map((one) =>
            one.term === EVER ? { ...one, term: record.term } : one,
          ),
        },
      },
    ]),
  );
  const decision = decideGroup({ ...input, seen });
  if (decision.record === null) return decision;
  const { term } = decision.record;
  const members = Object.entries(decision.record.members).map(([name, member]) => {
    const goal = { ...member.goal };
    if (goal.kind === 'follow') goal.name = named(goal.name, term, EVER)!;
    if ('synchronousNames' in goal && goal.synchronousNames !== undefined)
      goal.synchronousNames = goal.synchronousNames.replaceAll(/@\d+/g, `@${EVER}`);
    return [name, { ...member, goal }];
  });
  return { ...decision, record: { ...decision.record, members: Object.fromEntries(members) } };
};

/** A new set of voters is effective immediately. */
export const votersChangeAtOnce = changed((_, after) =>
  after.voterChange === null
    ? after
    : { ...after, voters: after.voterChange.to, voterChange: null },
);

/**
 * Every logger seems suitable as a source for a standby, as if all loggers had the WAL from the
 * start, and all standbys needed only the newest.
 */
export const anyLoggerWillDo: Decide = (input) => {
  const timeline = Math.max(1, ...(input.record?.timelines ?? []).map((one) => one.timeline));
  return reporting((report) => {
    if (report.oldest !== null) return { ...report, oldest: '0/0' };
    return input.spec.members[report.member]?.role === 'standby'
      ? { ...report, timeline, received: 'FF/0' }
      : report;
  })(input);
};

/** A primary that is down is restarted in place, as if its data were known to be complete. */
export const everyDiskIsBelieved: Decide = (input) => {
  const decision = reporting((report) => ({ ...report, verified: true }))(input);
  const { record } = decision;
  if (record === null) return decision;
  const members = Object.entries(record.members).map(([name, member]) => {
    if (member.goal.kind !== 'primary') return [name, member];
    const { verify: _verify, ...goal } = member.goal;
    return [name, { ...member, goal }];
  });
  return { ...decision, record: { ...record, members: Object.fromEntries(members) } };
};

/** Data that await a rewind or a copy have no vote. */
export const nobodyIsRecalled = changed((_, after) => ({
  ...after,
  members: Object.fromEntries(
    Object.entries(after.members).map(([name, { former: _former, ...member }]) => [name, member]),
  ),
}));

/** A member that has restarted still counts as a witness. */
export const everyProcessIsTheSame = reporting((report) => ({ ...report, process: 'the same' }));

/** An election takes the disk of every former primary for lost. */
export const noWriterIsAwaited: Decide = (input) => {
  const writers = input.record?.promotion?.predecessors.map(({ member }) => member) ?? [];
  const seen = Object.entries(input.seen).map(([name, one]) => [
    name,
    writers.includes(name) ? { ...one, report: { ...one.report, empty: true } } : one,
  ]);
  return decideGroup({ ...input, seen: Object.fromEntries(seen) });
};

/** A group without the key `commit` fails over as if `async` were written. */
export const theDefaultMayLose: Decide = (input) =>
  decideGroup({ ...input, spec: { ...input.spec, commit: 'async', isCommitChosen: true } });

/** No member's data are kept after a promotion that has gone without them. */
export const lostCommitsAreErased: Decide = (input) => {
  const decision = decideGroup(input);
  if (decision.record === null) return decision;
  const record = structuredClone(decision.record);
  for (const member of Object.values(record.members)) delete member.kept;
  const isSame = Object.values(decision.record.members).every(({ kept }) => kept === undefined);
  return isSame ? decision : { ...decision, record };
};

/** A primary that hangs is replaced as in a quorum group, although its commits wait for nobody. */
export const everyHungPrimaryIsReplaced: Decide = (input) => {
  const { record, seen } = input;
  if (record === null || seen[record.primary ?? '']?.report.stall === undefined)
    return noWriterIsAwaited(input);
  const voters = Object.keys(record.members);
  const decision = decideGroup({ ...input, record: { ...record, voters } });
  return decision.record?.promotion == null
    ? { ...decision, record }
    : { ...decision, record: { ...decision.record, voters: [] } };
};

type Keep = (options: KeeperOptions) => ImageKeeper;

/** A fence is stored and the view is exported, but the predecessor keeps its export. */
export const fenceLeavesTheExport: Keep = ({ shelf, ...options }) => {
  let isFencing = false;
  return new ImageKeeper({
    ...options,
    shelf: {
      ...shelf,
      async markFenced(name, term) {
        await shelf.markFenced(name, term);
        isFencing = true;
      },
      async revoke(name) {
        if (!isFencing) await shelf.revoke(name);
        isFencing = false;
      },
    },
  });
};

/** The storage host knows the term only from its own copy of the record, which may be outdated. */
export const fencesAreForgotten: Keep = ({ shelf, ...options }) =>
  new ImageKeeper({ ...options, shelf: { ...shelf, fencedTerm: async () => 0 } });

export const everyTermIsServed: Keep = ({ roster, ...options }) =>
  fencesAreForgotten({ ...options, roster: () => ({ ...roster(), term: 0 }) });

/** Each request gets the newest ticket when it arrives. */
class TicketlessKeeper extends ImageKeeper {
  override async serve(
    host: string,
    request: ImageRequest,
    address: string,
  ): Promise<ImageExport | null> {
    const { ticket } = await this.look(host, request.member);
    return super.serve(host, { ...request, ticket }, address);
  }
}

export const lateRequestsAreServed: Keep = (options) => new TicketlessKeeper(options);
