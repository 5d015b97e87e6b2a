/**
 * Takes a base backup over the replication protocol, for PostgreSQL installations without
 * pg_basebackup. See BASE_BACKUP in "Streaming Replication Protocol" of the manual, and
 * src/backend/backup/basebackup.c.
 */
import { errnoOf, messageOf, PgorbitError } from '../../system/errors.ts';
import { type Lsn, formatLsn, minLsn, parseLsn, segmentEnd } from '../../system/lsn.ts';
import type { WalPoint } from '../../wal/history.ts';
import { oneRow } from '../../wal/receive.ts';
import { UpstreamError, type ConnectOptions } from '../../wire/client.ts';
import { ReplicationClient } from '../../wire/replication-client.ts';
import { type Begin, baseBackupCommand, parseBegin, parsePosition } from './command.ts';
import { DATA_CORRUPTED, pageDamaged, pageInNotice, UNNAMED_PAGE } from './damage.ts';
import { Receiver } from './receiver.ts';
import { FolderTarget } from './folder-target.ts';
import type { BackupTarget } from './target.ts';
import { WalCopy } from './wal-copy.ts';
import { WAL_FOLDERS } from './wal-files.ts';
import { SUPPORTED } from '../../model/versions.ts';
import { hostPort } from '../../system/host-port.ts';

export interface BaseBackupOptions {
  /** The user needs the attribute REPLICATION. The source may be a standby. */
  source: Pick<
    ConnectOptions,
    'host' | 'port' | 'user' | 'applicationName' | 'remoteTls' | 'tls' | 'anyMethod'
  > & {
    password: string;
  };
  /** The target folder. It must be missing or empty, and its parent must exist. */
  dir: string;
  /** If given, the files are written to this target, and `dir` is ignored. */
  target?: BackupTarget;
  /** With `spread`, the backup waits for a checkpoint that takes up to checkpoint_timeout. */
  checkpoint: 'fast' | 'spread';
  /** The limit in bytes per second (PostgreSQL's minimum is 32 kB), or null for no limit. */
  rate: number | null;
  /**
   * If true, the WAL that makes the backup consistent is streamed to pg_wal during the copy, over a
   * second connection and through a second tree of the target. If false, the caller keeps it.
   */
  wal: boolean;
  /**
   * For a copy that becomes a standby: it gets all WAL that the source has at the end. `slot` is its
   * slot on the source, which is used in place of a temporary one and then keeps what follows.
   */
  standby?: { slot: string | null };
  /**
   * Called with the backup's end when the files are copied, while WAL is still being streamed. The
   * backup also gets the WAL up to the returned position on the same timeline.
   */
  extend?: (end: WalPoint) => Promise<Lsn>;
  label: string;
  /**
   * The backup_manifest of an earlier backup, for an incremental one: a file in which only some
   * blocks have changed since then is sent as `INCREMENTAL.<name>` with those blocks. This needs
   * PostgreSQL 17 and summarize_wal. If the server refuses, it reports the SQLSTATE
   * NOT_IN_PREREQUISITE_STATE.
   */
  parentManifest?: Buffer;
  /**
   * Called about once a second with sizes in bytes. `total` is an estimate and never less than
   * `done`.
   */
  onProgress: (progress: BaseBackupProgress) => void;
  signal: AbortSignal;
}

export interface BaseBackupProgress {
  done: number;
  total: number;
  step: 'checkpoint' | 'copy' | 'sync';
  /** With `standby`: the copy will not need the WAL before this position from anywhere else. */
  walLsn?: string;
}

export interface BaseBackupResult {
  /**
   * The timeline on which the backup ends. A standby may switch to another timeline during the
   * backup.
   */
  timeline: number;
  startLsn: string;
  /** The position from which the copy is consistent. */
  endLsn: string;
  /** The size of all files, including WAL. */
  bytes: number;
  /** In milliseconds. */
  durations: { checkpoint: number; copy: number; sync: number };
}

const CONNECT_MS = 10_000;
const READ_BYTES = 256 * 1024;
/** The SQLSTATE object_not_in_prerequisite_state. */
export const NOT_IN_PREREQUISITE_STATE = '55000';
const TOO_MANY_CONNECTIONS = '53300';
/** CRC32C is the cheapest checksum that a manifest supports, on the server and here. */
const CHECKSUMS = 'CRC32C';

/**
 * Copies a running server's data directory to `dir`. The files belong to the account of this
 * process. They are flushed to disk and compared with the server's manifest, which is written last:
 * if the backup fails, the folder has no backup_manifest.
 *
 * The copy keeps the files of all tablespaces in pg_tblspc, so that it shares none with the source
 * (tablespaces.ts). A copy of a standby contains standby.signal. Throws PgorbitError: `not-ours`
 * (the folder is not empty), `volume-full`, `host-unreachable`, `permission`, `page-damaged`,
 * `operation-failed`, or the signal's reason.
 */
