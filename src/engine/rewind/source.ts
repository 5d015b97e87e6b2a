/**
 * Reads from the running primary over SQL (like libpq_source.c of pg_rewind). All errors are
 * PgorbitError.
 */
import { errnoOf, messageOf, PgorbitError } from '../../system/errors.ts';
import { type TimelineHistory, historyFileName, parseHistory } from '../../wal/history.ts';
import { type Lsn, formatLsn, parseLsn, segmentOffset } from '../../system/lsn.ts';
import { LONG_HEADER, SHORT_HEADER, WAL_PAGE } from '../../wal/page.ts';
import { sleep } from '../../system/lifecycle.ts';
import { type ControlData, parseControlFile } from '../control.ts';
import { isAway, type Sql } from '../sql.ts';
import type { Listing, Range } from './plan.ts';
import { refusal } from './refusal.ts';

const QUERY_TIMEOUT_MS = 60_000;
const CHECKPOINT_TIMEOUT_MS = 600_000;
/** Every answer passes through the agent, so the list of files is fetched in portions. */
const FILES_AT_ONCE = 500;

/**
 * All statements that a rewind needs. The rewind runs as PostgreSQL's account, which must not know
 * the agent's password. So it only names a statement, and the agent runs it on its own connection.
 */
const STATEMENTS = {
  state: `SELECT pg_is_in_recovery() AS recovery, current_setting('full_page_writes') AS writes`,
  segment: 'SELECT pg_walfile_name(pg_current_wal_lsn()) AS file',
  insert: 'SELECT pg_current_wal_insert_lsn()::text AS lsn',
  flush: 'SELECT pg_current_wal_flush_lsn()::text AS lsn',
  checkpoint: 'CHECKPOINT',
  exists: `SELECT (pg_stat_file('pg_wal/' || $1, true)).size IS NOT NULL AS there`,
  begin: 'BEGIN',
  commit: 'COMMIT',
  /**
   * Lists all files below the data directory, and in a tablespace only those in the folder $1. Files
   * that are deleted in the meantime have no size.
   */
  list: `
DECLARE files NO SCROLL CURSOR FOR
WITH RECURSIVE found (path, size, isdir) AS (
  SELECT name, s.size, s.isdir FROM pg_ls_dir('.', true, false) AS name, pg_stat_file(name, true) AS s
  UNION ALL
  SELECT path || '/' || name, s.size, s.isdir
  FROM found, pg_ls_dir(path, true, false) AS name, pg_stat_file(path || '/' || name, true) AS s
  WHERE found.isdir AND found.path <> 'pg_wal'
    AND (found.path !~ '^pg_tblspc/[0-9]+$' OR name = $1)
)
SELECT path, size::float8 AS size, isdir FROM found WHERE isdir IS NOT NULL`,
  fetch: `FETCH ${FILES_AT_ONCE} FROM files`,
  /** A range that has the same bytes as the one before it is not sent again. */
  read: `
SELECT repeats, CASE WHEN repeats THEN NULL ELSE encode(bytes, 'base64') END AS chunk
FROM (
  SELECT number, bytes, bytes = lag(bytes) OVER (ORDER BY number) AS repeats
  FROM (
    SELECT number, pg_read_binary_file(path, start, length, true) AS bytes
    FROM unnest($1::text[], $2::int8[], $3::int4[]) WITH ORDINALITY AS r(path, start, length, number)
    ORDER BY number
  ) AS pieces
) AS compared
ORDER BY number`,
} as const;
type Statement = keyof typeof STATEMENTS;

/** Runs one of the statements above and returns its rows. */
export type AskSource = (
  statement: Statement,
  params: readonly unknown[],
) => Promise<Record<string, unknown>[]>;

/**
 * Whether the path is inside the data directory. This must be checked, because PostgreSQL lets a
 * superuser such as the agent read files outside it too.
 */
const isBelow = (path: unknown): boolean =>
  typeof path === 'string' && !path.startsWith('/') && !path.split('/').includes('..');

/** Runs the statements on a server to which the agent is connected as a superuser. */
export function answerFrom(sql: Sql): AskSource {
  return async (statement, params) => {
    const text = Object.hasOwn(STATEMENTS, statement) ? STATEMENTS[statement] : undefined;
    const paths = statement === 'read' ? (params[0] as unknown[]) : params;
    if (text === undefined || !paths.every(isBelow))
      throw new PgorbitError('internal', `a rewind asked for ${statement} of ${paths.join(', ')}`);
    const timeoutMs = statement === 'checkpoint' ? CHECKPOINT_TIMEOUT_MS : QUERY_TIMEOUT_MS;
    return sql.query(text, params, { timeoutMs });
  };
}

/**
 * The SQLSTATEs too_many_connections, and invalid_cursor_name and no_active_sql_transaction, which
 * mean that a new session has replaced the one that was listing the files.
 */
const SESSION_LOST = /^(?:53300|34000|25P01)$/;

const isSourceAway = (error: unknown): boolean =>
  isAway(error) || SESSION_LOST.test(errnoOf(error) ?? '');

export interface WatchedSource {
  ask: AskSource;
  /** Whether `error` is due to the source's being unavailable, and so says nothing about the data. */
  explains(error: unknown): boolean;
}

/** Like answerFrom(). An error loses its code on the way through a task, so it is judged here. */
export function watchSource(sql: Sql): WatchedSource {
  const answer = answerFrom(sql);
  let wasAway = false;
  return {
    ask: (statement, params) =>
      answer(statement, params).catch((error: unknown) => {
        wasAway ||= isSourceAway(error);
        throw error;
      }),
    explains: (error) => wasAway || isSourceAway(error),
  };
}

export class RewindSource {
  readonly name: string;
  readonly #ask: AskSource;

