/** The lines of an agent's topology feed. */
import { agentAddress } from '../model/agents.ts';
import { errorOrNull } from '../model/error.ts';
import {
  boolean,
  fieldsOf,
  flag,
  list,
  number,
  numberOrNull,
  object,
  oneOf,
  open,
  optional,
  text,
  textOrNull,
  variants,
  type TypeOf,
} from '../model/schema.ts';
import { role } from '../model/spec.ts';
import { format } from './format.ts';

const member = object({
  name: text,
  /** The current role. After a failover it differs from the role in the manifest. */
  role,
  ...fieldsOf(agentAddress),
  /** The folder of the server's Unix socket, if the member runs on this host. */
  socketDir: textOrNull,
  /** The member from which this one has to stream WAL; null if there is none at present. */
  follows: textOrNull,
  /**
   * False if the manifest keeps reads away from this replica, or if its data are being replaced
   * or are about to be. Absent otherwise.
   */
  reads: optional(boolean),
  /** Present while this agent reaches the member's host only through another one. */
  isLinkCut: flag,
  /** Present if the member's host and this one name the same zone. */
  isInZone: flag,
  /**
   * What the leading agent last said about the member, up to two seconds late: its state, the WAL
   * position that it has replayed (`X/Y`), and how far it is behind the primary. A client that
   * needs the exact position asks the server itself.
   */
  state: text,
  lsn: textOrNull,
  lagBytes: numberOrNull,
  lagMs: numberOrNull,
});
export type MemberTopology = TypeOf<typeof member>;

const group = object({
  name: text,
  /** Increases with each change of the primary. */
  term: number,
  /**
   * - `open`: the primary accepts writes.
   * - `paused`: the primary is being changed or restarted, or is suspended. Clients that wait can soon continue.
   * - `closed`: no primary is expected: the cluster is stopped or being created, or this is the
   *   standby site.
   */
  writes: oneOf('open', 'paused', 'closed'),
  /** Present on the standby site. */
  isStandbySite: flag,
  /** The member that accepts writes, or did until they were paused; null if there is none. */
  primary: textOrNull,
  /** The member that is about to become the primary, as soon as it is known; otherwise null. */
  next: textOrNull,
  /** How often the data were replaced. WAL positions from before and after can't be compared. */
  restores: optional(number),
  /** Present while writes are paused for a major upgrade or its rollback. */
  isUpgrading: flag,
  /** The code of the problem because of which no client can write, although writes are open. */
  obstacle: optional(text),
  /** The primary's postmaster, if it runs on this host and a watchdog may suspend it. */
  guardedPid: optional(number),
  members: list(member),
});
export type GroupTopology = TypeOf<typeof group>;

const topology = object({
  cluster: text,
  /**
   * Whether the agent is in touch with the leading agent. If not, the rest may be out of date: the
   * other agents may have promoted another member.
   */
  informed: boolean,
  groups: list(group),
});
export type Topology = TypeOf<typeof topology>;

const content = variants({
  topology: { topology },
  group: { group },
  /** The answer to this client's request. `error` is null if the request succeeded. */
  answer: { error: errorOrNull },
});
export type Content = TypeOf<typeof content>;

/** Each line also has `at`: when the agent sent it, in milliseconds since 1970. */
export const TOPOLOGY_LINE = format({
  version: 1,
  versionField: 'version',
  schema: open(content),
});
