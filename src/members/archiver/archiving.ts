/**
 * What an agent decides about a group's archiver: its configuration, the next step, the report, and
 * the events. Pure.
 */
import { remoteTlsOf } from '../../engine/server-tls.ts';
import type { ErrorReport } from '../../system/errors.ts';
import { archiveSlot } from '../../model/backups.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { ArchiveProgress, ArchiveReport } from '../../model/report.ts';
import type { Account, GroupSpec } from '../../model/spec.ts';
import type { EventDraft } from '../../system/event.ts';
import type { ArchiverFile, ArchiverStatus } from '../../contract/backups.ts';
import { archiversOf, repositoryAt } from '../../contract/repositories.ts';

export interface ArchiverInput {
  cluster: string;
  clusterId: string;
  host: string;
  /** Which of the group's archivers is meant. Default: 0. */
  index?: number;
  record: GroupRecord | undefined;
  spec: GroupSpec | undefined;
  account: Account;
  /** The cluster's certificate authorities, PEM. */
  ca: string;
}

/** The configuration of the group's archiver on this host; null if this host is to have none. */
export function archiverFile({
  cluster,
  clusterId,
  host,
  index = 0,
  record,
  spec,
  account,
  ca,
}: ArchiverInput): ArchiverFile | null {
  const archive = archiversOf(record)[index];
  if (record === undefined || archive?.host !== host) return null;
  const settings = repositoryAt(spec, archive.to)?.archive;
  // The record follows the manifest a moment later. Without its settings, an archiver would lack its key.
  if (spec !== undefined && settings === undefined) return null;
  const remoteTls = remoteTlsOf(spec, ca);
  return {
    cluster,
    clusterId,
    group: record.group,
    epoch: archive.epoch,
    to: archive.to,
    make: !archive.begun,
    flushMs: settings?.flushMs ?? 1_000,
    ...(settings?.packing && { packing: settings.packing }),
    account,
    ...(remoteTls && { remoteTls }),
    ...(archive.successions && { successions: archive.successions }),
    sources: archive.sources.map((source) => ({
      ...source,
      slot: record.members[source.member]?.role === 'logger' ? null : archiveSlot(index),
    })),
  };
}

/**
 * The next step for an archiver. `write`: the running process reads its changed configuration.
 * `forget`: no process runs, and its files are not needed any more.
 */
export function archiverStep(
  wanted: ArchiverFile | null,
  present: ArchiverFile | null,
  runs: boolean,
): 'start' | 'stop' | 'write' | 'forget' | null {
  if (wanted === null) return runs ? 'stop' : 'forget';
  if (!runs) return 'start';
  if (present === null || fixed(present) !== fixed(wanted)) return 'stop';
  return JSON.stringify(present) === JSON.stringify(wanted) ? null : 'write';
}

const fixed = ({ cluster, clusterId, group, epoch, to, packing }: ArchiverFile): string =>
  JSON.stringify([cluster, clusterId, group, epoch, to, packing?.zstd, packing?.keyFile]);

/** AWS's profiles are below HOME. */
const S3_NAMES = /^(AWS_[A-Z0-9_]+|PGORBIT_S3_[A-Z0-9_]+|NODE_EXTRA_CA_CERTS|HOME)$/;

/**
 * The environment variables that an archiver gets from the agent: how to reach S3 stores. `config`
 * is the value of PGORBIT_S3_CONFIG if the agent's environment has none.
 */
export function s3Environment(
  env: NodeJS.ProcessEnv,
  config: string | undefined,
): Record<string, string> {
  const own = Object.entries(env).filter(
    (entry): entry is [string, string] => S3_NAMES.test(entry[0]) && entry[1] !== undefined,
  );
  return {
    ...(config === undefined ? {} : { PGORBIT_S3_CONFIG: config }),
    ...Object.fromEntries(own),
  };
}

export interface ReportInput {
  group: string;
  host: string;
  /** The epoch in which this host was assigned to archive. */
  epoch: number;
  pid: number | null;
  /** The last status that the archiver has written, perhaps under an earlier assignment. */
  status: ArchiverStatus | null;
  /** Why the archiver does not run. */
  error: ErrorReport | null;
  /** Milliseconds since 1970. */
  now: number;
}

