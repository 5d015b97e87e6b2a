/**
 * The agents' API: HTTPS with client certificates that the cluster's own CA issued, JSON in both
 * directions. An error is an `ErrorReport` with a 4xx or 5xx status. A client may call any agent;
 * requests that only the leading agent can answer are forwarded to it. Frequent messages between
 * agents use a stream instead: `agent/rpc/streams.ts`.
 */
import type { AgentAddress, RotationStep, CertificateRequest } from './agents.ts';
import type { ErrorReport } from '../system/errors.ts';
import type { OperateRequest, OperationResult } from './record.ts';
import type {
  ArchiveProgress,
  ArchiveReport,
  MemberProblem,
  Release,
  DrillCheck,
  DrillResult,
  ClusterRef,
  Detachment,
  RecoveryPoint,
} from './report.ts';
import type {
  ClusterSpec,
  GroupSpec,
  DriverName,
  Role,
  RouterEndpoint,
  SecretsDocument,
} from './spec.ts';
import type { OrbitEvent } from '../system/event.ts';
import type { SiteAnswer, PeerSite, SiteDocument, SiteStatus } from './site.ts';

/**
 * The document at SPEC_KEY: the manifest in force and the values that were chosen when it was
 * applied.
 */
export interface ClusterDocument {
  /**
   * A random id, chosen when the cluster was created. Every marker file of the cluster contains it.
   */
  id: string;
  /** The text of the manifest, including its comments. */
  manifest: string;
  /** The normalised manifest, in which every port has a value. */
  spec: ClusterSpec;
  /** Set by `pgorbit down`: every member is stopped, and there is no failover. */
  stopped: boolean;
  /**
   * Datanodes that were removed from the manifest, and whose members may still have to be deleted.
   * Only the leading agent sets this, when it has proved that no table uses them.
   */
  leaving?: Record<string, GroupSpec>;
}

export interface PingAnswer {
  cluster: string;
  clusterId: string;
  host: string;
  pid: number;
  /** Agents of 0.1.0 answer with the version that is installed, which need not be their own. */
  version: string;
  /** The release that the agent runs. Absent if that is 0.1.0. */
  release?: string;
}

/**
 * The output of `pgorbit status --json`. Scripts rely on it: add fields, but do not change existing
 * ones.
 */
