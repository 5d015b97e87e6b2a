/** What a survey finds out about the server that is to be adopted. None of it is secret. */
import type { ErrorReport } from '../../../system/errors.ts';

export interface SourceFacts {
  /** The address and port, for messages. */
  where: string;
  /** The account of the URI. */
  user: string;
  /** The database in which the agents keep their sessions until the finish. */
  database: string;
  major: number;
  /** Such as `15.8`. */
  version: string;
  /** What PostgreSQL was built for, such as `linux x64`; null if it is unknown. */
  platform: string | null;
  systemIdentifier: string;
  timeline: number;
  isStandby: boolean;
  dataDirectory: string;
  configFile: string;
  /** The size of all databases. */
  bytes: number;
  walSegmentBytes: number;
  blockBytes: number;
  walBlockBytes: number;
  checksums: boolean;
  /** The role that initdb has created. */
  bootstrapSuperuser: string;
  databases: string[];
  /** The roles that can log in, and how their passwords are stored. */
  logins: { name: string; password: 'scram' | 'md5' | 'none' }[];
  /** The roles whose names begin with `pgorbit_`. */
  ownRoles: string[];
  tablespaces: { name: string; location: string }[];
  slots: { name: string; kind: 'physical' | 'logical'; active: boolean }[];
  /** The replication connections, by their application names. */
  senders: string[];
  /** The identifiers of the prepared transactions. */
  prepared: string[];
  /** As `DATABASE.NAME`; only those that are enabled. */
  subscriptions: string[];
  /** Whether ALTER ROLE or ALTER DATABASE makes the account's sessions in `database` serializable. */
  isSerializable: boolean;
  /** The settings whose new values in the files wait for a restart. */
  pendingRestart: string[];
  /** As `DATABASE.SCHEMA.TABLE`. */
  unlogged: string[];
  /** The scope of the Patroni that manages the server, or null. */
  patroni: string | null;
  /** The setting `ignore_slots` of that Patroni. */
  ignoredSlots: { name?: string }[];
  /** The name of the cluster for Debian's pg_ctlcluster, such as `15/main`, or null. */
  debian: string | null;
}

/** An obstacle or a warning. `kind` names its subject for scripts. */
export interface Remark extends Omit<ErrorReport, 'code'> {
  kind: string;
}

export type Obstacle = Remark & ErrorReport;

/** A setting whose value in the new cluster will not be the source's. */
export interface Difference {
  name: string;
  source: string;
  value: string;
  why: string;
}
