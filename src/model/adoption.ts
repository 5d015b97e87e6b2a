/** Types for a cluster that follows a foreign server (the source), and then takes its place. */
import type { TimelineFork, WalPosition } from './record.ts';
import type { Accounts, SecretsDocument } from './spec.ts';

/** How to connect to the source. It contains secrets. */
export interface SourceServer {
  /** An address, or the folder of a Unix socket. */
  host: string;
  port: number;
  user: string;
  /** Empty if none was given. */
  password: string;
  /** A database that the account can connect to. */
  database: string;
  /** Null: connections are not encrypted. */
  tls: SourceTls | null;
}

export interface SourceTls {
  /** libpq's `sslmode`. */
  mode: 'require' | 'verify-ca' | 'verify-full';
  /** The authorities as PEM. Without them, a mode that verifies uses those of the system. */
  ca?: string;
  /** A client certificate and its key, as PEM. */
  cert?: string;
  key?: string;
}

/** What is known about the source without asking it. None of it is secret. */
export interface Origin {
  /** Its address and port, for messages. */
  where: string;
  systemIdentifier: string;
  /** The cluster's slot on the source, and the application_name with which it follows. */
  slot: string;
  dataDirectory: string;
  /** The scope of the Patroni that manages it. */
  patroni: string | null;
  /** The path of Debian's start.conf, which says whether it starts with its machine. */
  startFile: string | null;
}

/** The settings and rules of the source that a manifest can take over. */
export interface SourceConfiguration {
  major: number;
  settings: Record<string, string>;
  hba: string[];
  ident: string[];
}

/**
 * `finishing`: the source is about to be stopped, and routers start. `promoting`: its last WAL has
 * been verified. `abandoned`: the members stop, so that the slot can be dropped.
 */
export type AdoptionPhase = 'following' | 'finishing' | 'promoting' | 'abandoned';

/**
 * A part of the secrets document, whose `superuser`, `agent` and `replication` are the source's
 * account meanwhile. One write therefore ends the adoption and forgets that account.
 */
export interface Adoption {
  phase: AdoptionPhase;
  origin: Origin;
  server: SourceServer;
  /** The accounts that the first primary creates. */
  own: Accounts;
  /** Where the source's WAL ends; null before `promoting`. */
  end: WalPosition | null;
  /** As it was when the adoption began. The finish compares it with the present one. */
  configuration?: SourceConfiguration;
}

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
  patroni: 'none' | 'paused' | 'active';
}

/**
 * - `busy`: it refuses connections because it is starting or stopping.
 * - `stopped`: its machine says that nothing listens on the port.
 * - `unusable`: it refuses the account, lacks the slot, or is another database system.
 * - `silent`: there is no answer, which says nothing about the server.
 */
export type SourceState = 'primary' | 'standby' | 'busy' | 'stopped' | 'unusable' | 'silent';

export interface AdoptionStatus {
  phase: AdoptionPhase;
  /** The source's address and port. */
  source: string;
  slot: string;
  state: SourceState;
  /** How many bytes of the source's WAL have not been received. */
  lagBytes: number | null;
  /** What is wrong with the source, or null. */
  problem: string | null;
  /** What a person should do next. */
  next: string;
}

/** What the caller of a finish knows beyond the agents. */
export interface FinishClaims {
  /** The latest checkpoint in the stopped source's pg_control. */
  stoppedAt?: string;
  /** No other standby of the source will be promoted. */
  acceptStandbys?: boolean;
  /** Further standbys of the source that are to be checked. */
  standbys?: { host: string; port: number }[];
}
