/**
 * One connection of the archiver, from the handshake to its loss: it receives WAL from where the
 * archive ends, and follows the server's timelines.
 */
import { PgorbitError } from '../../system/errors.ts';
import {
  type TimelineHistory,
  successorOf,
  switchpointOf,
  type WalPoint,
} from '../../wal/history.ts';
import {
  type Identity,
  WalStream,
  fetchHistory,
  identifyServer,
  startReplication,
} from '../../wal/receive.ts';
import { PointFinder, type RestorePoint } from '../../wal/restore-points.ts';
import { formatLsn, type Lsn, segmentStart } from '../../system/lsn.ts';
import { UpstreamError, type ConnectOptions } from '../../wire/client.ts';
import type { RemoteTls } from '../../wire/remote-tls.ts';
import { type Answer, ReplicationClient, isMissingFile } from '../../wire/replication-client.ts';
import type { ArchiveWriter } from './writer.ts';

export interface ArchiveSource {
  member: string;
  host: string;
  port: number;
  user: string;
  password: string;
  remoteTls?: RemoteTls | undefined;
}

export interface SessionOptions {
  source: ArchiveSource;
  /** If `make` is true, the session creates the slot. Otherwise the members' agents manage it. */
  slot: { name: string; make: boolean } | null;
  /** Opens the archive of this database system. */
  open: (identity: Identity, history: () => Promise<TimelineHistory>) => Promise<ArchiveWriter>;
  /** Where the newest backup ends. */
  wanted: () => Promise<WalPoint | null>;
  /** Where the WAL of an upgraded system begins. An empty archive begins there. */
  first?: (identity: Identity) => WalPoint | null;
  /**
   * Where to begin. `archive`: where the archive ends, even if a newer backup ends later; an empty
   * archive begins as with `backup`. `backup` (the default): where the archive or the newest backup
   * ends, whichever is later. `now`: at the server's current position.
   */
  start?: 'archive' | 'backup' | 'now';
  /**
   * Called with the start position when WAL first arrives, or at once if none is outstanding.
   * `hasBacklog` is true if at least one complete segment is outstanding.
   */
  onStreaming: (from: WalPoint, hasBacklog: boolean) => void;
  /** `sourceEnd` is the last known end of the server's flushed WAL. */
  onFlushed: (writer: ArchiveWriter, sourceEnd: Lsn) => void;
  onPoint: (point: RestorePoint) => void;
  /** Called when the store has refused WAL, before the session ends with that error. */
  onRefused?: () => void;
  /** Throws if this archiver has lost the right to write. */
  check?: () => void;
  /** How often received WAL is flushed. The default is FLUSH_MS. */
  flushMs?: number;
  signal: AbortSignal;
}

const CONNECT_MS = 5_000;
/** The connection is closed when the server has been silent for this long. */
const SILENCE_MS = 15_000;
/** How often the current segment is flushed, which also advances the slot. */
const FLUSH_MS = 1_000;

/** The server has already removed the WAL that the archive needs next. */
export class WalGone extends PgorbitError {
  readonly due: WalPoint;

  constructor(due: WalPoint, message: string, options: { hint: string; cause: unknown }) {
    super('wal-invalid', message, options);
    this.due = due;
  }
}

/** The server has changed to a new timeline during the session. The next session follows it. */
export class TimelineEnded extends PgorbitError {
  constructor(where: string, timeline: number) {
    super('host-unreachable', `${where} ended its timeline ${timeline}`);
  }
}

/** SQLSTATEs ("PostgreSQL Error Codes"). */
const DUPLICATE_OBJECT = '42710';
const UNDEFINED_OBJECT = '42704';
const OBJECT_IN_USE = '55006';

