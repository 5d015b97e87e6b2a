/** The files of routers, coordinators and PgBouncers. */
import { account } from '../model/accounts.ts';
import {
  boolean,
  fieldsOf,
  flag,
  list,
  map,
  nullable,
  number,
  object,
  oneOf,
  optional,
  text,
  texts,
  type TypeOf,
} from '../model/schema.ts';
import { errorOrNull } from '../model/error.ts';
import { pgBouncerFindings } from '../model/report.ts';
import { certificateFiles, routerLimit } from '../model/spec.ts';
import { format, type Decoded } from './format.ts';
import { remoteTls } from './parts.ts';
import { VERSIONS } from './versions.ts';

/** In PEM format. */
const keyPair = object({ key: text, cert: text });

const ways = object({
  /** The key of routerAuthority(), if the servers accept its certificates. */
  certificateKey: optional(text),
  relay: optional(
    object({
      key: text,
      /** The authorities of the routers' own certificates; null if they have no TLS. */
      ca: nullable(text),
      /** For each member, the router on its host. */
      routers: map(object({ host: text, port: number })),
    }),
  ),
});
export type WaysConfig = TypeOf<typeof ways>;

const config = object({
  group: text,
  /** The account that may read the verifiers of passwords. */
  account,
  /** The groups that store the rows. Only a coordinator has this field and the next three. */
  datanodes: optional(texts),
  /** Whether the cluster has other coordinators, too. */
  isShared: optional(boolean),
  usesCitus: flag,
  /** Whether the cluster can be restored to marks. */
  hasMarks: flag,
  endpoints: list(object({ endpoint: oneOf('write', 'read', 'split'), host: text, port: number })),
  /** RouterSettings explains the fields from here to `consistency`, and `limits` and `idleMs`. */
  workers: number,
  connections: number,
  clients: number,
  waitMs: number,
  maxLagMs: number,
  consistency: oneOf('session', 'global', 'eventual'),
  /** Set if the manifest names no consistency: `split` then has `global`, except on a standby site. */
  isSplitGlobal: flag,
  /** Null if clients can't use TLS. */
  tls: nullable(keyPair),
  /** The files of the user's own certificate, and the contents that the agent has last accepted. */
  certificate: optional(certificateFiles),
  ownTls: optional(keyPair),
  limits: optional(list(routerLimit)),
  idleMs: optional(number),
  /** Only a PgBouncer has this field. */
  pgbouncer: optional(
    object({
      mode: oneOf('transaction', 'session'),
      settings: map(text),
      /** Whether a rule may keep PgBouncer from the Unix socket of a primary on its host. */
      avoidsSocket: boolean,
      /** Whether the servers have rules that ask for TLS, or for PgBouncer's certificate. */
      prefersTls: boolean,
      /** Set if a rule may admit PgBouncer by TCP without a password. */
      mayBeTrusted: optional(boolean),
      clientCertificate: optional(keyPair),
      /** The role that must not log in. */
      replicationUser: text,
    }),
  ),
  /** Refuses clients without TLS. */
  requireTls: boolean,
  /** The manifest's rules for pg_hba.conf. A PgBouncer gets them in its own syntax. */
  hba: texts,
  remoteTls: nullable(remoteTls),
  /** The key for logins of sessions whose password has changed (router/login/tunnel.ts). */
  loginKey: optional(text),
  /** How a router gets past the servers' own check of `hba`. Absent if the manifest has no rules. */
  ways: optional(ways),
  /** Set if the ports also answer health checks. */
  monitoring: flag,
  /** The version of pgorbit: a proxy of another version is replaced. */
  version: text,
});

/**
 * A configuration as it is stored, and as a supervisor sends it to its workers, which may be of
 * another release. Workers need no tag, because each kind has a program of its own.
 */
export type StoredConfig = TypeOf<typeof config>;

type CoordinatorFields = 'datanodes' | 'isShared' | 'usesCitus' | 'hasMarks';
type Shared = Omit<StoredConfig, CoordinatorFields | 'pgbouncer'>;
export type RouterConfig = Shared & { kind: 'router' };
export type CoordinatorConfig = Shared &
  Pick<StoredConfig, CoordinatorFields> & { kind: 'coordinator'; datanodes: string[] };
export type PgBouncerConfig = Shared &
  Required<Pick<StoredConfig, 'pgbouncer'>> & { kind: 'pgbouncer' };
export type ProxyConfig = RouterConfig | CoordinatorConfig | PgBouncerConfig;

/** Keeps all other fields in their order, as encodeConfig() does. */
export function decodeConfig<Stored extends StoredConfig>(stored: Stored): Stored & ProxyConfig {
  const { datanodes, pgbouncer } = stored;
  if (pgbouncer !== undefined) return { ...stored, kind: 'pgbouncer', pgbouncer };
  if (datanodes !== undefined) return { ...stored, kind: 'coordinator', datanodes };
  return { ...stored, kind: 'router' };
}

export function encodeConfig(proxy: ProxyConfig): StoredConfig {
  const { kind: _, ...stored } = proxy;
  return stored;
}

/** supervisor.json. Its version is that of the calls between the supervisor and its workers. */
export const SUPERVISOR_FILE = format({
  version: VERSIONS.supervisor,
  versionField: 'supervisor',
  schema: object({
    ...fieldsOf(config),
    /** The agent's topology feed, as the workers reach it. */
    feed: text,
    /** The command that starts a worker. */
    worker: texts,
    supervisor: number,
  }),
});
export type SupervisorFile = Decoded<typeof SUPERVISOR_FILE>;

/** state.json of a PgBouncer. `error` says why it serves no clients. */
export const PGBOUNCER_STATE = format({
  version: 1,
  schema: object({
    process: nullable(object({ pid: number, startTime: text, bootId: text })),
    error: errorOrNull,
    ...pgBouncerFindings,
  }),
});
export type PgBouncerState = Decoded<typeof PGBOUNCER_STATE>;