export async function baseBackup(options: BaseBackupOptions): Promise<BaseBackupResult> {
  const { source } = options;
  const failure = new AbortController();
  const signal = AbortSignal.any([options.signal, failure.signal]);
  const target = options.target ?? new FolderTarget(options.dir);
  const where = hostPort(source.host, source.port);
  const connect = (until: AbortSignal): Promise<ReplicationClient> =>
    ReplicationClient.connect(
      {
        ...source,
        timeoutMs: CONNECT_MS,
        // All reads use the same memory, which stays in the processor's cache. Data that are needed
        // later are copied.
        memory: Buffer.allocUnsafeSlow(READ_BYTES),
        parameters: { client_min_messages: 'warning' },
        onNotice(notice) {
          // The server would send all other files, and report the failure only then.
          const page = pageInNotice(notice);
          if (page !== null) failure.abort(pageDamaged(where, page));
        },
      },
      until,
    );
  const onFailure = (error: unknown): void =>
    failure.abort(explain(error, target.where, where, signal));
  try {
    signal.throwIfAborted();
    await target.prepare();
    const clients = await connectAll(options.wal ? 2 : 1, () => connect(signal));
    const [client, second] = clients;
    const { standby } = options;
    const wal = options.wal ? new WalCopy({ connect, standby, onFailure, signal }) : null;
    const cut = (): void => clients.forEach((one) => one.destroy());
    signal.addEventListener('abort', cut, { once: true });
    try {
      signal.throwIfAborted();
      await wal?.reserve(second ?? client, second === undefined);
      return await copy({ ...options, signal }, target, client, wal);
    } catch (error) {
      // Closing the other connection causes errors too, which must not replace this one.
      onFailure(error);
      throw error;
    } finally {
      signal.removeEventListener('abort', cut);
      cut();
      await wal?.close();
    }
  } catch (error) {
    throw explain(error, target.where, where, signal);
  }
}

/** Returns fewer connections than `count` if the server has no more free WAL senders. */
async function connectAll(
  count: number,
  connect: () => Promise<ReplicationClient>,
): Promise<[ReplicationClient, ...ReplicationClient[]]> {
  const tried = await Promise.allSettled(Array.from({ length: count }, connect));
  const clients = tried.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  for (const one of tried) {
    if (one.status === 'fulfilled') continue;
    const isFull = one.reason instanceof UpstreamError && one.reason.state === TOO_MANY_CONNECTIONS;
    if (isFull && clients.length > 0) continue;
    for (const client of clients) client.destroy();
    throw one.reason;
  }
  return clients as [ReplicationClient];
}

async function copy(
  options: BaseBackupOptions,
  target: BackupTarget,
  client: ReplicationClient,
  wal: WalCopy | null,
): Promise<BaseBackupResult> {
  const { onProgress, signal } = options;
  const marks = [performance.now()];
  onProgress({ done: 0, total: 0, step: 'checkpoint' });
  const begin = await beginBackup(options, client);
  marks.push(performance.now());

  wal?.begin(target, { timeline: begin.timeline, lsn: parseLsn(begin.lsn) });

  let done = 0;
  const report = (step: BaseBackupProgress['step']): void =>
    onProgress({
      done,
      total: Math.max(done, begin.total),
      step,
      ...(wal && options.standby && { walLsn: formatLsn(wal.received) }),
    });
  report('copy');
  const { manifest, end, bytes } = await receive(
    client,
    target,
    wal === null ? [] : WAL_FOLDERS,
    (now) => {
      done = now;
      report('copy');
    },
  );
  if (options.standby !== undefined) {
    // The long flush comes first, because the slot stands still from the end of the stream on.
    report('sync');
    await target.sync();
  }
  await wal?.finish(
    await endOfWal(options, client, { ...end, lsn: parseLsn(end.lsn) }, wal.segmentSize),
  );
  signal.throwIfAborted();
  marks.push(performance.now());

  report('sync');
  await target.sync();
  signal.throwIfAborted();
  await target.seal(manifest);
  marks.push(performance.now());

  const [start, copying, syncing, ended] = marks as [number, number, number, number];
  return {
    timeline: end.timeline,
    startLsn: begin.lsn,
    endLsn: end.lsn,
    bytes: bytes + (wal?.bytes ?? 0),
    durations: { checkpoint: copying - start, copy: syncing - copying, sync: ended - syncing },
  };
}

