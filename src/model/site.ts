/**
 * Types for two linked clusters (sites): each site's document, and the state that they exchange.
 */
import { agentAddress, type AgentAddress } from './agents.ts';
import { timelineFork, walPosition, type WalPosition } from './position.ts';
import type { Endpoint, GroupRecord } from './record.ts';
import {
  optional,
  boolean,
  flag,
  list,
  map,
  nullable,
  number,
  numberOrNull,
  object,
  oneOf,
  text,
  textOrNull,
  texts,
  word,
  type TypeOf,
} from './schema.ts';
import { begun } from './operation.ts';

/** The other site and how to reach it. Certificates and keys are PEM. */
export const peerSite = object({
  cluster: text,
  clusterId: text,
  agents: list(agentAddress),
  /** Addresses of its hosts, whose members may replicate from this site. */
  addresses: texts,
  /** The other site's CA certificates, and the client certificate and key for connecting to it. */
  ca: text,
  cert: text,
  key: text,
  /** For each group whose servers that site verifies: the roots of the user's certificate, or ''. */
  roots: optional(map(text)),
});
export type PeerSite = TypeOf<typeof peerSite>;

/** This site is handing the primary role over to the other one. */
const handOver = object({
  /** The epoch that the other site will begin. */
  epoch: number,
  /** The id of the cluster that becomes the primary site. */
  to: text,
  /** After `done` this site is a standby, and `ends` has an entry for every group. */
  step: oneOf('checkpoint', 'stop', 'done'),
  /** Where the WAL of each group ends, by group name. */
  ends: map(walPosition),
  begun: optional(begun),
  /** Present if a person has accepted the loss of unlogged tables and logical slots. */
  acceptLoss: flag,
});
export type HandOver = TypeOf<typeof handOver>;

export const siteDocument = object({
  format: oneOf(1),
  /** The primary site accepts writes. The standby site is a copy of it. */
  role: oneOf('primary', 'standby'),
  /**
   * Counts the changes of the primary site; the higher epoch wins. Epochs that this site begins are
   * congruent to `side` modulo 2.
   */
  epoch: number,
  /**
   * 1 for the original site, 0 for the one that was added. Two sites that can't reach each other
   * thus never choose the same epoch or timeline.
   */
  side: oneOf(0, 1),
  peer: peerSite,
  handOver: nullable(handOver),
  /** The epoch of a hand-over that this site has permanently declined; 0 if there is none. */
  declined: number,
  /**
   * The WAL position that each group must have before it gets a primary in this epoch; null: any
   * position will do.
   */
  ends: nullable(map(walPosition)),
  /** Why the last change of the primary site was abandoned, as a message for the administrator. */
  note: textOrNull,
  /** This standby site is on its own, and has yet to be cut off from other systems. */
  isDetached: flag,
  /** The groups of a detached site that are cut off already. The others admit no clients. */
  cutOffGroups: optional(texts),
});
export type SiteDocument = TypeOf<typeof siteDocument>;

export interface SiteAnswer {
  cluster: string;
  clusterId: string;
  /** Null if the caller is not this cluster's other site. */
  site: {
    role: SiteDocument['role'];
    epoch: number;
    handOver: HandOver | null;
    declined: number;
  } | null;
  agents: AgentAddress[];
  addresses: string[];
  /** The answering site's CA certificates, in PEM format. */
  ca: string;
  roots?: NonNullable<PeerSite['roots']>;
  groups: Record<string, SiteGroup>;
}

export interface SiteGroup {
  systemIdentifier: string | null;
  /** The primary, or on a standby site the member that follows the other site. */
  leader: Endpoint | null;
  /** Whether the leader accepts writes. */
  writable: boolean;
  /** Whether the leader receives WAL from the other site. */
  streaming: boolean;
  /** The leader's WAL position. */
  position: WalPosition | null;
  timelines: GroupRecord['timelines'];
  /** The highest timeline that was assigned on that site, whether or not it was begun. */
  newest: number;
  /** The last timeline of which a promotion on that site may have left acknowledged commits behind. */
  lossyTimeline?: number;
  /** The logical slots of the leader that would outlast its promotion. Absent if there are none. */
  slots?: string[];
}

export const siteStatus = object({
  role: oneOf('primary', 'standby'),
  epoch: number,
  peer: object({
    cluster: text,
    /** The role that the other site last reported; null if it has not answered yet. */
    role: nullable(oneOf('primary', 'standby')),
    epoch: numberOrNull,
    /** Time since its last answer in ms; null if there was none. */
    contactMs: numberOrNull,
    answers: boolean,
    /** Whether all its groups accept writes. */
    writable: boolean,
  }),
  /** The step of a hand-over that this site has begun; null if there is none. */
  handOver: nullable(word<'checkpoint' | 'stop' | 'done'>()),
  note: textOrNull,
  groups: list(
    object({
      name: text,
      /** How many bytes of WAL the standby site lacks. */
      lagBytes: numberOrNull,
      position: nullable(walPosition),
      /** The newest timeline and where it forks from its parent. */
      timeline: nullable(timelineFork),
    }),
  ),
});
export type SiteStatus = TypeOf<typeof siteStatus>;
