/**
 * The destination of a base backup: a folder of this machine (folder-target.ts), or another store
 * that receives the files as they arrive.
 */

export interface BackupTarget {
  /** The name of the destination, for messages. */
  readonly where: string;
  /** If the destination stores only files, the folders are recorded here. */
  readonly folders?: string[];
  /** Prepares the destination. Throws if it is not empty. */
  prepare(): Promise<void>;
  /** Starts writing. Calls `onWritten` when the backlog shrinks, `onFailure` on the first error. */
  open(onWritten: () => void, onFailure: (error: unknown) => void): Tree;
  /** Resolves when everything written is durable. */
  sync(): Promise<void>;
  /** Writes the manifest, which comes last. */
  seal(manifest: Buffer): Promise<void>;
}

/** Writes files and folders. Paths are relative, with one character for each byte (Latin-1). */
export interface Tree {
  /**
   * The source is paused when the backlog reaches `most`, and resumed when it has fallen to
   * `resume`.
   */
  readonly limits: { most: number; resume: number };
  /** Bytes that wait to be written, plus a fixed amount for each open file. */
  readonly backlog: number;
  folder(path: string): void;
  /** Starts a new file of the given size. */
  file(path: string, size: number): Sink;
  /** Resolves when every file is closed. */
  settled(): Promise<void>;
  /** Stops writing. Files that are still open are closed as they are. */
  abandon(): void;
}

/** Receives the contents of one file. A piece is valid only until the call returns. */
export interface Sink {
  add(piece: Buffer): void;
  end(): void;
}