/**
 * How far the WAL is copied. The last segment gets all that the source has of it. A primary has
 * completed it, so it equals the segment in an archive.
 */
async function endOfWal(
  { standby, extend }: BaseBackupOptions,
  client: ReplicationClient,
  end: WalPoint,
  segmentSize: number,
): Promise<WalPoint> {
  const [, timeline, position] = await oneRow(client, 'IDENTIFY_SYSTEM');
  const flushed = parseLsn(position ?? '');
  if (standby !== undefined) return { timeline: Number(timeline), lsn: flushed };
  if (extend !== undefined) return { ...end, lsn: await extend(end) };
  const lsn = minLsn(flushed, segmentEnd(end.lsn - 1n, segmentSize));
  return lsn > end.lsn ? { ...end, lsn } : end;
}

/** Starts the backup. Resolves after the server's checkpoint, when the data begin. */
async function beginBackup(options: BaseBackupOptions, client: ReplicationClient): Promise<Begin> {
  const major = Number.parseInt(client.parameters.get('server_version') ?? '', 10);
  const { parentManifest } = options;
  if (parentManifest !== undefined) await client.command('UPLOAD_MANIFEST', parentManifest);
  const answer = await client.command(
    baseBackupCommand({
      ...options,
      checksums: CHECKSUMS,
      incremental: parentManifest !== undefined,
      major,
      // Before 17, PostgreSQL mistakes Citus's temporary files in base/ for damaged tables.
      skipsPageChecksums: major < 17 && (await hasLoadedCitus(client)),
    }),
  );
  if (answer.kind !== 'copy-out')
    throw new PgorbitError(
      'operation-failed',
      `${client.where} sent an unexpected response to BASE_BACKUP`,
      { hint: `is this a PostgreSQL server of version ${SUPPORTED}?` },
    );
  return parseBegin(answer.rows);
}

/** Uses SHOW ALL, because SHOW citus.version would log an error on a server without Citus. */
async function hasLoadedCitus(client: ReplicationClient): Promise<boolean> {
  const answer = await client.command('SHOW ALL');
  return 'rows' in answer && answer.rows.flat().includes('citus.version');
}

interface Copied {
  manifest: Buffer;
  end: { lsn: string; timeline: number };
  bytes: number;
}

/** Resolves when all files are written and agree with the manifest. */
async function receive(
  client: ReplicationClient,
  target: BackupTarget,
  made: readonly string[],
  onProgress: (bytes: number) => void,
): Promise<Copied> {
  // The original error. The connection only reports that it was closed.
  let failure: unknown = null;
  const relieve = (): void => {
    if (writer.backlog <= writer.limits.resume) client.resume();
  };
  const writer = target.open(relieve, (error) => {
    failure ??= error;
    client.destroy();
  });
  const receiver = new Receiver({
    where: client.where,
    writer,
    made,
    onProgress,
  });
  try {
    const rows = await client.copyOut((piece, begins, ends) => {
      try {
        receiver.piece(piece, begins, ends);
      } catch (error) {
        failure ??= error;
        throw error;
      }
      if (writer.backlog >= writer.limits.most) client.pause();
    });
    const manifest = await receiver.finish();
    await writer.settled();
    if (failure !== null) throw failure;
    return { manifest, end: parsePosition(rows.at(-1)), bytes: receiver.bytes };
  } catch (error) {
    client.destroy();
    writer.abandon();
    await writer.settled();
    throw failure ?? error;
  }
}

function explain(error: unknown, dir: string, where: string, signal: AbortSignal): PgorbitError {
  if (signal.aborted)
    return signal.reason instanceof PgorbitError
      ? signal.reason
      : new PgorbitError('operation-failed', `the base backup of ${where} was cancelled`, {
          cause: signal.reason,
        });
  if (error instanceof UpstreamError && error.state === DATA_CORRUPTED)
    return pageDamaged(where, UNNAMED_PAGE);
  const code = errnoOf(error);
  if (code === 'ENOSPC' || code === 'EDQUOT') {
    return new PgorbitError(
      'volume-full',
      `no space left in ${dir} for the base backup of ${where}`,
      {
        hint: `see \`df ${dir}\`; the copy needs as much space as the source, plus the space for its WAL`,
        cause: error,
      },
    );
  }
  if (error instanceof PgorbitError) return error;
  const message = messageOf(error);
  if (code === 'EACCES' || code === 'EPERM' || code === 'EROFS')
    return new PgorbitError('permission', `could not write to ${dir}: ${message}`, {
      cause: error,
    });
  return new PgorbitError(
    'operation-failed',
    `the base backup of ${where} to ${dir} failed: ${message}`,
    { cause: error },
  );
}
