/** For tests: runs an archiver inside the test's process. */
import { sleep } from '../../system/lifecycle.ts';
import { parseLsn } from '../../system/lsn.ts';
import type { TestPostgres } from '../../wal/testing/postgres.ts';
import { type ArchiveEvent, runArchiver } from '../archive/archiver.ts';
import type { ArchiveSource } from '../archive/session.ts';
import type { Store } from '../store.ts';

export class TestArchiving {
  readonly events: ArchiveEvent[] = [];
  readonly #stop = new AbortController();
  readonly #ended: Promise<unknown>;
  #error: unknown = null;

  /** @param source is called before each connection, so that a test can change the source */
  constructor(
    store: Store,
    source: () => ArchiveSource,
    others: ArchiveSource[] = [],
    zstd: number | null = null,
  ) {
    this.#ended = runArchiver({
      zstd,
      store,
      cluster: 'shop',
      clusterId: 'id',
      group: 'main',
      signal: this.#stop.signal,
      find: async () => ({ source: source(), others }),
      onEvent: (event) => void this.events.push(event),
    }).catch((error: unknown) => (this.#error = error));
  }

  /** Waits for the first `wanted` event. Throws if the archiver has failed. */
  async until(wanted: (event: ArchiveEvent) => boolean): Promise<ArchiveEvent> {
    for (;;) {
      const found = this.events.find(wanted);
      if (found !== undefined) return found;
      if (this.#error !== null) throw this.#error;
      await sleep(20);
    }
  }

  async streaming(): Promise<void> {
    await this.until((event) => event.kind === 'streaming');
  }

  /** Waits until all WAL that `server` has flushed so far is archived. */
  async archived(server: TestPostgres): Promise<void> {
    const end = await server.flushed();
    await this.until((event) => event.kind === 'archived' && parseLsn(event.lsn) >= end);
  }

  /** Throws if the archiver has failed. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#ended;
    if (this.#error !== null) throw this.#error;
  }
}
