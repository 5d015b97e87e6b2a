/**
 * Decides what a site does next, from its own document, the other site's last answer, and the state
 * of its own groups.
 *
 * Each site decides alone. Messages between them may be lost or delayed; as long as no user forces
 * a promotion, only one of them accepts writes. There are three transitions, where e and e' are
 * epochs:
 * - primary(e) → standby(e): the site has handed over. All its primaries are stopped, and the
 *   document says where their WAL ends.
 * - standby(e) → primary(e'), e' > e: the other site has handed over to this one, and this one has
 *   received all of its WAL.
 * - any role(e) → standby(e'), e' > e: the other site is the primary one in a later epoch.
 *
 * A site that has handed over becomes the primary one again only after the other site has stored
 * that it will not take over in that epoch.
 */
import type { EventKind } from '../../system/event-kinds.ts';
import { covers } from '../group/context.ts';
import type { WalPosition } from '../../model/record.ts';
import type { EventDraft } from '../../system/event.ts';
import type { SiteAnswer, HandOver, SiteDocument } from '../../model/site.ts';
import { nextEpoch } from './document.ts';

/** The state of one of this site's groups, according to its record and recent reports. */
export interface GroupFacts {
  /**
   * `ready`: the primary accepts writes. `checkpointed`, `stopped`: the primary has completed this
   * step of the hand-over. `failed`: the primary crashed. `unknown`: none of these, or there is no
   * recent report.
   */
  state: 'ready' | 'checkpointed' | 'stopped' | 'failed' | 'unknown';
  /** Where the WAL ends; set in the state `stopped`. */
  end: WalPosition | null;
  /** The WAL position of the group's leader. */
  position: WalPosition | null;
  /** What the hand-over would lose, unless the manifest accepts that. */
  loss?: string;
}

export type Timers = Readonly<Record<string, number>>;

export interface SiteInput {
  own: SiteDocument;
  /** The id of this cluster. */
  self: string;
  /**
   * The other site's newest answer. An old answer is safe to use, since a site never retracts what
   * it has stated in an epoch.
   */
  answer: SiteAnswer | null;
  /** The groups in the manifest. */
  groups: Readonly<Record<string, GroupFacts>>;
  /** In milliseconds, on a monotonic clock. */
  now: number;
  timers: Timers;
}

export interface SiteDecision {
  /** Null if this cluster has no second site any more. */
  document: SiteDocument | null;
  timers: Timers;
  events: EventDraft[];
}

/** Time limit for one step of a hand-over. */
const STEP_MS = 60_000;
/** A hand-over is canceled if one of the primaries has been silent for this long. */
const LOST_MS = 5_000;

export function decideSite(input: SiteInput): SiteDecision {
  const timers: Record<string, number> = {};
  const heldFor = (name: string, condition: boolean): number => {
    if (!condition) return 0;
    timers[name] = input.timers[name] ?? input.now;
    return input.now - timers[name];
  };
  for (const transition of TRANSITIONS) {
    const found = transition(input, heldFor);
    if (found !== null) return { ...found, timers };
  }
  return { document: input.own, timers, events: [] };
}

type Transition = (
  input: SiteInput,
  heldFor: (name: string, condition: boolean) => number,
) => Pick<SiteDecision, 'document' | 'events'> | null;

/** The transitions. The first one that applies is carried out. */
const TRANSITIONS: Transition[] = [
  // The other site has detached from this one. A primary site then detaches as well. A standby site
  // does not, since it would begin to accept writes.
  ({ own, answer }) => {
    if (answer === null || answer.site !== null || own.role !== 'primary') return null;
    return {
      document: null,
      events: [
        event(
          'warning',
          'site-detached',
          `${answer.cluster} was detached; this cluster no longer has a second site`,
        ),
      ],
    };
  },
  // The other site is the primary one in a later epoch.
  ({ own, answer }) => {
    const there = answer?.site ?? null;
    if (answer === null || there?.role !== 'primary' || there.epoch <= own.epoch) return null;
    const events =
      own.role === 'primary' || own.handOver !== null
        ? [
            event(
              own.role === 'primary' ? 'warning' : 'info',
              'site-standby',
              `this is the standby site now: ${answer.cluster} is the primary site in epoch ${there.epoch}`,
            ),
          ]
        : [];
    return {
      document: {
        ...own,
        role: 'standby',
        epoch: there.epoch,
        handOver: null,
        ends: null,
        note:
          own.role === 'primary'
            ? `${answer.cluster} became the primary site in epoch ${there.epoch}`
            : null,
      },
      events,
    };
  },
  takeOver,
  // This site has handed over, but the other site has declined to take over.
  ({ own, answer }) => {
    const there = answer?.site ?? null;
    if (
      own.role !== 'standby' ||
      own.handOver?.step !== 'done' ||
      there?.role !== 'standby' ||
      there.declined !== own.handOver.epoch
    )
      return null;
    const epoch = nextEpoch(own.side, there.epoch, own.handOver.epoch);
    return {
      document: {
        ...own,
        role: 'primary',
        epoch,
        ends: own.handOver.ends,
        handOver: null,
        note: 'the hand-over was canceled',
      },
      events: [
        event(
          'warning',
          'site-primary',
          `the hand-over was canceled; this is the primary site again, in epoch ${epoch}`,
        ),
      ],
    };
  },
  handOver,
];