export interface StatusDocument {
  cluster: string;
  /** Absent if the cluster has no second site. */
  site?: SiteStatus;
  agents: AgentStatus[];
  groups: GroupStatus[];
  /** The datanodes whose members are being deleted; absent if there are none. */
  leaving?: string[];
  volumes: VolumeStatus[];
  /**
   * The endpoints of the only group or gtm. With several, these are null; each group has its own.
   */
  endpoints: Endpoints;
}
/** Connection URIs with all hosts, without user and password. */
export interface Endpoints {
  rw: string | null;
  ro: string | null;
  split: string | null;
}
export interface AgentStatus {
  host: string;
  address: string;
  port: number;
  pid: number | null;
  state: 'leader' | 'follower' | 'unreachable';
  /**
   * Whether the agent votes in the agents' consensus. False while it joins or leaves the cluster.
   */
  voter: boolean;
  /** The release of pgorbit that the agent runs, or ran when it last reported; null if not known. */
  release: string | null;
}
export interface GroupStatus {
  name: string;
  storage: string;
  commit: string;
  term: number;
  primary: string | null;
  state: 'healthy' | 'degraded' | 'down';
  /** Why the group is not healthy and what is being done about it; "" if it is healthy. */
  reason: string;
  engine: string | null;
  /** A description of the running operation, or null. */
  operation: string | null;
  results: OperationResult[];
  /** Null if the manifest does not configure archiving. */
  archive: ArchiveStatus | null;
  /** Empty if the manifest asks for no router. */
  routers: RouterStatus[];
  /** Present if the group is a gtm. Its routers are then the coordinators. */
  sharding?: { datanodes: string[] };
  endpoints: Endpoints;
  members: MemberStatus[];
}
/** A group's router on one host. */
export interface RouterStatus {
  /** The name of a coordinator. Other routers have none. */
  name?: string;
  host: string;
  address: string;
  ports: Record<RouterEndpoint, number | null>;
  /** Null if the router is not running. */
  pid: number | null;
  /** Why clients can't connect to the router; null if they can. */
  error: ErrorReport | null;
}
/** The state of WAL archiving for a group. */
export interface ArchiveStatus extends ArchiveProgress {
  /** The repository: a folder or `s3://BUCKET/PREFIX`. */
  to: string;
  /** The host that archives; null if none has been assigned yet. */
  host: string | null;
  pid: number | null;
  state: ArchiveReport['state'] | 'unknown';
  /** How much WAL of the primary is not archived yet. */
  lagBytes: number | null;
  /** An upper bound for the age of the oldest WAL that is not archived yet. */
  lagMs: number | null;
  error: ErrorReport | null;
}
export interface MemberStatus {
  name: string;
  role: string;
  host: string;
  address: string;
  port: number;
  pid: number | null;
  state: string;
  step: string | null;
  timeline: number | null;
  lsn: string | null;
  lagBytes: number | null;
  lagMs: number | null;
  /** The member that this one streams from; null for a primary, and while it streams from none. */
  upstream: string | null;
  /** The bytes of WAL that the upstream retains for this member's slot; null without a slot. */
  retainedBytes: number | null;
  /**
   * Whether the member votes in elections and, unless it is the primary, counts for quorum commits.
   */
  voter: boolean;
  synchronous: boolean;
  pendingRestart: string[];
  /** Null if the server does not answer, and for a logger. */
  release: Release | null;
  problems: MemberProblem[];
  error: ErrorReport | null;
}
export interface VolumeStatus {
  name: string;
  driver: DriverName;
  /** Why this driver was chosen. */
  why: string;
  path: string;
  bytes: { total: number; free: number; shared: number; logical: number };
  members: { name: string; exclusive: number; logical: number }[];
  warning: string | null;
}

/** What is needed to create a new cluster from a detached standby. */
export interface DetachedStandby {
  detached: Detachment;
  /** The major version of its PostgreSQL. */
  major: number;
  /** The folder whose subfolder `data` is PGDATA. */
  dir: string;
  /** Whether `dir` is inside the agent's home, and so must be moved to the new cluster's home. */
  inHome: boolean;
  secrets: SecretsDocument;
}

/** What a host or an administrator gets when joining the cluster. Certificates are PEM. */
export interface Admission {
  ca: string;
  cert: string;
  clusterId: string;
  founders: string[];
  agents: AgentAddress[];
}

/** A change of a running cluster that leaves everything else in its manifest as it is. */
export type ClusterEdit =
  | ({ kind: 'add' } & NewMember)
  /** Removes members, named as `n1` or `main/n1`, with their replication slots and files. */
  | { kind: 'remove'; members: string[] }
  /** Adds or removes replicas until the group has this many, not counting the primary. */
  | { kind: 'scale'; replicas: number; group?: string | undefined }
  /** Changes PostgreSQL settings; null resets a setting to its default. */
  | { kind: 'set'; settings: Record<string, string | null>; group?: string | undefined };

export interface NewMember {
  role: Exclude<Role, 'primary'>;
  /** Default: the only group. */
  group?: string | undefined;
  /** Default: the first of n1, n2, … that is free. */
  name?: string | undefined;
  /** Default: the host with the fewest members. */
  host?: string | undefined;
  /** Default: a free one. */
  port?: number | undefined;
  /** The absolute path for the member's data. Default: in its agent's home, or on the volume. */
  path?: string | undefined;
  /** For a standby: the name of its own volume, which the manifest must define. */
  volume?: string | undefined;
  /** For a standby: the member that it copies and follows, or `primary`, `replica`, `logger`. */
  source?: string | undefined;
  /** For a standby: the rate limit of its base backup, in bytes per second. */
  rate?: number | undefined;
}

/** The effects of an edit of the manifest. */
export interface Edited {
  added: string[];
  removed: string[];
  /** Settings that take effect at the next restart. */
  restarts: string[];
}