  constructor(ask: AskSource, name: string) {
    this.#ask = ask;
    this.name = name;
  }

  /**
   * The timeline to which the source writes. The control file contains the old timeline until the
   * first checkpoint after a promotion. Throws `unsafe` if the source is in recovery, or if
   * full_page_writes is off: blocks are read while they are being written, and only full-page
   * images can repair torn ones.
   */
  async timeline(): Promise<number> {
    const [state] = await this.#query<{ recovery: boolean; writes: string }>('state');
    if (state!.recovery) throw this.#refuse('is in recovery', 'rewind to the primary');
    if (state!.writes !== 'on') throw this.#refuse('runs with full_page_writes off', 'turn it on');
    const [position] = await this.#query<{ file: string }>('segment');
    return Number.parseInt(position!.file.slice(0, 8), 16);
  }

  /** The history of the source's timeline. Throws `wal-invalid` if its file is missing. */
  async history(timeline: number): Promise<{ history: TimelineHistory; text: string }> {
    if (timeline === 1) return { history: { timeline, parents: [] }, text: '' };
    const name = historyFileName(timeline);
    const text = await this.historyText(timeline);
    if (text === null) throw refusal('wal-invalid', `${this.name} has no pg_wal/${name}`);
    return { history: parseHistory(timeline, text, `${name} of ${this.name}`), text };
  }

  /** The text of a history file, or null if it does not exist. */
  async historyText(timeline: number): Promise<string | null> {
    const [bytes] = await this.read([
      { path: `pg_wal/${historyFileName(timeline)}`, offset: 0, length: 1 << 20 },
    ]);
    return bytes?.toString('utf8') ?? null;
  }

  /** Reads the control file, and retries if a concurrent write made its checksum wrong. */
  async control(): Promise<{ data: ControlData; bytes: Buffer }> {
    for (let left = 10; ; left--) {
      const [bytes] = await this.read([{ path: 'global/pg_control', offset: 0, length: 8192 }]);
      try {
        return {
          data: parseControlFile(bytes ?? Buffer.alloc(0), `global/pg_control of ${this.name}`),
          bytes: bytes!,
        };
      } catch (error) {
        if (left === 0) throw error;
        await sleep(20);
      }
    }
  }

  /** Runs a checkpoint, which flushes everything that the source has replayed or written so far. */
  async checkpoint(): Promise<void> {
    await this.#query('checkpoint');
  }

  /** The end of the last record that the source has written. */
  async insertEnd(segmentSize: number): Promise<Lsn> {
    const [row] = await this.#query<{ lsn: string }>('insert');
    const lsn = parseLsn(row!.lsn);
    // If the last record fills a page, PostgreSQL returns the position after the next page's
    // header. A replica never reports that position as replayed before there is another record, and
    // would therefore never become consistent.
    const header = segmentOffset(lsn, segmentSize) === LONG_HEADER ? LONG_HEADER : SHORT_HEADER;
    return Number(lsn % BigInt(WAL_PAGE)) === header ? lsn - BigInt(header) : lsn;
  }

  /** How far the source's WAL is on disk. This may be within a record, at the end of a page. */
  async flushEnd(): Promise<Lsn> {
    const [row] = await this.#query<{ lsn: string }>('flush');
    return parseLsn(row!.lsn);
  }

  /**
   * Throws `wal-invalid` if the source no longer has the segment file `name`, which contains `lsn`.
   */
  async requireSegment(name: string, lsn: Lsn): Promise<void> {
    const [row] = await this.#query<{ there: boolean }>('exists', [name]);
    if (row!.there) return;
    throw refusal(
      'wal-invalid',
      `${this.name} has removed the WAL from ${formatLsn(lsn)} on, which this member needs`,
    );
  }

  /**
   * The files and folders of the source, without the contents of pg_wal.
   * @param version the name of PostgreSQL's version folder in each tablespace
   */
  async list(version: string, signal: AbortSignal): Promise<Listing> {
    const listing = new Map<string, number | null>();
    await this.#query('begin');
    await this.#query('list', [version]);
    for (;;) {
      signal.throwIfAborted();
      const rows = await this.#query<{ path: string; size: number; isdir: boolean }>('fetch');
      for (const { path, size, isdir } of rows) listing.set(path, isdir ? null : size);
      if (rows.length < FILES_AT_ONCE) break;
    }
    await this.#query('commit');
    return listing;
  }

  /**
   * Reads the given ranges. The result is shorter if the file ends earlier, and null if the file
   * does not exist.
   */
  async read(ranges: readonly Range[]): Promise<(Buffer | null)[]> {
    const columns = [
      ranges.map((range) => range.path),
      ranges.map((range) => range.offset),
      ranges.map((range) => range.length),
    ];
    const rows = await this.#query<{ repeats: boolean | null; chunk: string | null }>(
      'read',
      columns,
    );
    let bytes: Buffer | null = null;
    return rows.map(({ repeats, chunk }) => {
      if (repeats !== true) bytes = chunk === null ? null : Buffer.from(chunk, 'base64');
      return bytes;
    });
  }

  async #query<T>(statement: Statement, params: readonly unknown[] = []): Promise<T[]> {
    try {
      return (await this.#ask(statement, params)) as T[];
    } catch (cause) {
      if (cause instanceof PgorbitError) throw cause;
      throw new PgorbitError(
        'postgres-failed',
        `could not read from ${this.name}: ${messageOf(cause)}`,
        { hint: 'look at its log', cause },
      );
    }
  }

  #refuse(why: string, hint: string): PgorbitError {
    return new PgorbitError(
      'unsafe',
      `this member cannot be rewound to ${this.name}, which ${why}`,
      { hint },
    );
  }
}
