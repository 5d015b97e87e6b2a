/**
 * Makes an UPDATE or DELETE report that it has its snapshot. Commits have to wait until then, but
 * not until it ends, because it may be waiting for their row locks. A notice is the only message
 * that a server sends at once, and reading a tsquery without words raises one without a function
 * of pgorbit's on the datanodes.
 */
import { runOn, runOnAll } from '../execute/answers.ts';
import type { Context, Snapshot } from '../session/context.ts';
import type { Wanted } from '../session/exchange.ts';
import { NOTHING } from '../session/request.ts';
import { SqlText } from '../plan/sql-text.ts';
import type { Relation } from '../catalog/tables.ts';
import { onAll } from '../nodes.ts';

/** The notice quotes this text in any language. */
const BLANKS = ' \t\t \t  \t';
const NOTICE = 'N'.charCodeAt(0);
const LEVEL = "'client_min_messages'";

/**
 * A condition that is true, and that PostgreSQL evaluates once, before it reads the first row. It
 * lets notices through meanwhile.
 */
const SIGNAL = `(select pg_catalog.set_config(${LEVEL}, (array[pg_catalog.current_setting(${LEVEL}),
  pg_catalog.concat(pg_catalog.left(pg_catalog.set_config(${LEVEL}, 'notice', true), 0), '${BLANKS}')::pg_catalog.tsquery::pg_catalog.text
])[1], true) is not null)`;

const isSignal = (message: Buffer): boolean =>
  message[0] === NOTICE && message.includes(BLANKS) && message.includes('\0Rparse_tsquery\0');

/** Adds the signal to the WHERE clause of an UPDATE or DELETE. */
export function withSignal(text: string): string {
  // The tokens do not include the NUL characters of placeholders, but those are in parentheses.
  const sql = new SqlText(text);
  /** After a dot, a keyword is the name of a column. */
  const clause = (from: number, ...words: string[]): number => {
    const at = sql.find(from, ...words);
    return sql.word(at - 1) === '.' ? clause(at + 1, ...words) : at;
  };
  const at = clause(0, 'where', 'returning');
  if (sql.word(at) !== 'where') return `${sql.slice(0, at)} where ${SIGNAL} ${sql.slice(at)}`;
  const end = clause(at, 'returning');
  return `${sql.slice(0, at)} where ${SIGNAL} and (${sql.slice(at + 1, end)}) ${sql.slice(end)}`;
}

/**
 * Like runOnAll(), for a result of withSignal() that is a step of `snapshot`.
 * @throws Late only after all datanodes have answered
 */
export async function runWithSignal(
  table: Relation,
  sql: string,
  wanted: Wanted,
  context: Context,
  snapshot: Snapshot,
): Promise<Buffer> {
  const { nodes } = table.distribution!;
  const lines = await onAll(nodes.map((node) => context.transaction.on(node, true)));
  let running = Promise.resolve(NOTHING);
  const begin = (): Promise<void> =>
    new Promise((resolve) => {
      const silent = new Set(nodes);
      const heard = (node: string): true => {
        silent.delete(node);
        if (silent.size === 0) resolve();
        return true;
      };
      running = runOnAll(table, sql, wanted, context, (node, text, rows, own, writes) => {
        const write = (bytes: Buffer): boolean =>
          isSignal(bytes) ? heard(node) : own.write(bytes);
        // A statement that fails, or whose condition is always false, ends without the signal.
        return runOn(node, text, rows, { ...own, write }, writes).finally(() => heard(node));
      });
      // The error is thrown below.
      running.catch(() => undefined);
    });
  try {
    await snapshot.take(
      lines.map(({ backend }) => backend),
      begin,
    );
    await snapshot.end();
  } catch (error) {
    await running;
    throw error;
  }
  return running;
}