/** Connects to the server for the duration of `work`. The signal closes the connection. */
export async function withSource<T>(
  source: ArchiveSource & Partial<ConnectOptions>,
  signal: AbortSignal,
  work: (client: ReplicationClient) => Promise<T>,
): Promise<T> {
  signal.throwIfAborted();
  const options = { applicationName: 'pgorbit archive', timeoutMs: CONNECT_MS, ...source };
  const client = await ReplicationClient.connect(options, signal);
  const cut = (): void => client.destroy();
  signal.addEventListener('abort', cut, { once: true });
  try {
    signal.throwIfAborted();
    return await work(client);
  } finally {
    signal.removeEventListener('abort', cut);
    client.destroy();
  }
}

/** The history of the server's timeline. */
export const historyOf = (
  client: ReplicationClient,
  { timeline }: Identity,
): Promise<TimelineHistory> =>
  fetchHistory(
    client,
    timeline,
    () => true,
    () => {},
  );

/**
 * Never resolves. Throws when the connection is lost, TimelineEnded after a promotion, and WalGone
 * (`wal-invalid`) when the server no longer has the WAL that the archive needs next.
 */
export const archiveSession = (options: SessionOptions): Promise<never> =>
  withSource(options.source, options.signal, (client) => followTimelines(options, client));

async function followTimelines(options: SessionOptions, client: ReplicationClient): Promise<never> {
  const identity = await identifyServer(client);
  const writer = await options.open(identity, () => historyOf(client, identity));
  try {
    if (options.slot?.make === true) await makeSlot(client, options.slot.name);
    const history = await fetchHistory(
      client,
      identity.timeline,
      () => false,
      (timeline, text) => writer.saveHistory(timeline, text),
    );
    let at: WalPoint | null = await startOf(options, writer, identity, history);
    for (; at !== null; at = successorOf(history, at.timeline)) {
      writer.begin(at);
      const left = switchpointOf(history, at.timeline);
      // The archive already contains this timeline up to its switch point.
      if (left !== null && writer.written >= left) continue;
      await streamTimeline(options, client, writer, identity.position);
    }
    throw new TimelineEnded(client.where, history.timeline);
  } finally {
    writer.close();
  }
}

/** Drops an unused slot, which would retain WAL forever. Returns false if it does not exist. */
export async function dropSlot(
  source: ArchiveSource,
  slot: string,
  signal: AbortSignal,
): Promise<boolean> {
  try {
    await withSource(source, signal, (client) => client.command(`DROP_REPLICATION_SLOT "${slot}"`));
    return true;
  } catch (error) {
    if (error instanceof UpstreamError && error.state === UNDEFINED_OBJECT) return false;
    throw error;
  }
}

async function makeSlot(client: ReplicationClient, slot: string): Promise<void> {
  try {
    await client.command(`CREATE_REPLICATION_SLOT "${slot}" PHYSICAL ( RESERVE_WAL )`);
  } catch (error) {
    if (!(error instanceof UpstreamError) || error.state !== DUPLICATE_OBJECT) throw error;
  }
}

/** Where the session begins, as `options.start` says; always at the start of a segment. */
async function startOf(
  options: SessionOptions,
  writer: ArchiveWriter,
  identity: Identity,
  history: TimelineHistory,
): Promise<WalPoint> {
  const size = writer.segmentSize;
  const newest = writer.end();
  const now = { timeline: identity.timeline, lsn: segmentStart(identity.position, size) };
  const end = writer.end(history) ?? options.first?.(identity) ?? null;
  const at = (await wantedStart(options, end)) ?? now;
  if (identity.timeline < Math.max(at.timeline, newest?.timeline ?? 0)) {
    throw new PgorbitError(
      'unsafe',
      `${options.source.member} is on timeline ${identity.timeline}, and the archive already on ${Math.max(at.timeline, newest?.timeline ?? 0)}: it is a superseded primary`,
      { hint: 'the archiver keeps trying until the new primary is known' },
    );
  }
  if (at.timeline !== history.timeline && switchpointOf(history, at.timeline) === null) {
    throw new PgorbitError(
      'wal-invalid',
      `timeline ${at.timeline} of the archive ${writer.dir} is not an ancestor of timeline ${history.timeline} of ${options.source.member}`,
      { hint: 'take a new backup: the archive continues from there' },
    );
  }
  return { timeline: at.timeline, lsn: segmentStart(at.lsn, size) };
}

