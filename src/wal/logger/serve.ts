/**
 * Sends WAL to standbys and pg_receivewal, as a walsender does. The commands and errors are the
 * same as in backend/replication/walsender.c. Only WAL that is durable in this logger is sent.
 */
import { once } from 'node:events';
import { type Socket, createServer } from 'node:net';
import { messageOf, PgorbitError, errnoOf } from '../../system/errors.ts';
import { Bell } from '../../system/lifecycle.ts';
import {
  INT8_OID,
  TEXT_OID,
  commandComplete,
  copyBothResponse,
  dataRow,
  emptyQueryResponse,
  readyForQuery,
  rowDescription,
} from '../../wire/backend.ts';
import { Fields, message } from '../../wire/buffer.ts';
import {
  type ReplicationCommand,
  type StandbyStatus,
  keepalive,
  parseReceiverMessage,
  parseReplicationCommand,
  walDataHeader,
} from '../../wire/replication.ts';
import { ClientError, ServerConnection, type ServerAuth } from '../../wire/server.ts';
import { historyFileName, RESERVATION, skippedTimelines, timelineSpans } from '../history.ts';
import { type Lsn, formatLsn } from '../../system/lsn.ts';
import { FollowerFiles } from './follower-files.ts';
import type { Slots } from './slots.ts';
import type { WalStore } from './store.ts';
import { listenAddresses } from '../../system/addresses.ts';
import type { FollowerStatus } from '../../contract/logger.ts';
import { hostPort } from '../../system/host-port.ts';

/** The settings that can change while followers stream. */
export interface SendSettings {
  keepaliveMs: number;
  /**
   * The connection is closed if the follower has sent nothing for this time, like
   * wal_sender_timeout.
   */
  timeoutMs: number;
  /** The maximum amount of WAL in one message, in bytes. At least one page. */
  packetBytes: number;
}

/** The logger changes the SendSettings in this object while the server runs. */
export interface ServeOptions extends SendSettings {
  host: string;
  /** 0 selects any free port. */
  port: number;
  auth: ServerAuth;
}

/**
 * The prefix of the names of pgorbit's own replication slots. The primary has all of these slots. A
 * logger creates a slot when a member first requests it.
 */
const OWN_SLOT = /^pgorbit_/;

/** The limit on connections that have not logged in. Only a few members connect to a logger. */
const MAX_STRANGERS = 64;
/** These result columns have the type int8. All others are text. */
const TIMELINE_COLUMNS = new Set(['timeline', 'restart_tli', 'next_tli']);

export class WalServer {
  readonly #store: WalStore;
  readonly #slots: Slots;
  readonly #options: ServeOptions;
  readonly #sessions = new Set<Session>();
  readonly #running = new Set<Promise<void>>();
  readonly #server = createServer((socket) => this.#accept(socket));

  constructor(store: WalStore, slots: Slots, options: ServeOptions) {
    this.#store = store;
    this.#slots = slots;
    this.#options = options;
  }

  /**
   * Starts to accept connections. Resolves to the port.
   * @throws PgorbitError `port-in-use`; `operation-failed` on any other error
   */
  async listen(): Promise<number> {
    const { host, port } = this.#options;
    const [ip] = await listenAddresses(host);
    await once(this.#server.listen(port, ip), 'listening').catch((error: Error) => {
      const code = errnoOf(error) === 'EADDRINUSE' ? 'port-in-use' : 'operation-failed';
      throw new PgorbitError(code, `cannot listen on ${hostPort(host, port)}: ${error.message}`);
    });
    this.#server.on('error', () => {}); // a follower that could not be accepted connects again
    return (this.#server.address() as { port: number }).port;
  }

