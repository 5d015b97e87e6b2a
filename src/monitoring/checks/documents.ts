/** The JSON documents of a member's port, with Patroni's names and types. Pure. */
import { leaseMs, lsnNumber } from '../../decide/group/context.ts';
import type { MemberRecord } from '../../model/record.ts';
import type { MemberState } from '../../model/report.ts';
import { httpUrl } from '../../system/addresses.ts';
import {
  headOf,
  isAlive,
  isInQuorum,
  isLogger,
  isPrimary,
  isStandbyLeader,
  serverOf,
  statusOf,
  tagsOf,
  type View,
} from './view.ts';

/** The release of Patroni whose names these are. Its clients look at the version to choose them. */
const PATRONI = '4.1.0';

const STATES: Readonly<Record<MemberState, string>> = {
  creating: 'initializing new cluster',
  attaching: 'creating replica',
  starting: 'starting',
  'catching-up': 'running',
  streaming: 'running',
  running: 'running',
  promoting: 'running',
  suspended: 'stopping',
  stopping: 'stopping',
  stopped: 'stopped',
  fenced: 'stopped',
  removing: 'stopping',
  removed: 'stopped',
  failed: 'start failed',
};

const stateOf = (state: string | undefined): string => STATES[state as MemberState] ?? 'unknown';

/** `18.4` is 180004, and `19beta1` is 190000. */
export function versionNumber(release: string): number {
  const [, major, minor = '0'] = /^(\d+)(?:\.(\d+))?/.exec(release) ?? [];
  return Number(major) * 10_000 + Number(minor);
}

/** `2026-12-26T15:04:05+00:00` is written with a space in place of the `T`. */
const timeOf = (iso: string | null | undefined): string | null => iso?.replace('T', ' ') ?? null;

const withTags = (view: View, name: string): object => {
  const tags = tagsOf(view, name);
  return Object.keys(tags).length > 0 ? { tags } : {};
};

/** A server that accepts writes without the lease is never called the primary. */
function roleOf(view: View): string {
  const { report, name } = view;
  if (isLogger(view, name)) return 'logger';
  if (isPrimary(view)) return 'primary';
  if (isStandbyLeader(view)) return 'standby_leader';
  if (report === null || report.empty) return 'uninitialized';
  return report.inRecovery === false || view.record?.primary === name ? 'demoted' : 'replica';
}

/** One group is one of Patroni's clusters. */
export const scopeOf = (cluster: string, group: string): string => `${cluster}/${group}`;

function serverFields(view: View): object {
  const report = serverOf(view);
  if (report === null) return {};
  const { server, inRecovery, followers, pendingRestart } = report;
  return {
    postmaster_start_time: timeOf(server?.startedAt),
    ...(report.release && { server_version: versionNumber(report.release.runs) }),
    xlog: inRecovery
      ? {
          received_location: lsnNumber(report.received),
          replayed_location: lsnNumber(report.lsn),
          replayed_timestamp: timeOf(server?.replayedAt),
          paused: server?.replayPaused ?? false,
        }
      : { location: lsnNumber(report.lsn) },
    timeline: report.timeline,
    ...(report.streamingFrom !== null && { replication_state: 'streaming' }),
    ...(followers.length > 0 && {
      replication: followers.map(({ name, synchronous }) => ({
        application_name: name,
        client_addr: view.record?.members[name]?.address ?? null,
        state: 'streaming',
        sync_state: synchronous ? 'quorum' : 'async',
        sync_priority: Number(synchronous),
      })),
    }),
    ...(isInQuorum(view, view.name) && { quorum_standby: true }),
    ...(pendingRestart.length > 0 && { pending_restart: true }),
  };
}

export function patroni(view: View): object {
  const { cluster, spec, record, name, report, heardMs, now } = view;
  return {
    state: isAlive(view) ? stateOf(report?.state) : 'unknown',
    role: roleOf(view),
    ...serverFields(view),
    ...((record?.primary == null || statusOf(view) === null) && { cluster_unlocked: true }),
    ...(record?.pausedSince !== undefined && { pause: true }),
    dcs_last_seen: heardMs === Infinity ? 0 : Math.floor((now - heardMs) / 1000),
    ...withTags(view, name),
    ...(record?.systemIdentifier != null && {
      database_system_identifier: record.systemIdentifier,
    }),
    patroni: { version: PATRONI, scope: scopeOf(cluster, spec.name), name },
  };
}

function memberOf(view: View, { name, address, port }: MemberRecord): object {
  const { record, spec } = view;
  const status = statusOf(view);
  const seen = status?.members.find((one) => one.name === name);
  const healthPort = spec.members[name]?.healthPort;
  // Out of touch, this host can't know whether another member has been promoted.
  const leads = record?.primary === name && status !== null;
  const [head, lsn] = [headOf(status), seen?.lsn ?? null];
  const lag = head === null || lsn === null ? 'unknown' : Math.max(0, head - lsnNumber(lsn));
  const follower = isInQuorum(view, name) ? 'quorum_standby' : 'replica';
  const leader = record?.standbySite ? 'standby_leader' : 'leader';
  return {
    name,
    role: isLogger(view, name) ? 'logger' : leads ? leader : follower,
    state: seen?.state === 'streaming' ? 'streaming' : stateOf(seen?.state),
    ...(healthPort !== undefined && { api_url: `${httpUrl(address, healthPort)}/patroni` }),
    host: address,
    port,
    ...(seen?.timeline != null && { timeline: seen.timeline }),
    ...((seen?.pendingRestart.length ?? 0) > 0 && { pending_restart: true }),
    ...withTags(view, name),
    ...(!leads && {
      lsn: lsn ?? 'unknown',
      lag,
      replay_lsn: lsn ?? 'unknown',
      replay_lag: lag,
      ...received(seen?.receivedLsn ?? null, head),
    }),
  };
}

const received = (lsn: string | null, head: number | null): object => ({
  receive_lsn: lsn ?? 'unknown',
  receive_lag: head === null || lsn === null ? 'unknown' : Math.max(0, head - lsnNumber(lsn)),
});

const cluster = (view: View): object => ({
  members: Object.values(view.record?.members ?? {})
    .sort((a, b) => a.name.localeCompare(b.name))
    .map((member) => memberOf(view, member)),
  scope: scopeOf(view.cluster, view.spec.name),
  ...(view.record?.pausedSince !== undefined && { pause: true }),
});

/** A row for each timeline that has ended: its number, the position of its end, and the reason. */
const history = ({ record }: View): object =>
  (record?.timelines ?? []).map(({ begin }, i, all) => [
    all[i - 1]?.timeline ?? all[i]!.timeline - 1,
    lsnNumber(begin),
    'no recovery target specified',
  ]);

/** Without PostgreSQL's settings, which can contain passwords. */
const config = ({ spec, record }: View): object => ({
  ttl: leaseMs(spec, record ?? null) / 1000,
  maximum_lag_on_failover: spec.electableLagBytes,
  synchronous_mode: spec.commit === 'quorum' && 'quorum',
  ...(record?.pausedSince !== undefined && { pause: true }),
});

export const DOCUMENTS: ReadonlyMap<string, (view: View) => object> = new Map([
  ['/patroni', patroni],
  ['/cluster', cluster],
  ['/history', history],
  ['/config', config],
]);
