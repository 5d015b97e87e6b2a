import type { DriverName } from '../model/spec.ts';
import type { Marker } from '../contract/member-files.ts';

export interface CloneOptions {
  signal?: AbortSignal | undefined;
  /** Called with the bytes cloned so far and the total. A snapshot reports once, at its end. */
  onProgress?: ((doneBytes: number, totalBytes: number) => void) | undefined;
  /**
   * The marker of the copy, which is written before the copy gets its final name. If there is none,
   * the caller writes it afterwards.
   */
  marker?: Marker | undefined;
}

/** The options of a clone that never exists without its marker. */
export type MarkedClone = CloneOptions & { marker: Marker };

export interface CloneResult {
  /** Bytes that were copied and are therefore not shared with the source. */
  copiedBytes: number;
  /** Sentences for the user, for example about files that could not be cloned. */
  notes: string[];
}

/**
 * The operations that differ between file systems. All paths are members' folders, which belong to
 * the agent's account. The data directory `data` in them belongs to PostgreSQL's account.
 */
export interface Driver {
  readonly name: DriverName;
  /** Creates the folder `path`, whose parent exists. */
  makeFolder(path: string): Promise<void>;
  /**
   * Clones the member's folder `source` to `target` and flushes everything to disk. Files that
   * concern only the source are left out.
   */
  cloneFolder(source: string, target: string, options: CloneOptions): Promise<CloneResult>;
  /** Deletes the folder with its contents. */
  deleteFolder(path: string): Promise<void>;
}
