/** A change of a cluster: what a caller asks for, how it proceeds, and how the agents store it. */
import type { ErrorReport } from '../system/errors.ts';
import type { AgentAddress, Departure } from './agents.ts';
import type { ClusterSpec } from './spec.ts';

/** A difference between the cluster in force and a manifest. */
export interface Change {
  op: '+' | '-' | '~';
  kind: 'cluster' | 'engine' | 'host' | 'volume' | 'group' | 'member' | 'coordinator';
  name: string;
  /** The group that a member or coordinator belongs to; null for other kinds. */
  group: string | null;
  /**
   * The changed property, such as `port`, `storage` or the name of a setting. Null if the whole
   * object is added or removed.
   */
  field: string | null;
  before: string | null;
  after: string | null;
  /**
   * Whether this is a PostgreSQL setting of a group. Its name is in `field`, and null in `before`
   * or `after` stands for PostgreSQL's default.
   */
  setting: boolean;
  /**
   * What is needed to apply the change: nothing, a reload, a restart of each member in turn, or a
   * switchover.
   */
  needs: 'nothing' | 'reload' | 'restart' | 'switchover';
  /** A description of an added or removed object, such as `replica on h2`. */
  detail: string | null;
  /**
   * Set if the change can't be made in a running cluster: the reason, and what to do instead. In
   * this case nothing may be applied.
   */
  refused: { reason: string; instead: string } | null;
}

/** The effects of an edit of the manifest. */
export interface Edited {
  added: string[];
  removed: string[];
  /** Settings that take effect at the next restart. */
  restarts: string[];
}

/** A request that the leading agent has accepted. */
export interface Accepted extends Edited {
  id: string;
  /** Who has asked, for messages: a command such as `pgorbit add replica`, or a call. */
  command: string;
  /** A hash of what was asked for, which tells a repetition from another request with this id. */
  digest?: string;
  /** The hosts that join only later, and whose builds of PostgreSQL are checked at the end. */
  unchecked?: string[];
  changes: Change[];
}

/** The answer to a request for a change. */
export interface ChangePlan extends Edited {
  /** Null for a dry run. */
  id: string | null;
  changes: Change[];
  /** What the hosts have found, such as the PostgreSQL installation. */
  notes: string[];
  warnings: string[];
  /** The revision of the manifest in force. It is still the former one while rows are moved. */
  revision: number;
  manifest: string;
  spec: ClusterSpec;
}

/** The phases of a change, in their order. agent/change/phases.ts has the work of each. */
export type ChangePhase = PendingChange['phase'] | RunningChange['phase'];

export interface ChangeResult {
  /** Null if the change has succeeded. */
  error: ErrorReport | null;
  warnings: string[];
  /** The hosts that have left and that knew the key of the certificate authority. */
  keyHolders: string[];
}

export interface ChangeProgress extends ChangeResult, Pick<Accepted, 'id' | 'command'> {
  state: 'running' | 'done' | 'failed';
  /** Null when the change has ended. */
  phase: ChangePhase | null;
  /** What is being done and what that waits for, as text for people. */
  step: string;
  detail: string;
  /** True while the change waits for something that is broken, and may need a correction. */
  stuck: boolean;
}

/** An operation on a group that a change needs. `id` becomes the id of that operation. */
export type ChangeTask = { id: string; group: string } & (
  | { kind: 'switchover'; to: string }
  /** Without `all`, only the members that report a pending restart are restarted. */
  | { kind: 'restart'; all: boolean; primaryFirst: boolean }
);

/** What is left to do once a manifest is in force. */
export interface ChangeWork {
  tasks: ChangeTask[];
  /** The agents of removed hosts. `control`: the host has been a control host. */
  retiring: (AgentAddress & { control: boolean })[];
}

/** A change whose manifest is not in force yet. */
export interface PendingChange extends ChangeWork {
  phase: 'drain' | 'apply';
  request: Accepted;
  manifest: string;
  spec: ClusterSpec;
  /** The SHA-256 of the manifest that it replaces; null for a new cluster. */
  replaces: string | null;
  /** The new value of `stopped` in the cluster's document; null keeps it. */
  stopped: boolean | null;
  /** The settings that `set` takes over: they are removed from postgresql.auto.conf. */
  reset?: { group: string; names: string[] };
  /** The machine that `host remove` or `host replace` takes out of the cluster. */
  departure?: AgentAddress & Departure;
}

/** The work for the manifest in force. It completes all `requests`, of which the last is the newest. */
export interface RunningChange extends ChangeWork, Omit<ChangeResult, 'error'> {
  phase: 'settle' | 'retire' | 'operate' | 'verify';
  requests: Accepted[];
}

/** The document at CHANGE_KEY. */
export interface ChangeDocument {
  pending: PendingChange | null;
  running: RunningChange | null;
  /** The last requests that have ended, the newest last. */
  ended: (ChangeResult & { request: Accepted })[];
}
