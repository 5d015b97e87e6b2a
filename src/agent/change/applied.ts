/**
 * Who has changed what. The note is stored by the write that puts the manifest in force, so there is
 * neither a change without it nor a second one, whichever agents fail. Pure.
 */
import { named } from '../../engine/declared/step.ts';
import type { ClusterDocument } from '../../model/api.ts';
import type { AppliedChange, Change, PendingChange } from '../../model/change.ts';
import { shownRule, shownSetting } from '../../model/conceal.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import type { Difference, SharedEvent } from '../../system/event.ts';

/** For agents that were away. */
const KEPT = 10;
/** The message names so many differences. */
const NAMED = 20;
const RULES = { pg_hba: 'hba', pg_ident: 'ident' } as const;

/** The notes for the document that replaces `before`. A change of comments leaves none. */
export function appliedWith(
  before: Pick<ClusterDocument, 'spec' | 'applied'> | undefined,
  { request, spec }: Pick<PendingChange, 'request' | 'spec'>,
  time: string,
): AppliedChange[] {
  const { id, command, begun } = request;
  const changes = differencesOf(request.changes, before?.spec, spec);
  const earlier = before?.applied ?? [];
  return changes.length === 0
    ? earlier
    : [...earlier, { id, time, by: begun?.by ?? null, command, changes }].slice(-KEPT);
}

const BLANK = { group: null, field: null, before: null, after: null, detail: null };
const of = (op: Difference['op'], kind: string, name: string): Difference => ({
  op,
  kind,
  name,
  ...BLANK,
});

function differencesOf(
  planned: readonly Change[],
  before: ClusterSpec | undefined,
  after: ClusterSpec,
): Difference[] {
  const groups = Object.values(after.groups);
  const former = new Map(Object.entries(before?.groups ?? {}));
  // The plan has all rules of a group in one text.
  const others = planned.filter(({ field }) => !Object.hasOwn(RULES, field ?? ''));
  return [
    ...others.flatMap((change) => withSettings(change, after)).map(concealed),
    ...groups.flatMap((group) => ruleDifferences(former.get(group.name), group)),
  ];
}

/** Each setting of a new group or role is a difference of its own, so that it can be concealed. */
function withSettings(change: Difference, { groups }: ClusterSpec): Difference[] {
  const { op, kind, name, group } = change;
  if (op !== '+' || (kind !== 'group' && kind !== 'role')) return [change];
  const owner = kind === 'group' ? groups[name] : named(groups[group!]?.roles ?? [], name);
  return [
    kind === 'role' ? { ...change, detail: null } : change,
    ...Object.entries(owner?.settings ?? {}).map(([field, after]) => ({
      ...of('~', kind, name),
      group,
      field,
      after,
    })),
  ];
}

function concealed({ op, kind, name, group, field, ...values }: Difference): Difference {
  const shown = (key: keyof typeof values): string | null =>
    values[key] && shownSetting(field ?? '', values[key]);
  const [before, after, detail] = [shown('before'), shown('after'), shown('detail')];
  return { op, kind, name, group, field, before, after, detail };
}

/** The order of rules matters, so one that has moved is removed and added. */
function ruleDifferences(before: GroupSpec | undefined, after: GroupSpec): Difference[] {
  return Object.entries(RULES).flatMap(([field, key]) => {
    const only = (op: '+' | '-', own: string[] = [], other: string[] = []): Difference[] => {
      const [inOwn, inOther] = [new Set(own), new Set(other)];
      const common = other.filter((rule) => inOwn.has(rule)).values();
      return own.flatMap((rule, at) =>
        inOther.has(rule) && common.next().value === rule
          ? []
          : {
              ...of(op, 'group', after.name),
              field,
              [op === '+' ? 'after' : 'before']: shownRule(rule),
              detail: `rule ${at + 1}`,
            },
      );
    };
    return [...only('-', before?.[key], after[key]), ...only('+', after[key], before?.[key])];
  });
}

export function eventOf({ id, time, by, command, changes }: AppliedChange): SharedEvent {
  const words = changes.slice(0, NAMED).map(wordsOf);
  if (changes.length > NAMED) words.push(`and ${changes.length - NAMED} more`);
  const [group = null, ...more] = new Set(
    changes.map((one) => (one.kind === 'group' ? one.name : one.group)),
  );
  return {
    // A caller of the API may use its id again after the agents have forgotten it.
    id: `${id}@${time}`,
    time,
    level: 'info',
    kind: 'manifest-changed',
    group: more.length === 0 ? group : null,
    message: `\`${command}\`: ${words.join('; ')}`.replaceAll(/\p{C}/gu, ' '),
    operation: id,
    by,
    changes,
  };
}

function wordsOf({ op, kind, name, field, before, after, detail }: Difference): string {
  const did = { '+': 'added', '-': 'removed', '~': 'changed' }[op];
  if (field === null) return `${did} ${kind} ${name}${detail ? ` (${detail})` : ''}`;
  return op === '~'
    ? `${field} of ${kind} ${name}: ${before ?? '(default)'} → ${after ?? '(default)'}`
    : `${did} ${field} ${detail} of ${kind} ${name}: ${after ?? before}`;
}
