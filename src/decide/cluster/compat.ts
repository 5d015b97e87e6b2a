/** The keys of the manifest that agents of earlier releases can't read. Pure. */
import { requireRelease, type Feature, type HostRelease } from '../../contract/release.ts';
import { repositoriesOf } from '../../contract/repositories.ts';
import type { BackupSettings, ClusterSpec, GroupSpec } from '../../model/spec.ts';
import { newNotifyFiles } from '../notify/targets.ts';

/** Whether a change from `before` to `after` begins to use a key. */
type IsNew = (before: ClusterSpec, after: ClusterSpec) => boolean;

/** For a key that counts only if the cluster has not used it anywhere. */
const inCluster =
  (isUsed: (spec: ClusterSpec) => unknown): IsNew =>
  (before, after) =>
    Boolean(isUsed(after)) && !isUsed(before);

const inAnyGroup = (isUsed: (group: GroupSpec) => unknown): IsNew =>
  inCluster(({ groups }) => Object.values(groups).some(isUsed));

const inAnyBackup = (isUsed: (backup: BackupSettings) => unknown): IsNew =>
  inAnyGroup((group) => repositoriesOf(group).some(({ backup }) => backup && isUsed(backup)));

/** For a key that counts again in each group that gets it. */
const inEachGroup =
  (key: keyof GroupSpec): IsNew =>
  (before, { groups }) =>
    Object.values(groups).some(
      (group) => group[key] !== undefined && before.groups[group.name]?.[key] === undefined,
    );

const hasWalDisk = ({ wal, members }: GroupSpec): unknown =>
  wal ?? Object.values(members).some((member) => member.wal);

const KEYS: readonly [key: string, Feature, IsNew][] = [
  // Turning it on also makes the servers refuse the routers of those releases.
  ['enforce_pg_hba', 'enforce-hba', ({ enforceHba: was }, now) => (now.enforceHba ?? was) !== was],
  ['reinit', 'manual-reinit', inEachGroup('reinit')],
  ['switchover_may_lose', 'consent-to-losses', inEachGroup('switchoverMayLose')],
  ['verify_tls', 'strict-access', inEachGroup('skipsVerification')],
  ['pgbouncer', 'pgbouncer', inEachGroup('pgbouncer')],
  ['cves', 'pgbouncer', inAnyGroup((group) => group.pgbouncer?.cves)],
  [
    'roles`, `databases` or `idle_timeout` of `router',
    'router-limits',
    inAnyGroup(({ router }) => router?.limits ?? router?.idleMs),
  ],
  ['ssl_cert_file` of `router', 'router-certificate', inAnyGroup((one) => one.router?.certificate)],
  ['workers', 'held-workers', inAnyGroup((group) => group.heldWorkers)],
  ['backup: [...]', 'several-repositories', inAnyGroup((group) => group.repositories)],
  [
    'compact',
    'compaction',
    inCluster((spec) => Object.values(spec.volumes).some((v) => v.compact)),
  ],
  ['ceph', 'ceph', inCluster((spec) => Object.values(spec.volumes).some((v) => v.ceph))],
  ['zone', 'zones', inCluster(({ hosts }) => Object.values(hosts).some((host) => host.zone))],
  ['wal', 'wal-disk', inAnyGroup(hasWalDisk)],
  ['memory', 'memory-and-logs', inEachGroup('memory')],
  ['logs', 'memory-and-logs', inEachGroup('logs')],
  ['read_except', 'read-except', inAnyGroup((one) => one.databases?.some((db) => db.readExcept))],
  ['notify', 'notify', inCluster((spec) => spec.notify)],
  ['full: never', 'default-schedule', inAnyBackup((one) => one.byHand)],
  [
    'incremental` without `full',
    'default-schedule',
    inAnyBackup((one) => one.full === null && one.incremental),
  ],
  ['ca_file', 'notify-ca', (was, now) => newNotifyFiles(was, now).some((file) => file.caFile)],
];

/**
 * Needed for agents up to 0.6.0: refuses a change that begins to use a key which one of them lacks.
 * @throws `older-release`
 */
export function requireKnownKeys(
  before: ClusterSpec,
  after: ClusterSpec,
  agents: readonly HostRelease[],
): void {
  for (const [key, feature, isNew] of KEYS)
    if (isNew(before, after)) requireRelease(agents, feature, `\`${key}\``);
}
