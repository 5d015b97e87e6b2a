/** A change of a cluster: what a caller asks for, how it proceeds, and how the agents store it. */
import { agentAddress, departure } from './agents.ts';
import { errorOrNull } from './error.ts';
import {
  boolean,
  described,
  fieldsOf,
  list,
  nullable,
  object,
  objectOf,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  variants,
  word,
  type TypeOf,
} from './schema.ts';
import { clusterSpec } from './spec.ts';
import { begun } from './operation.ts';
import type { Difference } from '../system/event.ts';

/** A difference between the cluster in force and a manifest. */
const change = object({
  op: oneOf('+', '-', '~'),
  kind: word<
    | 'cluster'
    | 'engine'
    | 'host'
    | 'volume'
    | 'group'
    | 'member'
    | 'coordinator'
    | 'role'
    | 'database'
  >(),
  name: text,
  /** The group that a member, coordinator, role or database belongs to; null for other kinds. */
  group: textOrNull,
  /**
   * The changed property, such as `port`, `storage` or the name of a setting. Null if the whole
   * object is added or removed.
   */
  field: textOrNull,
  before: textOrNull,
  after: textOrNull,
  /**
   * Whether this is a PostgreSQL setting of a group. Its name is in `field`, and null in `before`
   * or `after` stands for PostgreSQL's default.
   */
  setting: boolean,
  /**
   * What is needed to apply the change: nothing, a reload, a restart of each member in turn, or a
   * switchover.
   */
  needs: word<'nothing' | 'reload' | 'restart' | 'switchover'>(),
  /** A description of an added or removed object, such as `replica on h2`. */
  detail: textOrNull,
  /**
   * Set if the change can't be made in a running cluster: the reason, and what to do instead. In
   * this case nothing may be applied.
   */
  refused: nullable(object({ reason: text, instead: text })),
});
export type Change = TypeOf<typeof change>;

export const difference = objectOf<Difference>({
  op: oneOf('+', '-', '~'),
  kind: text,
  name: text,
  group: textOrNull,
  field: textOrNull,
  before: textOrNull,
  after: textOrNull,
  detail: textOrNull,
});

/** A change that has come into force. Each agent makes an event of it. */
export const appliedChange = object({
  id: text,
  time: text,
  by: textOrNull,
  command: text,
  changes: list(difference),
});
export type AppliedChange = TypeOf<typeof appliedChange>;

/** The effects of an edit of the manifest. */
export type Edited = Pick<Accepted, 'added' | 'removed' | 'restarts'>;

/** A request that the leading agent has accepted. */
const accepted = object({
  id: text,
  begun: optional(begun),
  /** Who has asked, for messages: a command such as `pgorbit add replica`, or a call. */
  command: text,
  /** A hash of what was asked for, which tells a repetition from another request with this id. */
  digest: optional(text),
  /** The hosts that join only later, and whose builds of PostgreSQL are checked at the end. */
  unchecked: optional(texts),
  /** The roles and databases that the servers have yet to get: all, or those in `changes`. */
  declares: optional(word<'all' | 'changed'>()),
  added: texts,
  removed: texts,
  /** Settings that take effect at the next restart. */
  restarts: texts,
  changes: list(change),
});
export type Accepted = TypeOf<typeof accepted>;

/** The phases of a change, in their order. agent/change/phases.ts has the work of each. */
const PENDING = ['drain', 'apply'] as const;
const RUNNING = ['settle', 'retire', 'operate', 'verify'] as const;
export const changePhase = oneOf(...PENDING, ...RUNNING);
export type ChangePhase = TypeOf<typeof changePhase>;

const changeResult = object({
  error: described(errorOrNull, 'why it has failed, or null'),
  warnings: texts,
  keyHolders: described(texts, 'removed hosts that knew the key of the certificate authority'),
});
export type ChangeResult = TypeOf<typeof changeResult>;

export const changeProgress = object({
  ...fieldsOf(changeResult),
  id: text,
  command: text,
  state: oneOf('running', 'done', 'failed'),
  /** Null when the change has ended. */
  phase: nullable(word<ChangePhase>()),
  step: described(text, 'what is being done, for people'),
  detail: described(text, 'what that waits for, for people'),
  stuck: described(boolean, 'it waits for something that is broken'),
});
export type ChangeProgress = TypeOf<typeof changeProgress>;

/** An operation on a group that a change needs. `id` becomes the id of that operation. */
const changeTask = variants({
  switchover: { id: text, group: text, to: text },
  /** Without `all`, only the members that report a pending restart are restarted. */
  /** `members` are restarted even before they report that they need it. */
  restart: { id: text, group: text, all: boolean, members: optional(texts), primaryFirst: boolean },
});
export type ChangeTask = TypeOf<typeof changeTask>;

/** What is left to do once a manifest is in force. */
const changeWork = object({
  tasks: list(changeTask),
  /** The agents of removed hosts. `control`: the host has been a control host. */
  retiring: list(object({ ...fieldsOf(agentAddress), control: boolean })),
});
export type ChangeWork = TypeOf<typeof changeWork>;

/** A change whose manifest is not in force yet. */
const pendingChange = object({
  ...fieldsOf(changeWork),
  phase: oneOf(...PENDING),
  request: accepted,
  manifest: text,
  spec: clusterSpec,
  /** The SHA-256 of the manifest that it replaces; null for a new cluster. */
  replaces: textOrNull,
  /** The new value of `stopped` in the cluster's document; null keeps it. */
  stopped: nullable(boolean),
  /** The settings that `set` takes over: they are removed from postgresql.auto.conf. */
  reset: optional(object({ group: text, names: texts })),
  /** The machine that `host remove` or `host replace` takes out of the cluster. */
  departure: optional(object({ ...fieldsOf(agentAddress), ...fieldsOf(departure) })),
});
export type PendingChange = TypeOf<typeof pendingChange>;

/** The work for the manifest in force. It completes all `requests`, of which the last is the newest. */
const runningChange = object({
  ...fieldsOf(changeWork),
  warnings: texts,
  /** The hosts that have left and that knew the key of the certificate authority. */
  keyHolders: texts,
  phase: oneOf(...RUNNING),
  requests: list(accepted),
});
export type RunningChange = TypeOf<typeof runningChange>;

/** The document at CHANGE_KEY. */
export const changeDocument = object({
  pending: nullable(pendingChange),
  running: nullable(runningChange),
  /** The last requests that have ended, the newest last. */
  ended: list(object({ ...fieldsOf(changeResult), request: accepted })),
});
export type ChangeDocument = TypeOf<typeof changeDocument>;
