/**
 * Receives WAL from a server by streaming replication, as walreceiver and pg_receivewal do. Loggers
 * and archivers share this code. Each of them decides where the WAL is stored, when it is durable,
 * and which position is reported to the server.
 */
import { PgorbitError } from '../system/errors.ts';
import { type Lsn, formatLsn, isSegmentSize, parseLsn } from '../system/lsn.ts';
import { parseError } from '../wire/backend.ts';
import { UpstreamError } from '../wire/client.ts';
import { type ReplicationClient, isMissingFile } from '../wire/replication-client.ts';
import { copyDone } from '../wire/frontend.ts';
import { StatusMessage, parseSenderMessage } from '../wire/replication.ts';
import { type TimelineHistory, type WalPoint, parseHistory } from './history.ts';
import { SUPPORTED } from '../model/versions.ts';

export interface Identity {
  /** A decimal number. */
  systemIdentifier: string;
  timeline: number;
  /** The end of the WAL that the server has flushed. */
  position: Lsn;
  segmentSize: number;
  /** The server version, for example `15.14` or `18.4`. */
  version: string;
  major: number;
}

/**
 * Identifies a server and its database system with IDENTIFY_SYSTEM and SHOW (documentation,
 * "Streaming Replication Protocol").
 * @throws PgorbitError `operation-failed` if the server gives no valid answer
 */
export async function identifyServer(client: ReplicationClient): Promise<Identity> {
  const [systemIdentifier, timeline, position] = await oneRow(client, 'IDENTIFY_SYSTEM');
  const [size] = await oneRow(client, 'SHOW wal_segment_size');
  const version = (client.parameters.get('server_version') ?? '').split(' ')[0]!;
  const major = Number.parseInt(version, 10);
  if (
    !systemIdentifier ||
    !position ||
    !Number.isInteger(Number(timeline)) ||
    !Number.isInteger(major)
  ) {
    throw new PgorbitError(
      'operation-failed',
      `${client.where} gave no answer to IDENTIFY_SYSTEM`,
      { hint: `is this a PostgreSQL server of version ${SUPPORTED}?` },
    );
  }
  return {
    systemIdentifier,
    timeline: Number(timeline),
    position: parseLsn(position),
    segmentSize: parseSize(size ?? '', client.where),
    version,
    major,
  };
}

/** The first row of the answer to a replication command. Empty if there is none. */
export async function oneRow(
  client: ReplicationClient,
  command: string,
): Promise<(string | null)[]> {
  const answer = await client.command(command);
  return answer.kind === 'rows' ? (answer.rows[0] ?? []) : [];
}

/** Parses wal_segment_size as SHOW prints it: `16MB`, `1GB`. */
function parseSize(text: string, where: string): number {
  const match = /^(\d+)(MB|GB)$/.exec(text);
  const size = match ? Number(match[1]) * (match[2] === 'GB' ? 1 << 30 : 1 << 20) : 0;
  if (!isSegmentSize(size))
    throw new PgorbitError(
      'operation-failed',
      `${where} gave no usable wal_segment_size: "${text}"`,
    );
  return size;
}

/**
 * Fetches the history file of `timeline`, and the history files of all ancestors for which `has`
 * returns false. Calls `save` with the text of each file.
 */
export async function fetchHistory(
  client: ReplicationClient,
  timeline: number,
  has: (ancestor: number) => boolean,
  save: (timeline: number, text: string) => void,
): Promise<TimelineHistory> {
  if (timeline === 1) return { timeline, parents: [] };
  const fetch = async (one: number): Promise<TimelineHistory> => {
    const [, text] = await oneRow(client, `TIMELINE_HISTORY ${one}`);
    save(one, text ?? '');
    return parseHistory(one, text ?? '');
  };
  const history = await fetch(timeline);
  for (const { timeline: ancestor } of history.parents) {
    if (ancestor === 1 || has(ancestor)) continue;
    // A server that was copied from another one may lack the files of earlier timelines.
    await fetch(ancestor).catch((error: unknown) => {
      if (!isMissingFile(error)) throw error;
    });
  }
  return history;
}

/**
 * The command START_REPLICATION that begins at `from`, with a replication slot if `slot` is given.
 */
export const startReplication = (from: WalPoint, slot?: string | null): string =>
  `START_REPLICATION ${slot ? `SLOT "${slot}" ` : ''}PHYSICAL ${formatLsn(from.lsn)} TIMELINE ${from.timeline}`;

/** @throws PgorbitError `wal-invalid` unless WAL at `lsn` continues what has been written */
export function requireNext(lsn: Lsn, written: Lsn | null): void {
  if (lsn === written) return;
  const due = formatLsn(written ?? 0n);
  throw new PgorbitError('wal-invalid', `received WAL at ${formatLsn(lsn)}, but expected ${due}`);
}

/** The error of a member whose upstream has removed the WAL `what`, which it needs next. */
export const walGone = (upstream: string, what: string): PgorbitError =>
  new PgorbitError(
    'wal-invalid',
    `${upstream} has already removed ${what}, which this member needs`,
    {
      hint: 'the member needs a new copy, which it gets automatically unless the group has `reinit: manual`; if this recurs, keep more WAL: `pgorbit set max_slot_wal_keep_size=SIZE`',
    },
  );

