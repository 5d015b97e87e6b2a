/**
 * The decision about a group: a pure function from the spec, the record and the reports to a new
 * record.
 */
import { Context, type Decision, type DecisionInput } from './context.ts';
import { settleGoals } from './goals.ts';
import { newMember } from './members.ts';
import { noteNews } from './news.ts';
import { rulesFor } from './rules.ts';
import { beginStandby } from './standby-site.ts';
import type { GroupRecord } from '../../model/record.ts';

/**
 * Each round changes one thing, and a decision consists of as many rounds as it takes until nothing
 * changes. More rounds than this mean that two rules undo each other.
 */
const MAX_ROUNDS = 50;

export function decideGroup(input: DecisionInput): Decision {
  const context = new Context(input, input.record ?? emptyRecord(input));
  // A standby site creates nothing before it knows the group that it has to copy.
  if (input.record === null && input.site?.role === 'standby' && !beginStandby(context))
    return { record: null, timers: {}, events: [] };
  if (Object.keys(context.record.members).length === 0) {
    const first = Object.values(input.spec.members).find((member) => member.role === 'primary');
    if (first === undefined) throw new Error(`group ${input.spec.name} has no primary in its spec`);
    context.change({ members: { [first.name]: newMember(context, first.name) } });
  }
  noteNews(context);
  for (let round = 0; round < MAX_ROUNDS; round += 1) {
    const changed = rulesFor(context).some((rule) => rule.apply(context));
    settleGoals(context);
    if (!changed) return { record: context.record, timers: context.timers, events: context.events };
  }
  throw new Error(`the rules of group ${input.spec.name} do not settle`);
}

function emptyRecord(input: DecisionInput): GroupRecord {
  return {
    group: input.spec.name,
    systemIdentifier: null,
    term: 0,
    primary: null,
    promotion: null,
    voters: [],
    voterChange: null,
    voterChanges: 0,
    timelines: [],
    members: {},
    operation: null,
    results: [],
  };
}
