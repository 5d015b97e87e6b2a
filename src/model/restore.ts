/** A restore in place: the group's data are replaced by those of an earlier moment. */
import { errorReport } from './error.ts';
import { timelineFork } from './position.ts';
import {
  boolean,
  flag,
  list,
  map,
  nullable,
  number,
  object,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  variants,
  word,
  type TypeOf,
} from './schema.ts';
import { engineSpec } from './spec.ts';
import { databaseSystem, upgradedData, type Purpose } from './upgrade.ts';
import { begun } from './operation.ts';

/** One of a group's repositories, with the key that the manifest names for it. */
const namedRepository = object({ to: text, keyFile: optional(text) });
export type NamedRepository = TypeOf<typeof namedRepository>;

/** Where the data come from. Paths are those of the host that prepares them. */
const restoreSource = variants({
  backup: {
    repository: text,
    /** If present, the first of these that reaches the target is used instead. */
    among: optional(list(namedRepository)),
    /** Those of them that may be used for `latest` although another one may have later commits. */
    sufficient: optional(texts),
    /** A label, or `latest`. */
    backup: text,
    /** As for `restore --at`. A time includes its zone. */
    target: text,
    timeline: optional(number),
    jobs: optional(number),
    /** Present if the member's own data are overwritten, in the step `switch`. */
    delta: flag,
    /** How to open the repository: the fields of `RepositoryOptions`, none of which is secret. */
    options: map(text),
  },
  /**
   * The data that the restore with this number has replaced. `system` is present if they are of
   * another major version. With `unlessWrittenSince`, the restore fails if clients have written
   * after this LSN.
   */
  kept: { number, system: optional(databaseSystem), unlessWrittenSince: optional(text) },
  /** The primary's data, upgraded to `engine`. A rehearsal never leaves the step `prepare`. */
  upgrade: { engine: engineSpec, rehearse: flag, jobs: optional(number) },
});
export type RestoreSource = TypeOf<typeof restoreSource>;
export type BackupSource = Extract<RestoreSource, { kind: 'backup' }>;

export const isDelta = (source: RestoreSource): source is BackupSource & { delta: true } =>
  source.kind === 'backup' && source.delta === true;

/**
 * Data beside a member's folder that were shut down cleanly, on a timeline of their own. For a delta
 * restore it says what has been verified, and `timelines` is empty until the data are overwritten.
 */
const preparedData = object({
  /** What follows the name of the member's folder in that of their folder. */
  suffix: text,
  timeline: number,
  /** The forks of that timeline and its ancestors, oldest first. */
  timelines: list(timelineFork),
  /** The backup that they were made from; null for data that were kept. */
  backup: textOrNull,
  /** Present if it was chosen among several. */
  repository: optional(text),
  /** The subscriptions that were disabled in them. */
  subscriptions: texts,
  /** The databases that could not be opened, and may have enabled subscriptions of pglogical. */
  unopened: optional(texts),
  /** The verified target of a delta restore, in a form that needs no search, and the slots to make. */
  target: optional(object({ text, timeline: optional(number), archiveSlots: texts })),
  upgrade: optional(upgradedData),
});
export type PreparedData = TypeOf<typeof preparedData>;

/** The timeline that a restore leaves behind, and its end if the primary was shut down cleanly. */
export const abandoned = object({ timeline: number, lsn: textOrNull });
export type Abandoned = TypeOf<typeof abandoned>;

export const restore = object({
  id: text,
  begun: optional(begun),
  /** The member that prepares the data and becomes the primary. */
  member: text,
  source: restoreSource,
  /**
   * `prepare`: the group works as usual. `stop`: its writers are stopped; the restore can still
   * fail without a trace. `switch`: the present data are given up, in a new term.
   */
  step: oneOf('prepare', 'stop', 'switch'),
  /** The prepared data must be on this timeline or a later one. */
  timeline: number,
  /**
   * From the user's request for the switch on: the data, and its time in ISO 8601. An upgrade then
   * stays in `prepare` until the primary has run a checkpoint.
   */
  prepared: optional(preparedData),
  at: optional(text),
  /** In `switch`: the members that may have accepted writes. */
  writers: optional(texts),
  abandoned: optional(abandoned),
});
export type Restore = TypeOf<typeof restore>;

/** Data of a member that a restore has replaced. They stay until a person discards them. */
export const replacedData = object({
  /** Counts the group's restores. */
  number,
  /** The member's last incarnation before the restore. */
  incarnation: number,
  /** The time of the restore, in ISO 8601. */
  since: text,
  /** Present if the member was the primary, so that these data have every commit. */
  ofPrimary: flag,
  /** Present once a person has asked for their deletion. */
  discarded: flag,
  /** Present if the restore has changed the major version: what these data are. */
  system: optional(databaseSystem),
});
export type ReplacedData = TypeOf<typeof replacedData>;

/** The folder of replaced data, on the member's host. */
export const keptFolder = object({ number, path: text });
export type KeptFolder = TypeOf<typeof keptFolder>;

/** How far the preparation has got. */
export const restoreReport = object({
  id: text,
  /** In words for people. */
  doing: text,
  detail: text,
  prepared: optional(preparedData),
  /** Present once the data suit the step `stop`. They are never changed afterwards. */
  final: flag,
  error: optional(errorReport),
});
export type RestoreReport = TypeOf<typeof restoreReport>;

export const restoreStatus = object({
  id: text,
  /** The member that prepares the data and becomes the primary. */
  member: text,
  /**
   * `prepare`: the group works as usual. `stop`: its writers are stopped; the restore can still
   * fail without a trace. `switch`: the present data are given up, in a new term.
   */
  step: word<'prepare' | 'stop' | 'switch'>(),
  purpose: word<Purpose>(),
  /** The engine of an upgrade, a rehearsal or a rollback. */
  engine: optional(engineSpec),
  doing: text,
  detail: text,
  /** Null until the data are ready. */
  prepared: nullable(preparedData),
  /** Why a delta restore fails again and again. */
  error: optional(errorReport),
});
export type RestoreStatus = TypeOf<typeof restoreStatus>;

export const keptDataStatus = object({
  number,
  /** Null while the member's agent does not answer, or has not moved the data yet. */
  path: textOrNull,
  since: text,
  /** Whether `restore --undo` can put them back. */
  ofPrimary: boolean,
  discarded: boolean,
  /** Present if they are of another major version than the group. */
  major: optional(number),
});

export type { RestoreAction } from './requests.ts';

/** In a copy with only some databases, all roles have this setting with the name of its source. */
export const PARTIAL_COPY_OF = 'pgorbit.partial_copy_of';

/** Whether `restore --discard` would delete data of this member. */
export const hasReplaced = ({
  replaced = [],
}: {
  replaced?: readonly unknown[] | undefined;
}): boolean => replaced.length > 0;