/** If the last status is older than this, the process is considered hung, for example on I/O. */
const SILENT_MS = 15_000;

export function reportOf({
  group,
  host,
  epoch,
  pid,
  status: last,
  error,
  now,
}: ReportInput): ArchiveReport {
  const status = last?.epoch === epoch ? last : null;
  const own = status !== null && status.pid === pid;
  const silent = own && now - status.at > SILENT_MS;
  return {
    group,
    host,
    epoch,
    pid,
    state: pid === null ? 'stopped' : !own ? 'starting' : silent ? 'waiting' : status.state,
    ...progressOf(status),
    behindMs: behind(status, own && !silent, now),
    error: silent
      ? {
          code: 'operation-failed',
          message: `the archiver (process ${pid}) has not reported for ${Math.round((now - status.at) / 1000)} s`,
          hint: 'it waits inside the kernel, usually for the disk or the network file system that it archives to',
        }
      : ((own ? status.error : null) ?? error),
  };
}

/** The fields of ArchiveProgress alone; all are null if `of` is null. */
export function progressOf(of: ArchiveProgress | null): ArchiveProgress {
  const { source = null, timeline = null, lsn = null, segment = null, gap = null } = of ?? {};
  return { source, timeline, lsn, segment, gap };
}

/**
 * How far the archive is behind, in milliseconds. While the archiver streams, its own status gives
 * the value; otherwise the value grows with time.
 */
function behind(status: ArchiverStatus | null, lives: boolean, now: number): number | null {
  if (status?.currentAt == null) return null;
  return Math.max(0, (lives && status.state === 'streaming' ? status.at : now) - status.currentAt);
}

/** An interruption shorter than this, such as a failover, is not reported as an event. */
const PATIENCE_MS = 5_000;
/** How long an archiver has to stream before an interruption counts as over. */
const STEADY_MS = 10_000;

/** Remembers which events of an archiver were reported, so that none is reported twice. */
export class ArchiveEvents {
  #stream = '';
  /** The codes of this interruption's errors. Their messages change with each source that is tried. */
  readonly #errors = new Set<string | undefined>();
  #streamsSince: number | null = null;
  #troubledSince: number | null = null;
  #gap = '';

  /** @param now the time of a monotonic clock, in milliseconds */
  next(report: ArchiveReport, to: string, now: number): EventDraft[] {
    return [
      ...this.#troubles(report, to, now),
      ...this.#streams(report, to, now),
      ...this.#gaps(report),
    ];
  }

  #troubles({ error, state }: ArchiveReport, to: string, now: number): EventDraft[] {
    if (error === null && state !== 'stopped') {
      this.#troubledSince = null;
      return [];
    }
    this.#troubledSince ??= now;
    const message = error?.message ?? 'the archiver does not run';
    if (now - this.#troubledSince < PATIENCE_MS || this.#errors.has(error?.code)) return [];
    this.#errors.add(error?.code);
    return [
      {
        level: 'error',
        kind: 'archive-error',
        message: `WAL is not archived to ${to}: ${message}${error?.hint === undefined ? '' : ` (${error.hint})`}`,
      },
    ];
  }

  #streams(
    { state, source, timeline, epoch }: ArchiveReport,
    to: string,
    now: number,
  ): EventDraft[] {
    this.#streamsSince = state === 'streaming' ? (this.#streamsSince ?? now) : null;
    if (this.#streamsSince === null) return [];
    const stream = `${epoch} ${timeline}`;
    const isNews =
      this.#errors.size > 0 ? now - this.#streamsSince >= STEADY_MS : stream !== this.#stream;
    if (!isNews) return [];
    this.#stream = stream;
    this.#errors.clear();
    return [
      {
        level: 'info',
        kind: 'archive-streaming',
        message: `WAL of timeline ${timeline} is archived from ${source} to ${to}`,
      },
    ];
  }

  #gaps({ gap }: ArchiveReport): EventDraft[] {
    const told = JSON.stringify(gap);
    if (gap === null || told === this.#gap) return [];
    this.#gap = told;
    return [
      {
        level: 'error',
        kind: 'archive-gap',
        message: `WAL from ${gap.from} (timeline ${gap.timeline}) to ${gap.to} was not archived, and no member has it any more: an earlier backup can't be restored beyond it; take a new one`,
      },
    ];
  }
}