/** The end of the archive or of the newest backup. Null means the server's current position. */
async function wantedStart(
  { start = 'backup', wanted }: SessionOptions,
  end: WalPoint | null,
): Promise<WalPoint | null> {
  if (start === 'now') return null;
  if (start === 'archive' && end !== null) return end;
  const backup = await wanted();
  return backup !== null &&
    (end === null || (backup.timeline >= end.timeline && backup.lsn > end.lsn))
    ? backup
    : end;
}

/** Streams the writer's timeline until the server ends it. Throws when the connection is lost. */
async function streamTimeline(
  options: SessionOptions,
  client: ReplicationClient,
  writer: ArchiveWriter,
  position: Lsn,
): Promise<void> {
  const from = { timeline: writer.timeline, lsn: writer.written };
  // A server reports a missing segment only after the stream has started, so `onStreaming` is not
  // called until the first WAL arrives.
  let told = false;
  const streams = (): void => {
    if (!told) options.onStreaming(from, position - from.lsn > BigInt(writer.segmentSize));
    told = true;
  };
  const points = new PointFinder(writer.segmentSize);
  const store = (work: () => void): void => {
    try {
      work();
    } catch (error) {
      options.onRefused?.();
      throw error;
    }
  };
  try {
    const answer = await beginStream(options, client, from);
    if (answer.kind !== 'copy-both') return;
    if (from.lsn >= position) streams();
    const stream = new WalStream(
      client,
      {
        write: (lsn, data) => {
          streams();
          for (const point of points.feed(lsn, data)) options.onPoint(point);
          store(() => writer.write(lsn, data));
        },
        isFull: () => writer.full,
        hurry: () => store(() => writer.hurry()),
        durable: () => {
          options.check?.();
          store(() => writer.flush());
          options.onFlushed(writer, stream.serverEnd > position ? stream.serverEnd : position);
          return writer.flushed;
        },
        end: () => store(() => writer.flush()),
      },
      {
        isCut: () => options.signal.aborted,
        silenceMs: SILENCE_MS,
        statusMs: options.flushMs ?? FLUSH_MS,
      },
    );
    writer.onRoom = () => stream.proceed();
    await stream.run();
    await writer.drain?.(options.signal).catch((error: unknown) => {
      if (!options.signal.aborted) options.onRefused?.();
      throw error;
    });
  } catch (error) {
    throw isMissingFile(error) ? gap(writer, options.source.member, error) : error;
  }
}

/**
 * Starts the stream, with the slot if possible. A slot that the agents manage may not exist yet, or
 * the walsender of a previous archiver may still hold it. In these cases the stream is started
 * without the slot.
 */
async function beginStream(
  { slot }: SessionOptions,
  client: ReplicationClient,
  from: WalPoint,
): Promise<Answer> {
  try {
    return await client.command(startReplication(from, slot?.name));
  } catch (error) {
    if (
      slot === null ||
      slot.make ||
      !(error instanceof UpstreamError) ||
      (error.state !== UNDEFINED_OBJECT && error.state !== OBJECT_IN_USE)
    )
      throw error;
    return client.command(startReplication(from));
  }
}

function gap(writer: ArchiveWriter, member: string, cause: UpstreamError): WalGone {
  return new WalGone(
    { timeline: writer.timeline, lsn: writer.written },
    `${member} no longer has the WAL from ${formatLsn(writer.written)} on that the archive ${writer.dir} lacks: ${cause.message}`,
    {
      hint: 'take a new backup: the archive continues from there. Earlier backups can be restored up to the present end of the archive',
      cause,
    },
  );
}
