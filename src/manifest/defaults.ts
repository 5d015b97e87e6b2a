/**
 * The default values of a manifest. The loader, the schema and the documentation all use this file.
 */
import type {
  EngineSpec,
  GroupSpec,
  LogSettings,
  MemberSpec,
  RouterSettings,
  VolumeSpec,
} from '../model/spec.ts';

export const ENGINE: EngineSpec = { kind: 'postgres', version: null, bin: null };

export const CEPH = { conf: '/etc/ceph/ceph.conf', user: 'pgorbit' } as const;

export const VOLUME: Pick<VolumeSpec, 'driver' | 'size'> = { driver: 'auto', size: null };

export const LOGS: LogSettings = { format: 'stderr', fileBytes: 64 * 1024 ** 2, keepFiles: 1 };

export const GROUP: Omit<GroupSpec, 'name' | 'volume' | 'settings' | 'members'> = {
  storage: 'shared',
  commit: 'async',
  failover: 'automatic',
  recloneAbove: 0.25,
  checkpoint: 'fast',
  electionTimeoutMs: 5_000,
  electionDelayMs: 0,
  preferredPrimary: null,
  membershipTimeoutMs: 60_000,
  joinLagBytes: 16 * 1024 ** 2,
  electableLagBytes: 16 * 1024 ** 2,
  withoutMajority: 'stop',
  requireTls: true,
  logger: {
    purge: true,
    purgeEveryMs: 10_000,
    keepBytes: 1024 ** 3,
    keepMs: 15 * 60_000,
    maxBytes: 8 * 1024 ** 3,
    sendTimeoutMs: 60_000,
    packetBytes: 128 * 1024,
  },
  archive: null,
  router: null,
};

export const ROUTER: Required<
  Omit<RouterSettings, 'isFitted' | 'idleMs' | 'limits' | 'certificate'>
> = {
  hosts: null,
  ports: { rw: null, ro: null, split: null },
  // That of `ro` and of coordinators. For `split`, see decide/cluster/consistency.ts.
  consistency: 'session',
  workers: 1,
  connections: 50,
  clients: 10_000,
  waitMs: 120_000,
  maxLagMs: 10_000,
  drainMs: 10_000,
};

/**
 * How often an unfinished segment is flushed to the archive. The interval is longer for object
 * stores, because there the whole segment is written each time.
 */
export const ARCHIVE = { flushMs: 1_000, objectStoreFlushMs: 10_000 };

export const BACKUP = {
  full: 'daily 02:30',
  timezone: 'UTC',
  source: 'replica',
  zstdLevel: 3,
} as const;

export const MEMBER: Pick<MemberSpec, 'role' | 'volume' | 'path' | 'source' | 'rate'> = {
  role: 'replica',
  volume: null,
  path: null,
  source: null,
  rate: null,
};
