/** Saves the rows that only a later copy of a replicated table has, before a repair discards them. */
import { randomBytes } from 'node:crypto';
import { dirname, resolve } from 'node:path';
import { open, rm } from '../../../system/paths/fs.ts';
import type { Sql } from '../../../engine/sql.ts';
import { syncFolder } from '../../../system/durable.ts';
import { batchesOf, type Sessions } from './sessions.ts';
import type { StoredTable } from './tables.ts';

export interface Saved {
  file: string;
  rows: number;
}

interface Row {
  hash: string;
  text: string;
}

const BUFFER_CHARACTERS = 65_536;

/** Returns null if there are no such rows. The caller must keep writers away from the tables. */
export async function saveDiscarded(
  sessions: Sessions,
  tables: readonly StoredTable[],
): Promise<Saved | null> {
  const time = new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '');
  const name = `discarded-${time}-${randomBytes(3).toString('hex')}.jsonl`;
  const file = resolve(sessions.control.cwd, name);
  const handle = await open(file, 'wx', 0o600);
  let [rows, lines, isSaved] = [0, '', false];
  try {
    for (const table of tables)
      for await (const line of discardedOf(sessions, table)) {
        rows += 1;
        lines += `${JSON.stringify(line)}\n`;
        if (lines.length < BUFFER_CHARACTERS) continue;
        await handle.appendFile(lines);
        lines = '';
      }
    await handle.appendFile(lines);
    await handle.sync();
    await syncFolder(dirname(file));
    isSaved = rows > 0;
  } finally {
    await handle.close();
    if (!isSaved) await rm(file);
  }
  return isSaved ? { file, rows } : null;
}

async function* discardedOf(sessions: Sessions, table: StoredTable): AsyncGenerator<object> {
  const [first, ...others] = table.distribution.nodes;
  for (const node of others) {
    const [kept, replaced] = [sessions.on(first!), sessions.on(node)];
    for (const sql of [kept, replaced]) await sessions.begin(sql, 'read committed');
    for await (const { text } of surplus(
      sortedRows(sessions, replaced, table),
      sortedRows(sessions, kept, table),
    ))
      yield { database: sessions.database, table: table.name, node, row: text };
    await sessions.end(kept, replaced);
  }
}

async function* sortedRows(
  sessions: Sessions,
  sql: Sql,
  { relation }: StoredTable,
): AsyncGenerator<Row, void> {
  const texts = await sessions.asOwner(
    sql,
    relation,
    'text text',
    (rows) => `select row(t.*)::text from ${rows} t`,
  );
  const query = `select encode(sha256(textsend(text)), 'hex') collate "C" as hash, text
    from (${texts}) as rows(text) order by 1`;
  for await (const batch of batchesOf<Row>(sql, query)) yield* batch;
}

/** EXCEPT ALL for two sorted sequences. */
async function* surplus(
  rows: AsyncIterable<Row>,
  kept: AsyncIterator<Row, void>,
): AsyncGenerator<Row> {
  let other = await kept.next();
  for await (const row of rows) {
    while (!other.done && other.value.hash < row.hash) other = await kept.next();
    if (!other.done && other.value.hash === row.hash) other = await kept.next();
    else yield row;
  }
}
