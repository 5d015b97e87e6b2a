/** Locks the WAL archive of one database system, and creates the writer that suits its store. */
import { mkdir } from '../../system/paths/fs.ts';
import { OWN_MARK } from '../../engine/own-transaction.ts';
import type { RestorePoint } from '../../wal/restore-points.ts';
import { noteTimelines } from '../origins.ts';
import { claimSystem, type Writer } from '../owner.ts';
import { writePoint } from '../points.ts';
import { requireZstd } from '../pack/zstd.ts';
import { SystemFolder } from '../repository.ts';
import { watchComplete } from './complete.ts';
import { readPending, settledNames } from './pending.ts';
import type { ArchiveSource } from './session.ts';
import { StoredArchive, type StoredArchiveOptions } from './stored.ts';
import { type ArchiveWriter, FolderArchive, newestNames } from './writer.ts';
import type { Held, Store } from '../store.ts';
import type { Lifecycle } from '../../system/lifecycle.ts';

const FOLDER_PARTIAL_MS = 1_000;

export interface OpenArchiveOptions<Lock> {
  cluster: string;
  group: string;
  /** Takes the lock `key` of the store. `what` describes the holder in error messages. */
  lock: (store: Store, key: string, what: string) => Promise<Lock>;
}

/** Keeps the lock of the archive across connections. Each connection has its own writer. */
export class OpenArchive<Lock extends Held> {
  system: SystemFolder | null = null;
  held: Lock | null = null;
  readonly #options: OpenArchiveOptions<Lock>;
  #writer: ArchiveWriter | null = null;
  #complete: Lifecycle | null = null;
  #points: Promise<void> = Promise.resolve();

  constructor(options: OpenArchiveOptions<Lock>) {
    this.#options = options;
  }

  /** Closes the previous writer and locks the archive. Returns false if the lock was still held. */
  async lock(store: Store, systemIdentifier: string, writer: Writer): Promise<boolean> {
    const { cluster, group, lock } = this.#options;
    const system = SystemFolder.of(store, cluster, group, systemIdentifier);
    await this.#endWriter();
    const isHeld = this.held?.lost.aborted === false && this.system?.name === system.name;
    if (!isHeld) {
      await this.held?.release();
      this.held = null;
      await claimSystem(system, writer);
      this.held = await lock(store, system.key('archive.lock'), `the archiver of ${cluster}`);
    }
    this.system = system;
    return !isHeld;
  }

  /** To be called after lock(). Throws PgorbitError `unsafe`. */
  async noteHistory({ clusterId, history }: Writer): Promise<void> {
    await noteTimelines(this.system!, clusterId, await history());
  }

  /** Records a restore point of the present writer in the background. The WAL has it in any case. */
  notePoint(point: RestorePoint): void {
    if (point.name === OWN_MARK) return;
    const [system, { timeline, segmentSize }] = [this.system!, this.#writer!];
    this.#points = this.#points
      .then(() => writePoint(system, { timeline, segmentSize }, point))
      .catch(() => undefined);
  }

  /**
   * To be called after lock().
   * @param servers the members, one of which is the primary
   * @param options have no effect on plain files in a folder
   */
  async newWriter(
    segmentSize: number,
    servers: () => readonly ArchiveSource[],
    options: Pick<StoredArchiveOptions, 'partialMs' | 'zstd' | 'mayOvertake'> = {},
  ): Promise<ArchiveWriter> {
    const system = this.system!;
    const { store } = system;
    const { zstd = null } = options;
    const [wal, sums] = [store.local(system.key('wal')), store.local(system.key('sums'))];
    const names = await newestNames(settledNames(store, system.name));
    const pending = await readPending(store, system.name);
    // A folder that is a copy of a bucket may have marks, which only StoredArchive removes.
    const isPlain = zstd === null && store.encryption === undefined && pending.length === 0;
    if (wal === null || sums === null || !isPlain) {
      const { lost } = this.held!;
      if (zstd !== null) requireZstd();
      const partialMs = options.partialMs ?? (wal === null ? undefined : FOLDER_PARTIAL_MS);
      this.#writer = new StoredArchive({
        ...options,
        system,
        segmentSize,
        names,
        pending,
        lost,
        partialMs,
      });
    } else {
      for (const folder of [wal, sums]) await mkdir(folder, { recursive: true, mode: 0o711 });
      this.#writer = new FolderArchive(wal, sums, segmentSize, names);
    }
    this.#complete = watchComplete(system, this.#writer, servers);
    return this.#writer;
  }

  /** Resolves when nothing is written any more, and the lock is released. */
  async close(): Promise<void> {
    await this.#endWriter();
    await this.held?.release();
  }

  async #endWriter(): Promise<void> {
    await this.#complete?.stop();
    await this.#points;
    if (this.#writer instanceof StoredArchive) await this.#writer.stop();
    else this.#writer?.close();
    this.#writer = null;
  }
}