  followers(): FollowerStatus[] {
    return [...this.#sessions].flatMap((session) => session.status() ?? []);
  }

  /** The positions from which connected followers still need WAL. */
  holds(): Lsn[] {
    return [...this.#sessions].flatMap((session) => session.sent ?? []);
  }

  async stop(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve));
    for (const session of this.#sessions) session.connection.destroy();
    await closed;
    await Promise.all(this.#running);
  }

  #accept(socket: Socket): void {
    // A follower that neither reads nor answers, for example because it is frozen, must not retain
    // WAL forever.
    socket.setTimeout(this.#options.timeoutMs, () => socket.destroy());
    const session = new Session(
      new ServerConnection(socket),
      this.#store,
      this.#slots,
      this.#options,
    );
    this.#sessions.add(session);
    const run = session.run().finally(() => {
      this.#sessions.delete(session);
      this.#running.delete(run);
    });
    this.#running.add(run);
  }
}

class Session {
  readonly connection: ServerConnection;
  readonly #store: WalStore;
  readonly #slots: Slots;
  readonly #options: ServeOptions;
  readonly #bell = new Bell();
  #name = '';
  #timeline = 0;
  /** The end of the WAL that has been sent; null if no WAL is streamed. */
  sent: Lsn | null = null;
  #reported: StandbyStatus = { write: 0n, flush: 0n, apply: 0n, replyRequested: false };

  constructor(connection: ServerConnection, store: WalStore, slots: Slots, options: ServeOptions) {
    this.connection = connection;
    this.#store = store;
    this.#slots = slots;
    this.#options = options;
  }

  status(): FollowerStatus | null {
    if (this.sent === null) return null;
    const { write, flush, apply } = this.#reported;
    return {
      name: this.#name,
      timeline: this.#timeline,
      sent: formatLsn(this.sent),
      write: formatLsn(write),
      flush: formatLsn(flush),
      apply: formatLsn(apply),
    };
  }

  /** Serves the connection until it ends. Never throws. */
  async run(): Promise<void> {
    const { connection } = this;
    const stopListening = this.#store.onChange(() => this.#bell.ring());
    connection.onArrival(() => this.#bell.ring());
    try {
      const parameters = await connection.handshake({
        ...this.#options.auth,
        strangers: MAX_STRANGERS,
      });
      if (parameters === null) return;
      this.#name = parameters.get('application_name') ?? '';
      await this.#welcome(parameters);
      for (
        let next = await connection.next();
        next !== null && next.type !== 'X';
        next = await connection.next()
      ) {
        if (next.type === 'Q') await this.#query(new Fields(next.payload).cstring());
      }
    } catch (error) {
      await connection.write(toClientError(error).response('FATAL'));
    } finally {
      stopListening();
      this.#slots.release(this);
      connection.end();
    }
  }

  async #welcome(parameters: Map<string, string>): Promise<void> {
    const { systemIdentifier, serverVersion } = this.#store.state.value;
    if (!/^(true|on|yes|1)$/i.test(parameters.get('replication') ?? ''))
      throw new ClientError(
        '0A000',
        'this is a logger: it takes connections for physical replication only',
      );
    if (systemIdentifier === null || this.#store.flushed === null)
      throw new ClientError('57P03', 'this logger has no WAL yet');
    await this.connection.welcome({
      server_version: serverVersion,
      server_encoding: 'UTF8',
      client_encoding: 'UTF8',
      integer_datetimes: 'on',
      standard_conforming_strings: 'on',
    });
  }

  async #query(text: string): Promise<void> {
    try {
      await this.#command(parseReplicationCommand(text));
    } catch (error) {
      await this.connection.write(toClientError(error).response('ERROR'));
    }
    await this.connection.write(readyForQuery());
  }

  /** Answers a command with one row, which is given as values by column name. */
  async #answer(tag: string, row: Record<string, string | Buffer | null>): Promise<void> {
    const columns = Object.keys(row).map((name) => ({
      name,
      type: TIMELINE_COLUMNS.has(name) ? INT8_OID : TEXT_OID,
    }));
    await this.connection.write(
      Buffer.concat([rowDescription(columns), dataRow(Object.values(row)), commandComplete(tag)]),
    );
  }

  async #command(command: ReplicationCommand): Promise<void> {
    const store = this.#store;
    switch (command.kind) {
      case 'identify-system':
        return await this.#answer('IDENTIFY_SYSTEM', {
          systemid: store.state.value.systemIdentifier,
          timeline: String(store.timeline),
          xlogpos: formatLsn(store.flushed!),
          dbname: null,
        });
      case 'show':
        return await this.#answer('SHOW', { [command.name]: this.#setting(command.name) });
      case 'timeline-history': {
        const isSkipped = skippedTimelines(store.history).includes(command.timeline);
        const text = store.historyText(command.timeline) ?? (isSkipped ? RESERVATION : null);
        if (text === null)
          throw new ClientError(
            '58P01',
            `this logger has no history file of timeline ${command.timeline}`,
          );
        const name = historyFileName(command.timeline);
        return await this.#answer('TIMELINE_HISTORY', { filename: name, content: text });
      }
      case 'read-slot':
        return await this.#answer('READ_REPLICATION_SLOT', this.#slots.read(command.slot));
      case 'create-slot':
        this.#slots.create(command.slot, { ...command, owner: this });
        return await this.#answer('CREATE_REPLICATION_SLOT', {
          slot_name: command.slot,
          consistent_point: '0/0',
          snapshot_name: null,
          output_plugin: null,
        });
      case 'drop-slot':
        this.#slots.drop(command.slot);
        return await this.connection.write(commandComplete('DROP_REPLICATION_SLOT'));
      case 'start-physical':
        return await this.#stream(command.lsn, command.timeline ?? store.timeline, command.slot);
      case 'other':
        if (/^[\s;]*$/.test(command.text)) return await this.connection.write(emptyQueryResponse());
        throw new ClientError(
          '0A000',
          `this logger does not understand: ${command.text.slice(0, 100)}`,
        );
    }
  }

  #setting(name: string): string {
    const { segmentSize, serverVersion } = this.#store.state.value;
    const megabytes = segmentSize >> 20;
    const known: Record<string, string> = {
      wal_segment_size: megabytes >= 1024 ? `${megabytes >> 10}GB` : `${megabytes}MB`,
      data_directory_mode: '0700',
      server_version: serverVersion,
      integer_datetimes: 'on',
    };
    const value = known[name.toLowerCase()];
    if (value === undefined)
      throw new ClientError('42704', `unrecognized configuration parameter "${name}"`);
    return value;
  }

  async #stream(start: Lsn, timeline: number, slot: string | null): Promise<void> {
    const store = this.#store;
    if (slot !== null) {
      // The slot is temporary, because a permanent slot would retain WAL forever if the member
      // never returned. The agent reports which WAL disconnected members need.
      if (OWN_SLOT.test(slot) && !this.#slots.has(slot))
        this.#slots.create(slot, { temporary: true, reserveWal: false, owner: this });
      this.#slots.acquire(slot, this);
    }
    const ending = this.#endOf(timeline);
    if (ending !== null && start > ending.at) {
      throw new ClientError(
        'XX000',
        `requested starting point ${formatLsn(start)} on timeline ${timeline} is not in this server's history`,
        {
          detail: `This server's history forked from timeline ${timeline} at ${formatLsn(ending.at)}.`,
        },
      );
    }
    if (ending === null || start < ending.at) {
      await this.connection.write(copyBothResponse());
      if (start > store.flushed!)
        throw new ClientError(
          'XX000',
          `requested starting point ${formatLsn(start)} is ahead of the WAL flush position of this server ${formatLsn(store.flushed!)}`,
        );
      this.#timeline = timeline;
      this.sent = start;
      try {
        if (!(await this.#copy(slot))) return;
      } finally {
        this.sent = null;
      }
    }
    if (slot !== null) this.#slots.release(this, slot);
    const next = this.#endOf(timeline);
    const tag = 'START_STREAMING';
    if (next === null) await this.connection.write(commandComplete(tag));
    else
      await this.#answer(tag, {
        next_tli: String(next.timeline),
        next_tli_startpos: formatLsn(next.at),
      });
    await this.connection.write(commandComplete('START_REPLICATION'));
  }

  /**
   * The position at which `timeline` ended, and the timeline that followed it. Null for the newest
   * timeline.
   */
  #endOf(timeline: number): { at: Lsn; timeline: number } | null {
    const spans = timelineSpans(this.#store.history);
    const index = spans.findIndex((span) => span.timeline === timeline);
    if (index < 0)
      throw new ClientError(
        'XX000',
        `requested timeline ${timeline} is not in this server's history`,
      );
    const { end } = spans[index]!;
    return end === null ? null : { at: end, timeline: spans[index + 1]!.timeline };
  }

  /**
   * Sends WAL until the stream ends. Returns true if both sides have ended the stream, and false if
   * the follower has disconnected.
   */
  async #copy(slot: string | null): Promise<boolean> {
    const { connection, sent: from } = this;
    const now = (): number => performance.now();
    const files = new FollowerFiles(this.#store, this.#timeline);
    let heard = now();
    let beat = now();
    let doneSending = false;
    let position = from!;
    try {
      for (;;) {
        const { keepaliveMs, timeoutMs, packetBytes } = this.#options;
        for (let got = connection.poll(); got !== null; got = connection.poll()) {
          heard = now();
          if (got.type === 'X') return false;
          if (got.type === 'c') {
            if (!doneSending) await connection.write(message('c'));
            return true;
          }
          const status = got.type === 'd' ? parseReceiverMessage(got.payload) : null;
          if (status === null) continue;
          this.#reported = status;
          if (slot !== null) this.#slots.advance(slot, status.flush);
          if (status.replyRequested)
            await connection.write(message('d', keepalive(position, Date.now(), false)));
        }
        if (connection.closed) return false;
        if (now() - heard > timeoutMs)
          throw new ClientError(
            '57P01',
            'terminating replication: the follower has been silent for too long',
          );
        const ending = this.#endOf(this.#timeline);
        const limit = ending?.at ?? this.#store.flushed!;
        if (!doneSending && position < limit) {
          const data = await files.read(
            position,
            Math.min(packetBytes, Number(limit - position)),
            limit,
          );
          await connection.write(message('d', walDataHeader(position, limit, Date.now()), data));
          position += BigInt(data.length);
          this.sent = position;
          beat = now();
          continue;
        }
        if (ending && !doneSending) {
          doneSending = true;
          await connection.write(message('c'));
        }
        if (!doneSending && now() - beat >= keepaliveMs) {
          beat = now();
          await connection.write(
            message('d', keepalive(position, Date.now(), now() - heard > timeoutMs / 2)),
          );
        }
        await this.#bell.wait(Math.max(1, keepaliveMs - (now() - beat)));
      }
    } finally {
      await files.close();
    }
  }
}

function toClientError(error: unknown): ClientError {
  if (error instanceof ClientError) return error;
  if (error instanceof PgorbitError) return new ClientError('08P01', error.message);
  return new ClientError('XX000', messageOf(error));
}