/** Request and answer of each call. A GET request is passed in the query string. */
export interface Calls {
  'GET /v1/ping': { request: Record<string, never>; answer: PingAnswer };
  'GET /v1/status': { request: Record<string, never>; answer: StatusDocument };
  /**
   * Replaces the cluster document if its revision is still `revision` (0: there must be none yet).
   */
  'POST /v1/apply': {
    request: {
      revision: number;
      document: ClusterDocument;
      secrets?: SecretsDocument;
      authority?: { cert: string; key: string };
      site?: SiteDocument;
    };
    answer: { revision: number };
  };
  /**
   * Edits the manifest in force. The answer comes when the new one is in force; `GET /v1/status`
   * then shows the members' progress.
   * @throws `state-conflict` when somebody else changes the cluster at the same time
   */
  'POST /v1/edit': { request: ClusterEdit; answer: Edited & { revision: number } };
  /**
   * Takes or renews the lock for changes, or releases it if `command` is null. `holder` names the
   * machine and the PGORBIT_HOME of the command.
   * @throws `locked`
   */
  'POST /v1/lock': {
    request: { holder: string; command: string | null };
    answer: Record<string, never>;
  };
  'GET /v1/cluster': {
    request: Record<string, never>;
    answer: { revision: number; document: ClusterDocument | null };
  };
  'GET /v1/secrets': {
    request: Record<string, never>;
    answer: { secrets: SecretsDocument | null };
  };
  /**
   * Stores the new password of the superuser. The caller must first set it on the servers. The
   * agents set it again if a failover has lost the change.
   */
  'POST /v1/password': { request: { password: string }; answer: Record<string, never> };
  'POST /v1/operate': { request: OperateRequest; answer: { id: string } };
  /**
   * This agent's own events after the sequence number `after`. Waits up to `waitMs` for the first.
   */
  'GET /v1/events': {
    request: { after: string; waitMs: string };
    answer: { events: OrbitEvent[]; sequence: number };
  };
  /**
   * The first free TCP port from `from` upwards on the agent's address, except those in `except`.
   * With `exactly`, only `from` itself is tried.
   */
  'POST /v1/port': {
    request: { address: string; from: number; except: readonly number[]; exactly: boolean };
    answer: { port: number | null };
  };
  /**
   * Returns lines of a member's log, newest last. Pass the answer's `offset` to the next call to
   * continue reading; the offset -1 returns the last `lines` lines.
   */
  'GET /v1/logs': {
    request: { group: string; member: string; offset: string; lines: string };
    answer: { text: string; offset: number };
  };
  /** What this agent knows about its cluster. It answers even when the agents have no leader. */
  'GET /v1/here': {
    request: Record<string, never>;
    answer: {
      document: ClusterDocument | null;
      detached: { group: string; member: string; owner: ClusterRef }[];
    };
  };
  /**
   * Detaches a standby on this agent's host, so that another cluster can begin with its data: the
   * standby is promoted, stopped, and marked as the other cluster's.
   */
  'POST /v1/detach': {
    request: { group: string; member: string; owner: ClusterRef };
    answer: DetachedStandby;
  };
  /**
   * Runs a restore drill: copies a standby on this agent's host, promotes the copy, runs the checks
   * on it, and deletes it.
   */
  'POST /v1/drill': {
    request: { group: string; member: string; checks: DrillCheck[]; database: string };
    answer: DrillResult;
  };
  /** Takes a backup on this agent's host. A sharded cluster gets one backup for each group. */
  'POST /v1/backup': {
    request: {
      group?: string;
      repository?: string;
      source?: string;
      incremental?: boolean;
      checkpoint?: 'fast' | 'spread';
      rate?: number;
    };
    answer: { repository: string; backups: { label: string; group: string }[] };
  };
  'GET /v1/backups': {
    request: { group?: string; repository?: string };
    answer: Calls['POST /v1/backup']['answer'] & { damaged: { path: string; message: string }[] };
  };
  'POST /v1/volume/reclaim': {
    request: { volume: string };
    answer: { freed: number; segments: number };
  };
  'POST /v1/volume/usage': { request: { volume: string }; answer: VolumeStatus };
  /**
   * Stops the agent. Its members keep running unless `stopMembers` is set. With `leave`, the agent
   * is also removed from the cluster.
   */
  'POST /v1/shutdown': {
    request: { stopMembers: boolean; leave?: boolean };
    answer: Record<string, never>;
  };

