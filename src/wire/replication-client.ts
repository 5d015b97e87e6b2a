/** A physical replication connection: replication commands and streams of CopyData. */
import { parseDataRow, parseError } from './backend.ts';
import { ClientConnection, UpstreamError } from './client.ts';
import type { OnPiece } from './copy-out.ts';
import { copyData, copyDone, query } from './frontend.ts';
import { REPLICATION_PARAMETERS } from './own-settings.ts';

/**
 * Whether the server does not have the requested WAL segment or history file
 * (ERRCODE_UNDEFINED_FILE).
 */
export const isMissingFile = (error: unknown): error is UpstreamError =>
  error instanceof UpstreamError && error.state === '58P01';

/**
 * The answer to a command: rows with values as text, or the beginning of a stream. `copy-out` also
 * has the rows that the server sent before the stream.
 */
export type Answer =
  | { kind: 'rows'; rows: (string | null)[][] }
  | { kind: 'copy-both' }
  | { kind: 'copy-out'; rows: (string | null)[][] };

/** The maximum length of the data in a CopyData message to the server. */
const COPY_IN_BYTES = 64 * 1024;

export class ReplicationClient extends ClientConnection {
  static override readonly parameters = {
    database: 'replication',
    replication: 'true',
    ...REPLICATION_PARAMETERS,
  };

  /** Runs one replication command. `input` is sent if the server answers with CopyInResponse. */
  async command(text: string, input: Buffer = Buffer.alloc(0)): Promise<Answer> {
    this.write(query(text));
    const rows: (string | null)[][] = [];
    let error: UpstreamError | null = null;
    for (;;) {
      const { type, payload } = await this.next();
      if (type === 'D') rows.push(parseDataRow(payload));
      else if (type === 'E') error = new UpstreamError(this.where, parseError(payload));
      else if (type === 'W') return { kind: 'copy-both' };
      else if (type === 'H') return { kind: 'copy-out', rows };
      else if (type === 'G') {
        for (let at = 0; at < input.length; at += COPY_IN_BYTES)
          this.write(copyData(input.subarray(at, at + COPY_IN_BYTES)));
        this.write(copyDone());
      } else if (type === 'Z') {
        if (error) throw error;
        return { kind: 'rows', rows };
      }
    }
  }

  /**
   * Reads the stream after the answer `copy-out`. Calls `onPiece` synchronously with the received
   * content of CopyData messages; a piece is a view of the connection's memory. Resolves to the
   * rows that follow the stream. An error thrown by `onPiece` ends the connection.
   */
  async copyOut(onPiece: OnPiece): Promise<(string | null)[][]> {
    for (;;) {
      await this.copyPieces(onPiece);
      const { type, payload } = await this.next();
      if (type === 'd') onPiece(payload, true, true);
      else if (type === 'E') throw new UpstreamError(this.where, parseError(payload));
      else if (type === 'c') return await this.afterStream();
    }
  }

  /**
   * Reads the rows that follow a stream after both sides have sent CopyDone. They describe the next
   * timeline, or the end of a backup.
   */
  async afterStream(): Promise<(string | null)[][]> {
    const rows: (string | null)[][] = [];
    for (;;) {
      const { type, payload } = await this.next();
      if (type === 'D') rows.push(parseDataRow(payload));
      else if (type === 'E') throw new UpstreamError(this.where, parseError(payload));
      else if (type === 'Z') return rows;
    }
  }
}
