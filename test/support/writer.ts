/**
 * A client that inserts sequential IDs in separate commits and records every acknowledgement.
 * Whatever happens to the cluster, acknowledged rows must still exist. The result of a commit that
 * was not acknowledged is unknown, and its ID is never used again.
 */
import type { Client } from 'pg';
import { Lifecycle, sleep } from '../../src/system/lifecycle.ts';
import { Acknowledgements } from './acknowledgements.ts';
import { connectToWriter, drop, type Target } from './connect.ts';

export interface WriterOptions {
  /** Called before every new connection, because members may be added and removed. */
  targets: () => readonly Target[];
  table?: string;
  /** The number of parallel sessions. The default is 1. */
  sessions?: number;
  /**
   * After this time without an answer, the result of a commit is unknown. The default is 3000 ms.
   */
  answerMs?: number;
  /** The time limit for the connections that write. The default is 500 ms. */
  connectMs?: number;
  /** The pause after each commit. Without one, the writer keeps a whole core busy. */
  pauseMs?: number;
}

export interface Verdict {
  acknowledged: number;
  /** Rows that were acknowledged but do not exist. */
  missing: number[];
  /** The number of rows that exist but were not acknowledged. */
  inDoubt: number;
}

const RETRY_MS = 10;

export class Writer {
  readonly acknowledgements = new Acknowledgements();
  /** The errors with their times. Each of them ended a connection. */
  readonly errors: { at: number; message: string }[] = [];
  readonly #options: WriterOptions;
  readonly #table: string;
  readonly #life: Lifecycle;
  #next = 1;

  private constructor(options: WriterOptions) {
    this.#options = options;
    this.#table = options.table ?? 'writer_log';
    this.#life = new Lifecycle((error) =>
      this.errors.push({ at: performance.now(), message: (error as Error).message }),
    );
  }

  /** Creates the table, dropping an old one, and starts to write. */
  static async start(options: WriterOptions): Promise<Writer> {
    const writer = new Writer(options);
    const client = await writer.#connect();
    if (client === null) throw new Error('no server accepts writes');
    await client.query(
      `drop table if exists ${writer.#table}; create table ${writer.#table} (id bigint primary key)`,
    );
    await client.end();
    for (let i = 0; i < (options.sessions ?? 1); i += 1)
      writer.#life.run('writing', (signal) => writer.#write(signal));
    return writer;
  }

  /** Stops writing after the current commits have been answered. */
  async stop(): Promise<void> {
    await this.#life.stop();
  }

  /**
   * Waits for the first acknowledgement on a connection that was opened after `time`. Throws after
   * `timeoutMs`.
   */
  async acknowledgedAfter(time: number, timeoutMs: number): Promise<number> {
    const end = performance.now() + timeoutMs;
    for (;;) {
      const found = this.acknowledgements.firstOnNewConnection(time);
      if (found !== null) return found.at;
      if (performance.now() > end)
        throw new Error(
          `no write was acknowledged within ${timeoutMs} ms; last error: ${this.errors.at(-1)?.message ?? 'none'}`,
        );
      await sleep(5);
    }
  }

  longestGap(from?: number, to?: number): { ms: number; at: number } {
    return this.acknowledgements.longestGap(from, to);
  }

  /**
   * Compares the acknowledged rows with those on the current primary. Rows that the writer adds in
   * the meantime count as not acknowledged, so stop it first.
   */
  async verify(): Promise<Verdict> {
    const acknowledged = this.acknowledgements.count;
    const client = await this.#connect();
    if (client === null)
      throw new Error('no server accepts writes, so that nothing can be verified');
    try {
      const { rows } = await client.query<{ id: string }>(`select id from ${this.#table}`);
      const present = new Set(rows.map(({ id }) => Number(id)));
      const missing = this.acknowledgements.missing(present, acknowledged);
      return { acknowledged, missing, inDoubt: present.size - (acknowledged - missing.length) };
    } finally {
      await client.end();
    }
  }

  #connect(): Promise<Client | null> {
    return connectToWriter(this.#options.targets());
  }

  async #write(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const openedAt = performance.now();
      const client = await connectToWriter(this.#options.targets(), {
        connectMs: this.#options.connectMs ?? 500,
        queryMs: this.#options.answerMs ?? 3000,
      });
      if (client === null) {
        await sleep(Math.max(RETRY_MS, this.#options.pauseMs ?? 0), signal);
        continue;
      }
      try {
        while (!signal.aborted) {
          const id = this.#next;
          this.#next += 1;
          await client.query(`insert into ${this.#table} values ($1)`, [id]);
          this.acknowledgements.add({ id, at: performance.now(), openedAt });
          if (this.#options.pauseMs !== undefined) await sleep(this.#options.pauseMs, signal);
        }
        await client.end();
      } catch (error) {
        this.errors.push({ at: performance.now(), message: (error as Error).message });
        drop(client);
      }
    }
  }
}
