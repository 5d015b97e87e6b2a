/** Types for a cluster that follows a foreign server (the source), and then takes its place. */
import { accounts } from './accounts.ts';
import { walPosition, type TimelineFork, type WalPosition } from './position.ts';
import {
  map,
  nullable,
  number,
  numberOrNull,
  object,
  oneOf,
  optional,
  text,
  textOrNull,
  texts,
  word,
  type TypeOf,
} from './schema.ts';
import type { SecretsDocument } from './spec.ts';
import { begun } from './operation.ts';

const sourceTls = object({
  /** libpq's `sslmode`. */
  mode: oneOf('require', 'verify-ca', 'verify-full'),
  /** The authorities as PEM. Without them, a mode that verifies uses those of the system. */
  ca: optional(text),
  /** A client certificate and its key, as PEM. */
  cert: optional(text),
  key: optional(text),
});
export type SourceTls = TypeOf<typeof sourceTls>;

/** How to connect to the source. It contains secrets. */
export const sourceServer = object({
  /** An address, or the folder of a Unix socket. */
  host: text,
  port: number,
  user: text,
  /** Empty if none was given. */
  password: text,
  /** A database that the account can connect to. */
  database: text,
  /** Null: connections are not encrypted. */
  tls: nullable(sourceTls),
});
export type SourceServer = TypeOf<typeof sourceServer>;

/** What is known about the source without asking it. None of it is secret. */
export const origin = object({
  /** Its address and port, for messages. */
  where: text,
  systemIdentifier: text,
  /** The cluster's slot on the source, and the application_name with which it follows. */
  slot: text,
  dataDirectory: text,
  /** The scope of the Patroni that manages it. */
  patroni: textOrNull,
  /** The path of Debian's start.conf, which says whether it starts with its machine. */
  startFile: textOrNull,
});
export type Origin = TypeOf<typeof origin>;

/** The settings and rules of the source that a manifest can take over. */
const sourceConfiguration = object({
  major: number,
  settings: map(text),
  hba: texts,
  ident: texts,
});
export type SourceConfiguration = TypeOf<typeof sourceConfiguration>;

/**
 * `finishing`: the source is about to be stopped, and routers start. `promoting`: its last WAL has
 * been verified. `abandoned`: the members stop, so that the slot can be dropped.
 */
const adoptionPhase = oneOf('following', 'finishing', 'promoting', 'abandoned');
export type AdoptionPhase = TypeOf<typeof adoptionPhase>;

/**
 * A part of the secrets document, whose `superuser`, `agent` and `replication` are the source's
 * account meanwhile. One write therefore ends the adoption and forgets that account.
 */
export const adoption = object({
  phase: adoptionPhase,
  begun: optional(begun),
  origin,
  server: sourceServer,
  /** The accounts that the first primary creates. */
  own: accounts,
  /** Where the source's WAL ends; null before `promoting`. */
  end: nullable(walPosition),
  /** As it was when the adoption began. The finish compares it with the present one. */
  configuration: optional(sourceConfiguration),
});
export type Adoption = TypeOf<typeof adoption>;

/** The accounts that pgorbit maintains. A source's account is never changed. */
export const ownAccounts = (secrets: SecretsDocument): SecretsDocument =>
  secrets.adoption?.own ?? secrets;

/** Another standby of the source. `address` is null if it uses a Unix socket. */
export interface OtherStandby {
  name: string;
  address: string | null;
}

/** What a running source says about itself. */
export interface SourceAnswer {
  isStandby: boolean;
  /** The end of its flushed WAL. */
  position: WalPosition;
  timelines: TimelineFork[];
  /** The address and port of its own upstream, if it streams from one. */
  upstream: string | null;
  standbys: OtherStandby[];
  /** Whether commits on the source wait for this cluster. */
  waitsForUs: boolean;
  /** Without the temporary ones. */
  logicalSlots: string[];
  patroni: 'none' | 'paused' | 'active';
}

/**
 * - `busy`: it refuses connections because it is starting or stopping.
 * - `stopped`: its machine says that nothing listens on the port.
 * - `unusable`: it refuses the account, lacks the slot, or is another database system.
 * - `silent`: there is no answer, which says nothing about the server.
 */
export type SourceState = 'primary' | 'standby' | 'busy' | 'stopped' | 'unusable' | 'silent';

export const adoptionStatus = object({
  phase: word<AdoptionPhase>(),
  /** The source's address and port. */
  source: text,
  slot: text,
  state: word<SourceState>(),
  /** How many bytes of the source's WAL have not been received. */
  lagBytes: numberOrNull,
  /** What is wrong with the source, or null. */
  problem: textOrNull,
  /** What a person should do next. */
  next: text,
});
export type AdoptionStatus = TypeOf<typeof adoptionStatus>;

export type { FinishClaims } from './requests.ts';
