/** Puts the events that belong together into stories. Pure. */
import type { ChangeOfPrimary } from '../../../../model/live.ts';
import { isOfFamily, type EventKind, type KindPrefix } from '../../../../system/event-kinds.ts';
import type { OrbitEvent } from '../../../../system/event.ts';

/** A change of primary, an operation, or a single event. */
export interface Story {
  /** Its address below `#events`. */
  args: string[];
  group: string | null;
  /** When it began, in ISO 8601 format. */
  time: string;
  change: ChangeOfPrimary | null;
  /** Oldest first. Empty only for a change whose events are no longer kept. */
  events: OrbitEvent[];
}

export interface Filter {
  /** The lowest level. */
  level: OrbitEvent['level'];
  /** An empty string matches everything. */
  group: string;
  member: string;
  text: string;
}

const LEVELS: readonly OrbitEvent['level'][] = ['info', 'warning', 'error'];

/** Events are written a moment after what they tell, and by hosts whose clocks differ. */
const SLACK_MS = 2_000;
/** The old primary may tell of its return well after its upstream has. */
const RETURN_MS = 30_000;
const OF_RETURN = new Set<EventKind>([
  'attached',
  'member-joined',
  'member-error',
  'rewound',
  'rewind-impossible',
]);
/** If these concern the new primary, they belong to the next outage. */
const OUTAGE = new Set<EventKind>([
  'primary-lost',
  'primary-hung',
  'primary-stopped',
  'primary-restart',
  'primary-resumed',
]);
/** The families of events that go on whichever member is the primary. */
// prettier-ignore
const UNRELATED: KindPrefix[] = [
  'backup', 'branch', 'console', 'drill', 'admin', 'token', 'certificate', 'password', 'volume',
  'paused', 'resumed',
];
/** The families of single events that are worth a line of their own although nothing is wrong. */
// prettier-ignore
const NOTABLE: KindPrefix[] = [
  'backup-done', 'backup-tested', 'branch-', 'group-created', 'host-', 'member-added',
  'member-removed', 'member-start', 'member-stop', 'paused', 'resumed', 'site-', 'datanode-',
  'drill', 'password',
];

export const changeArgs = ({ group, term }: Pick<ChangeOfPrimary, 'group' | 'term'>): string[] => [
  'change',
  group,
  String(term),
];

/** @returns the stories, the one that began last first */
export function storiesOf(
  events: readonly OrbitEvent[],
  changes: readonly ChangeOfPrimary[],
): Story[] {
  const ofChanges = changes
    .toSorted((a, b) => b.began.localeCompare(a.began))
    .map((change) => ({
      story: {
        args: changeArgs(change),
        group: change.group,
        time: change.began,
        change,
        events: [],
      } as Story,
      change,
      isDuring: duringOf(change),
    }));
  const others = new Map<string, Story>();
  for (const event of events) {
    const { operation, host, sequence, group, time } = event;
    const ofGroup = ofChanges.filter(({ change }) => change.group === group);
    const found =
      ofGroup.find(({ change }) => operation !== null && change.operation === operation) ??
      // An event shortly before a change belongs to the preceding one, if that was still going on.
      ofGroup.find(({ change, isDuring }) => change.began <= time && isDuring(event)) ??
      ofGroup.findLast(({ isDuring }) => isDuring(event));
    const args = operation === null ? ['event', host, String(sequence)] : ['operation', operation];
    const key = JSON.stringify(args);
    const story = found?.story ??
      others.get(key) ?? { args, group, time, change: null, events: [] };
    if (found === undefined) others.set(key, story);
    story.events.push(event);
  }
  return [...ofChanges.map(({ story }) => story), ...[...others.values()].toReversed()].sort(
    (a, b) => b.time.localeCompare(a.time),
  );
}

/** The old primary may return hours later. What happens in between is another story. */
function duringOf(change: ChangeOfPrimary): (event: OrbitEvent) => boolean {
  const began = Date.parse(change.began);
  const spans = [
    [began, Date.parse(change.time)] as const,
    ...change.phases.map(({ startMs, ms }) => [began + startMs, began + startMs + ms] as const),
  ];
  return ({ time, kind, member, operation }) => {
    if (isOfFamily(kind, ...UNRELATED) || (operation !== null && kind !== 'primary-lost'))
      return false;
    const at = Date.parse(time);
    if (member === change.to && at > Date.parse(change.time) && OUTAGE.has(kind)) return false;
    const isReturn = member === change.from && OF_RETURN.has(kind);
    const after = isReturn ? RETURN_MS : SLACK_MS;
    return spans.some(([from, to]) => at >= from - SLACK_MS && at <= to + after);
  };
}

export const levelOf = ({ events }: Story): OrbitEvent['level'] =>
  LEVELS.findLast((level) => events.some((event) => event.level === level)) ?? 'info';

const isBackupByHand = ({ kind, operation, by }: OrbitEvent): boolean =>
  kind === 'operation-done' && (operation ?? '').startsWith('backup-') && by !== 'the schedule';

/** What an operation has brought about has events of its own, except for these two. */
export function titledKind(event: OrbitEvent): string {
  if (isBackupByHand(event)) return 'backup-done';
  const isUndo = event.operation?.startsWith('undo-') === true;
  return isUndo ? event.kind.replace(/^operation-/, 'undo-') : event.kind;
}

/** The event that says most about an operation: its result, or else its beginning. */
export const chiefOf = ({ events: all }: Story): OrbitEvent =>
  all.findLast(({ kind }) => /^(?!operation-done)[a-z]+-(done|failed)$/.test(kind)) ??
  all.find(({ kind }) => isOfFamily(kind, 'undo')) ??
  all.find(({ kind }) => kind !== 'operation-begun') ??
  all[0]!;

const isRoutine = ({ change, events }: Story): boolean =>
  change === null && events.every((one) => /^operation-(begun|done)$/.test(titledKind(one)));

const isNotable = (story: Story): boolean =>
  story.args[0] !== 'event' ||
  levelOf(story) !== 'info' ||
  isOfFamily(story.events[0]!.kind, ...NOTABLE);

/** The stories that are worth a line. Of an error that repeats itself, only the newest is. */
export function notableOf(stories: readonly Story[]): Story[] {
  const errorOf = (story: Story | undefined): string | null => {
    const event = story?.args[0] === 'event' ? story.events[0] : undefined;
    return event?.level === 'error' ? [event.kind, event.group, event.member].join() : null;
  };
  return stories
    .filter((story) => isNotable(story) && !isRoutine(story))
    .filter((story, i, all) => errorOf(story) === null || errorOf(story) !== errorOf(all[i - 1]));
}

/** @param titleOf the title that the page shows for an event, which is searched too */
export function matches(
  event: OrbitEvent,
  { level, group, member, text }: Filter,
  titleOf: (event: OrbitEvent) => string,
): boolean {
  const { message, kind, host } = event;
  const whole = [message, kind, host, event.member, titleOf(event)].join(' ').toLowerCase();
  return (
    LEVELS.indexOf(event.level) >= LEVELS.indexOf(level) &&
    (group === '' || event.group === group) &&
    (member === '' || event.member === member) &&
    text
      .toLowerCase()
      .split(/\s+/)
      .every((word) => whole.includes(word))
  );
}