/** The destination of received WAL. If a method throws, the stream ends. */
export interface WalSink {
  /** Takes WAL that begins at `start`. `data` is valid until the next `afterRead` returns. */
  write(start: Lsn, data: Buffer): void;
  /**
   * Called after all messages of one read from the socket. `more` is true if the next read follows
   * immediately.
   */
  afterRead?(more: boolean): void;
  /**
   * Called when the server requests a reply. The server may be waiting until all written WAL is
   * durable, for example during its shutdown.
   */
  hurry?(): void;
  /** While this returns true, nothing more is read from the server. */
  isFull?(): boolean;
  /**
   * The position that the next status message reports as written and flushed. If it is null, no
   * status message is sent.
   */
  durable(): Lsn | null;
  /** Called when the server has ended the timeline. Makes all written WAL durable. */
  end(): void;
}

export interface WalStreamOptions {
  /** Once this returns true, no WAL is written and no status message is sent. */
  isCut: () => boolean;
  /** The connection is closed if the server has sent nothing for this time. */
  silenceMs: number;
  /** The interval between regular status messages. */
  statusMs: number;
}

/**
 * Receives the WAL of one timeline, from the answer to START_REPLICATION to the end of the
 * timeline.
 */
export class WalStream {
  readonly #client: ReplicationClient;
  readonly #sink: WalSink;
  readonly #options: WalStreamOptions;
  /** The time at which the server last sent a message, by performance.now(). */
  heardAt = performance.now();
  /** The end of the server's WAL, as last reported by the server. 0 before the first report. */
  serverEnd: Lsn = 0n;
  #status = new StatusMessage();
  #paused = false;
  /** True if the stream has ended or failed. Messages that are received after that are dropped. */
  #over = false;
  #finish: (error?: unknown) => void = () => {};

  constructor(client: ReplicationClient, sink: WalSink, options: WalStreamOptions) {
    this.#client = client;
    this.#sink = sink;
    this.#options = options;
  }

  /** Resolves when the server ends the timeline. Throws if the connection is lost. */
  async run(): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      const timer = setInterval(() => this.guard(() => this.#tick()), this.#options.statusMs);
      this.#finish = (error) => {
        this.#over = true;
        clearInterval(timer);
        if (error === undefined) resolve();
        else reject(error);
      };
      this.#client.stream(
        (message) => this.guard(() => this.#take(message)),
        this.#finish,
        (more) => this.guard(() => this.#sink.afterRead?.(more)),
      );
      this.guard(() => this.report());
    });
    await this.#client.afterStream();
  }

  /**
   * Runs `work` unless the stream has ended or `isCut` returns true. If `work` throws, the stream
   * ends.
   */
  guard(work: () => void): void {
    if (this.#over || this.#options.isCut()) return;
    try {
      work();
    } catch (error) {
      this.#client.destroy();
      this.#finish(error);
    }
  }

  /** Sends a status message with the durable position. */
  report(replyRequested = false): void {
    const position = this.#sink.durable();
    if (position === null) return;
    // The apply position is 0, as in pg_receivewal, because no WAL is applied here: remote_apply
    // has to wait for standbys.
    const taken = this.#client.write(
      this.#status.encode(
        { write: position, flush: position, apply: 0n, replyRequested },
        Date.now(),
      ),
    );
    if (!taken) this.#status = new StatusMessage();
  }

  /** Reads from the server again if the sink is no longer full. Otherwise the next status does. */
  proceed(): void {
    if (!this.#paused) return;
    this.guard(() => {
      this.heardAt = performance.now();
      this.#paused = this.#sink.isFull?.() === true;
      if (!this.#paused) this.#client.resume();
    });
  }

  #tick(): void {
    const { silenceMs, statusMs } = this.#options;
    this.proceed();
    const silent = performance.now() - this.heardAt;
    if (silent > silenceMs)
      throw new PgorbitError(
        'host-unreachable',
        `${this.#client.where} has been silent for ${Math.round(silent)} ms`,
      );
    // An idle server that gets status messages sends nothing by itself, like one that is cut off.
    this.report(silent > statusMs / 2);
  }

  #take({ type, payload }: { type: string; payload: Buffer }): void {
    this.heardAt = performance.now();
    if (type === 'c') {
      this.#sink.end();
      this.#client.endStream();
      // The rest of the answer follows, for which a full sink must not be waited for.
      this.#client.resume();
      this.#client.write(copyDone());
      return this.#finish();
    }
    if (type === 'E') throw new UpstreamError(this.#client.where, parseError(payload));
    // A server that shuts down completes the command without CopyDone (WalSndDone() in walsender.c).
    if (type === 'C')
      throw new PgorbitError('host-unreachable', `${this.#client.where} is shutting down`);
    if (type !== 'd')
      throw new PgorbitError(
        'operation-failed',
        `${this.#client.where} sent a message of type "${type}" while streaming`,
      );
    const message = parseSenderMessage(payload);
    if (message.walEnd > this.serverEnd) this.serverEnd = message.walEnd;
    if (message.kind === 'wal') {
      this.#sink.write(message.start, message.data);
      if (!this.#paused && this.#sink.isFull?.() === true) {
        this.#paused = true;
        this.#client.pause();
      }
    } else if (message.replyRequested) {
      this.#sink.hurry?.();
      this.report();
    }
  }
}