/** Takes over after the other site has stopped, once this one has all of its WAL. */
function takeOver({ own, self, answer, groups }: SiteInput): ReturnType<Transition> {
  const offered = offer(own, self, answer);
  if (offered === null) return null;
  const names = Object.keys(groups);
  const complete =
    names.length > 0 && Object.keys(offered.ends).every((name) => names.includes(name));
  if (!complete || !names.every((name) => has(groups[name], offered.ends[name]))) return null;
  return {
    document: {
      ...own,
      role: 'primary',
      epoch: offered.epoch,
      handOver: null,
      ends: offered.ends,
      note: null,
    },
    events: [
      event(
        'info',
        'site-primary',
        `this site has all WAL of ${answer?.cluster} and is the primary site in epoch ${offered.epoch}`,
      ),
    ],
  };
}

/**
 * The other site's hand-over to this one, if it is complete and this site has neither taken over
 * nor declined.
 */
export function offer(own: SiteDocument, self: string, answer: SiteAnswer | null): HandOver | null {
  const there = answer?.site ?? null;
  if (own.role !== 'standby' || there?.role !== 'standby' || there.handOver === null) return null;
  const { to, epoch, step } = there.handOver;
  return to === self && step === 'done' && epoch > own.epoch ? there.handOver : null;
}

/** Whether the group has all WAL up to `end`, on the same timeline. */
function has(facts: GroupFacts | undefined, end: WalPosition | undefined): boolean {
  if (facts?.position == null || end === undefined) return false;
  return covers(facts.position, end);
}

/**
 * Carries out a hand-over in all groups at once: run checkpoints, stop the primaries, then store
 * the ends of their WAL together with the new role.
 */
function handOver(
  { own, groups, answer }: SiteInput,
  heldFor: Parameters<Transition>[1],
): ReturnType<Transition> {
  if (own.role !== 'primary' || own.handOver === null || own.handOver.step === 'done') return null;
  const { step, epoch } = own.handOver;
  const entries = Object.entries(groups);
  const failed = entries.find(
    ([name, facts]) =>
      facts.state === 'failed' ||
      heldFor(`unknown:${epoch}:${step}:${name}`, facts.state === 'unknown') > LOST_MS,
  );
  const late = heldFor(`step:${epoch}:${step}`, true) > STEP_MS;
  const reached = step === 'checkpoint' ? 'checkpointed' : 'stopped';
  const loss = own.handOver.acceptLoss
    ? undefined
    : entries.find(([, facts]) => facts.loss)?.[1].loss;
  if (failed !== undefined || late || entries.length === 0 || loss !== undefined) {
    const why =
      loss ??
      (failed !== undefined
        ? `the primary of group ${failed[0]} ${failed[1].state === 'failed' ? 'did not shut down cleanly' : 'does not answer'}`
        : `the primaries did not ${step === 'stop' ? 'stop' : 'complete their checkpoints'} within ${STEP_MS / 1000} s`);
    const note = `the hand-over was canceled: ${why}`;
    return {
      document: { ...own, handOver: null, note },
      events: [event('error', 'site-hand-over-failed', `${note}; this remains the primary site`)],
    };
  }
  if (!entries.every(([, facts]) => facts.state === reached)) return null;
  if (step === 'checkpoint')
    return { document: { ...own, handOver: { ...own.handOver, step: 'stop' } }, events: [] };
  const ends: Record<string, WalPosition> = {};
  for (const [name, { end }] of entries) {
    if (end === null) return null;
    ends[name] = end;
  }
  return {
    document: {
      ...own,
      role: 'standby',
      handOver: { ...own.handOver, step: 'done', ends },
      ends: null,
    },
    events: [
      event(
        'info',
        'site-handed-over',
        `this site no longer accepts writes; ${answer?.cluster ?? own.peer.cluster} takes over once it has all WAL: ${Object.entries(
          ends,
        )
          .map(([name, end]) => `${name} up to ${end.lsn}`)
          .join(', ')}`,
      ),
    ],
  };
}

const event = (level: EventDraft['level'], kind: EventKind, message: string): EventDraft => ({
  level,
  kind,
  message,
});
