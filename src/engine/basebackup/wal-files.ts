/** Writes the WAL that is streamed during a base backup to its pg_wal, one file after the other. */
import { type Lsn, segmentName, segmentOffset, segmentStart } from '../../system/lsn.ts';
import { historyFileName, type WalPoint } from '../../wal/history.ts';
import type { Sink, Tree } from './target.ts';

/** The stream of the data directory lists these folders too, but too late. */
export const WAL_FOLDERS = ['pg_wal', 'pg_wal/archive_status'] as const;

/**
 * The server names the end of a backup last, when later WAL may have arrived, and a file can't be
 * taken back. So a segment is begun only when it is known to be needed, or when this many bytes
 * wait. A backup gets WAL that it does not need only if the stream is further ahead than that.
 */
const HELD_BYTES = 32 * 1024 * 1024;
const ZEROS = Buffer.alloc(256 * 1024);

/** WAL within one segment, or the text of a history file. */
type Piece = (WalPoint & { data: Buffer }) | { timeline: number; history: Buffer };

export class WalFiles {
  readonly #tree: Pick<Tree, 'folder' | 'file'>;
  readonly #segmentSize: number;
  readonly #drained: () => Promise<void>;
  readonly #held: Piece[] = [];
  #heldBytes = 0;
  /** The segments that begin before this point are needed. */
  #needed: WalPoint;
  #isFinal = false;
  #file: { name: string; timeline: number; sink: Sink; left: number } | null = null;
  /** The size of all files that were begun. */
  bytes = 0;

  /** @param drained resolves when the tree takes more data. */
  constructor(
    tree: Pick<Tree, 'folder' | 'file'>,
    segmentSize: number,
    start: WalPoint,
    drained: () => Promise<void>,
  ) {
    this.#tree = tree;
    this.#segmentSize = segmentSize;
    this.#drained = drained;
    this.#needed = { timeline: start.timeline, lsn: start.lsn + 1n };
    for (const folder of WAL_FOLDERS) tree.folder(folder);
  }

  /** Takes the next WAL. Each timeline begins at the start of a segment. `data` is copied. */
  add({ timeline, lsn }: WalPoint, data: Buffer): void {
    for (let at = 0; at < data.length;) {
      const start = lsn + BigInt(at);
      const part = data.subarray(at, at + this.#room(start));
      at += part.length;
      if (this.#held.length === 0 && this.#take({ timeline, lsn: start, data: part })) continue;
      this.#held.push({ timeline, lsn: start, data: Buffer.from(part) });
      this.#heldBytes += part.length;
      this.#release();
    }
  }

  /** Takes a history file, before the WAL of its timeline. */
  addHistory(timeline: number, text: string): void {
    this.#held.push({ timeline, history: Buffer.from(text) });
    this.#release();
  }

  /** Declares that the backup needs the WAL up to `end`, and no segment after it. */
  endAt(end: WalPoint): void {
    this.#needed = end;
    this.#isFinal = true;
    this.#release();
  }

  /** Fills the rest of the current segment with zeros. */
  async pad(): Promise<void> {
    while (this.#file !== null) {
      this.#write(ZEROS.subarray(0, this.#file.left));
      await this.#drained();
    }
  }

  #room(lsn: Lsn): number {
    return this.#segmentSize - segmentOffset(lsn, this.#segmentSize);
  }

  #release(): void {
    while (this.#held.length > 0 && this.#take(this.#held[0]!)) {
      const piece = this.#held.shift()!;
      if ('data' in piece) this.#heldBytes -= piece.data.length;
    }
  }

  /** Writes a piece, unless it would begin a file that may not be needed. */
  #take(piece: Piece): boolean {
    if ('history' in piece || piece.timeline !== this.#file?.timeline) {
      if (!this.#isWanted(piece)) return false;
      // The previous timeline has ended within its last segment.
      while (this.#file !== null) this.#write(ZEROS.subarray(0, this.#file.left));
      if ('history' in piece) this.#begin(historyFileName(piece.timeline), 0, piece.history.length);
      else
        this.#begin(
          segmentName(piece.timeline, piece.lsn, this.#segmentSize),
          piece.timeline,
          this.#segmentSize,
        );
    }
    this.#write('history' in piece ? piece.history : piece.data);
    return true;
  }

  #isWanted(piece: Piece): boolean {
    if (!this.#isFinal && this.#heldBytes >= HELD_BYTES) return true;
    if (piece.timeline > this.#needed.timeline) return false;
    return (
      'history' in piece ||
      segmentStart(piece.lsn, this.#segmentSize) < this.#needed.lsn ||
      // A standby may have received more of a timeline than the next one continues.
      piece.timeline < this.#needed.timeline
    );
  }

  #begin(name: string, timeline: number, size: number): void {
    this.#file = { name, timeline, sink: this.#tree.file(`pg_wal/${name}`, size), left: size };
    this.bytes += size;
  }

  #write(data: Buffer): void {
    const file = this.#file!;
    file.sink.add(data);
    file.left -= data.length;
    if (file.left > 0) return;
    file.sink.end();
    this.#file = null;
    // As pg_basebackup does: an archive_command of the copy must not archive the file again.
    this.#tree.file(`pg_wal/archive_status/${file.name}.done`, 0).end();
  }
}