  /** The agents that have joined so far, and the hosts for which a join token exists. */
  'GET /v1/hosts': {
    request: Record<string, never>;
    answer: {
      /** `control`: the host is a control host, and so has the certificate authority's key. */
      agents: (AgentAddress & { control: boolean })[];
      tokens: { host: string; expires: string; used: boolean }[];
    };
  };
  /** Creates a one-time token, for `host` to join or for an administrator's CLI to log in. */
  'POST /v1/token': {
    request: { kind: 'join' | 'login'; host: string | null; ttlMs: number };
    answer: { token: string; expires: string };
  };
  /** The cluster's CA certificates, PEM. Needs no client certificate. */
  'GET /v1/ca': { request: Record<string, never>; answer: { ca: string } };
  /** A host joins with a token; its agent will listen on `port`. Needs no client certificate. */
  'POST /v1/join': {
    request: { name: string; secret: string; port: number; request: CertificateRequest };
    answer: Admission;
  };
  /** An administrator's CLI logs in with a token. Needs no client certificate. */
  'POST /v1/login': {
    request: { name: string; secret: string; request: CertificateRequest };
    answer: Admission;
  };
  /** Issues a new certificate to the holder of a valid one. */
  'POST /v1/certificate': {
    request: { request: CertificateRequest };
    answer: { ca: string; cert: string };
  };
  /**
   * The calling agent announces where it listens. `known` is false while its host is not in the
   * cluster's documents.
   */
  'POST /v1/announce': {
    /**
     * `seal` is the public key with which secrets in the agents' state are encrypted for the host.
     */
    request: { address: string; port: number; seal: string };
    answer: { known: boolean };
  };
  /**
   * The called agent creates a new key and has it certified. `issuer` is the SHA-256 of the CA
   * certificate that signed the new certificate.
   */
  'POST /v1/renew': { request: Record<string, never>; answer: { validTo: string; issuer: string } };
  /** The CA certificates that this agent trusts now, as SHA-256. */
  'GET /v1/trust': { request: Record<string, never>; answer: { trusts: string[] } };
  /** Carries out one step of replacing the CA, unless that step was already done. */
  'POST /v1/rotate': {
    request: { step: RotationStep };
    answer: { next: RotationStep; ca: string };
  };

  /** Returns this site's state to the other site. `from` is the caller's cluster id. */
  'GET /v1/site': { request: { from: string }; answer: SiteAnswer };
  /**
   * Makes another cluster the standby site of this one. `peer` says how to reach it and holds the
   * client certificate that it issued for this cluster.
   */
  'POST /v1/site/admit': {
    request: { request: CertificateRequest; peer: PeerSite };
    answer: Omit<PeerSite, 'key'> & { epoch: number; secrets: SecretsDocument };
  };
  /** Issues a new certificate to the other site, which holds a valid one. */
  'POST /v1/site/certificate': {
    request: { request: CertificateRequest };
    answer: { ca: string; cert: string };
  };
  /**
   * Makes the site `to` the primary site; null means the current standby site. Either site may be
   * asked.
   */
  'POST /v1/site/switchover': { request: { to: string | null }; answer: { to: string } };
  /**
   * Promotes this site without the cooperation of the other site. `points` gives the recovery point
   * of each group, by group name.
   */
  'POST /v1/site/promote': {
    request: { force: boolean };
    answer: { epoch: number; points: Record<string, RecoveryPoint> };
  };
  /**
   * Unlinks the two sites. `told` says whether the other site was informed. With `destroying`, this
   * cluster is about to be destroyed, so only the other site's documents change.
   */
  'POST /v1/site/detach': {
    request: { destroying?: true };
    answer: { told: boolean; peer: string };
  };
}
export type CallName = keyof Calls;
