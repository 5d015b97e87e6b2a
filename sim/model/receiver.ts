/**
 * The model of a WAL receiver. It writes, flushes and acknowledges received WAL in three separate
 * events, in this order. After SIGTERM, it continues to run for a moment.
 */
import { Violation } from '../kernel/violation.ts';
import type { Server } from './server.ts';
import type { Stream } from './stream.ts';
import { segmentStart, timelineOf, type WalRecord } from './wal.ts';

/** What PostgreSQL logs if its upstream can't continue its WAL. */
export const REFUSALS = {
  removed:
    'FATAL:  could not receive data from WAL stream: ERROR:  requested WAL segment 000000010000000000000001 has already been removed',
  forked:
    'LOG:  new timeline 2 forked off current database system timeline 1 before current recovery point 0/1',
  ahead:
    'FATAL:  could not receive data from WAL stream: ERROR:  requested starting point 0/2 is ahead of the WAL flush position of this server 0/1',
  'behind-timeline': 'FATAL:  highest timeline 1 of the primary is behind recovery timeline 2',
};

export class Receiver {
  readonly server: Server;
  /** Null until the connection is established. */
  stream: Stream | null = null;
  /** The port of the upstream, and the application_name of this receiver. */
  readonly port: number;
  readonly name: string;
  /**
   * The result of pg_last_wal_receive_lsn(). After a new connection, this is the start of a
   * segment, even if there is more WAL on disk.
   */
  received: number;
  ended = false;

  constructor(server: Server, port: number, name: string) {
    this.server = server;
    this.port = port;
    this.name = name;
    this.received = segmentStart(server.data.wal.length);
    server.receiver = this;
  }

  /**
   * Called when the connection is established. The receiver's first report confirms only WAL that
   * has been both flushed and replayed.
   */
  streams(stream: Stream): void {
    this.stream = stream;
    stream.acknowledge(
      Math.min(this.server.replayed, this.server.data.flushed),
      this.server.replayed,
    );
    stream.pump();
  }

  take(stream: Stream, from: number, records: readonly WalRecord[]): void {
    const { server } = this;
    if (this.ended || this.stream !== stream || !server.alive) return;
    const { wal } = server.data;
    if (from > wal.length)
      throw new Violation(
        'gap',
        `${server.member} receives WAL from ${from} on, but has WAL only up to ${wal.length}`,
      );
    const known = wal.slice(from);
    const common = Math.min(known.length, records.length);
    if (common > 0 && known[common - 1] !== records[common - 1]) {
      // The upstream switched to a new timeline before the end of this WAL. Its WAL sender stops at
      // that point.
      if (known[common - 1]!.timeline !== records[common - 1]!.timeline) {
        server.log(REFUSALS.forked);
        return this.end();
      }
      throw new Violation(
        'diverged',
        `${server.member} continues from WAL that differs from its own, so that timeline ${timelineOf(wal)} was created twice`,
      );
    }
    for (let i = known.length; i < records.length; i += 1) wal.push(records[i]!);
    if (!server.world.rules.flushFirst) stream.acknowledge(wal.length, server.replayed);
    server.flush();
  }

  /** More WAL has been flushed and can be acknowledged. */
  flushed(): void {
    const { data, replayed } = this.server;
    this.received = Math.max(this.received, data.flushed);
    if (!this.ended) this.stream?.acknowledge(data.flushed, replayed);
  }

  /** Stops the receiver, which acknowledges nothing more. Written WAL is still flushed. */
  end(silently = false): void {
    if (this.ended) return;
    this.ended = true;
    const { server } = this;
    if (server.receiver === this) server.receiver = null;
    if (server.alive && server.reachesImage && !server.world.disksFull.has(server.member))
      server.data.flushed = server.data.wal.length;
    this.stream?.closeByReceiver(silently);
  }

  lost(stream: Stream): void {
    if (this.stream === stream) this.end();
  }
}
