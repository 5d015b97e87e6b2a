/** Reads the statements and clauses of Postgres-XC that PostgreSQL's parser does not know. */
import type { SelectStmt } from 'libpg-query';
import type { Method } from '../catalog/distribution.ts';
import { SqlText, type Replacement } from './sql-text.ts';
import { targetsOf, tryParse } from './tree.ts';

/** The clauses DISTRIBUTE BY and TO of a table. What they do not specify is null. */
export interface DistributionClause {
  method: Method | null;
  column: string | null;
  nodes: readonly string[] | null;
  group: string | null;
}

export type ClusterCommand =
  /** `sql` is the statement without the clauses. */
  | { kind: 'create-table'; sql: string; clause: DistributionClause }
  | {
      kind: 'alter-table';
      /** The name as it is written in the statement. */
      table: string;
      ifExists?: boolean;
      clause: DistributionClause;
      add: readonly string[];
      remove: readonly string[];
    }
  /** `options` is the rest of the statement. */
  | { kind: 'node'; action: 'CREATE' | 'ALTER' | 'DROP'; name: string; options: string }
  | { kind: 'barrier'; name: string }
  | { kind: 'group'; action: 'CREATE' | 'DROP'; name: string; nodes: readonly string[] }
  | { kind: 'execute-direct'; nodes: readonly string[]; sql: string }
  /** A form that pgorbit lacks. */
  | { kind: 'unsupported'; message: string; hint: string };

/** An identifier, which may be quoted. */
const NAME = /"(?:[^"]|"")+"|[\p{L}_][\p{L}\p{N}_$]*/gu;

const unquote = (name: string): string =>
  name.startsWith('"') ? name.slice(1, -1).replaceAll('""', '"') : name.toLowerCase();
/** Returns the identifiers in a text, without quotes. */
export const namesIn = (text = ''): string[] =>
  [...text.matchAll(NAME)].map(([name]) => unquote(name));

/** Reads tokens one after the other, so that constants and comments mean nothing. */
class Reader {
  readonly sql: SqlText;
  at = 0;

  constructor(statement: string) {
    this.sql = new SqlText(statement);
  }

  get isAtEnd(): boolean {
    return this.at >= this.sql.tokens.length;
  }

  /** Skips the words if all of them follow. */
  take(...words: string[]): boolean {
    const follow = words.every((word, i) => this.sql.word(this.at + i) === word);
    if (follow) this.at += words.length;
    return follow;
  }

  name(): string | null {
    const text = this.isAtEnd ? '' : this.sql.slice(this.at, this.at + 1);
    if (text.match(NAME)?.[0] !== text) return null;
    this.at += 1;
    return unquote(text);
  }

  /** Reads a list of names, whose parentheses are optional. */
  names(): string[] | null {
    const isOpen = this.take('(');
    const names: string[] = [];
    do {
      const name = this.name();
      if (name === null) return null;
      names.push(name);
    } while (this.take(','));
    return !isOpen || this.take(')') ? names : null;
  }

  /** Reads a string constant of any form that ends the statement. */
  lastString(): string | null {
    // A constant can continue on the next line.
    if (this.isAtEnd || this.sql.tokens.slice(this.at).some(({ word }) => word !== "'"))
      return null;
    const query = tryParse(`select ${this.sql.slice(this.at)}`);
    const value = query && targetsOf((query as { SelectStmt: SelectStmt }).SelectStmt)[0]!.val;
    return value && 'A_Const' in value ? (value.A_Const.sval?.sval ?? '') : null;
  }
}

type Clauses = Partial<
  DistributionClause & Record<'add' | 'remove', readonly string[]> & { lacking: string }
>;

/** Reads one clause. The reader's position means nothing if there is none. */
function readClause(reader: Reader): Clauses | null {
  if (reader.take('distribute', 'by')) {
    const word = reader.take('round', 'robin') ? 'roundrobin' : reader.sql.word(reader.at++);
    const isEmpty = reader.take('(', ')');
    const columns = !isEmpty && reader.sql.word(reader.at) === '(' ? reader.names() : [];
    if (columns === null) return null;
    if (columns.length > 1) return { lacking: 'DISTRIBUTE BY with several columns' };
    if (word === 'range' || word === 'shard')
      return { lacking: `DISTRIBUTE BY ${word.toUpperCase()}` };
    if (word === 'replication' || word === 'roundrobin') return { method: word };
    const [column] = columns;
    return (word === 'hash' || word === 'modulo') && column ? { method: word, column } : null;
  }
  if (reader.sql.word(reader.at - 1) === 'similar') return null;
  if (reader.take('to', 'group')) {
    const group = reader.name();
    return group === null ? null : { group };
  }
  const field = (['nodes', 'add', 'remove'] as const).find((_, i) =>
    reader.take(['to', 'add', 'delete'][i]!, 'node'),
  );
  const names = field && reader.names();
  return names ? { [field]: names } : null;
}

/** Reads the clauses outside parentheses, from the reader's position on. */
function readClauses(reader: Reader): { found: Clauses[]; rest: string; others: string[] } {
  const { sql } = reader;
  const found: Clauses[] = [];
  const cuts: Replacement[] = [];
  const others: string[] = [];
  while (!reader.isAtEnd) {
    const from = reader.at;
    const clause = sql.tokens[from]!.depth === 0 ? readClause(reader) : null;
    if (clause === null) {
      others.push(sql.word(from));
      reader.at = from + 1;
    } else {
      found.push(clause);
      cuts.push(sql.replacement(from, reader.at, ''));
    }
  }
  return { found, rest: sql.with(cuts).trimEnd(), others };
}

const unsupported = (what: string, hint: string): ClusterCommand => ({
  kind: 'unsupported',
  message: `${what} is not supported in a sharded cluster`,
  hint,
});

/** Reads a statement that has DISTRIBUTE BY or its relatives. */
function readWithClauses(reader: Reader): ClusterCommand | null {
  const { sql } = reader;
  const creates = reader.take('create', 'table') || reader.take('create', 'unlogged', 'table');
  let table: string | null = null;
  let ifExists = false;
  if (!creates && reader.take('alter', 'table')) {
    ifExists = reader.take('if', 'exists');
    reader.take('only');
    const from = reader.at;
    do if (reader.name() === null) return null;
    while (reader.take('.'));
    table = sql.slice(from, reader.at);
  }
  const { found, rest, others } = readClauses(reader);
  const { add, remove, lacking, ...given } = Object.assign({}, ...found) as Clauses;
  const clause = { method: null, column: null, nodes: null, group: null, ...given };
  const count = (...fields: string[]): number =>
    found.filter((one) => fields.some((field) => field in one)).length;
  if (found.length === 0 || count('method') > 1 || count('nodes', 'group') > 1) return null;
  if (lacking !== undefined && (creates || table !== null))
    return unsupported(lacking, 'Use HASH or MODULO with one column, ROUNDROBIN or REPLICATION.');
  if (table !== null) {
    if (others.every((word) => word === ','))
      return {
        kind: 'alter-table',
        table,
        ...(ifExists && { ifExists }),
        clause,
        add: found.flatMap((one) => one.add ?? []),
        remove: found.flatMap((one) => one.remove ?? []),
      };
    // ADD can also add a column with the name `node`.
    return count('add') === found.length && !/\badd\s+node\s*\(/i.test(sql.slice(0))
      ? null
      : unsupported('a redistribution together with other actions', 'Use two statements.');
  }
  if ((add ?? remove) !== undefined) return null;
  if (creates) return { kind: 'create-table', sql: rest, clause };
  if (!/^(?:create|explain)$/.test(others[0] ?? '')) return null;
  return others.slice(1, 3).some((word) => /^temp(?:orary)?$/.test(word))
    ? unsupported(
        'the distribution of a temporary table',
        'Leave the clause out. Temporary tables are stored on the gtm.',
      )
    : unsupported(
        'DISTRIBUTE BY or TO in this statement',
        'Use the clause in a CREATE TABLE or ALTER TABLE of its own.',
      );
}

function readNodeCommand(
  reader: Reader,
  action: 'CREATE' | 'ALTER' | 'DROP',
): ClusterCommand | null {
  const isGroup = reader.take('group');
  const name = reader.name();
  if (name === null) return null;
  if (!isGroup) return { kind: 'node', action, name, options: reader.sql.slice(reader.at) };
  const nodes = reader.take('with') ? reader.names() : [];
  return action !== 'ALTER' && nodes !== null && reader.isAtEnd
    ? { kind: 'group', action, name, nodes }
    : null;
}

const explainsDirect = (sql: SqlText): boolean =>
  sql.tokens.some((_, at) =>
    ['execute', 'direct', 'on'].every((one, i) => sql.word(at + i) === one),
  );

/**
 * Reads a statement that PostgreSQL's parser has refused. Returns null if it is not one of
 * Postgres-XC's.
 */
export function readClusterCommand(statement: string): ClusterCommand | null {
  const reader = new Reader(statement);
  for (const action of ['CREATE', 'ALTER', 'DROP'] as const)
    if (reader.take(action.toLowerCase(), 'node')) return readNodeCommand(reader, action);
  if (reader.take('create', 'barrier')) {
    if (reader.isAtEnd)
      return unsupported('a barrier without a name', "Write CREATE BARRIER 'name'.");
    const name = reader.lastString();
    return name ? { kind: 'barrier', name } : null;
  }
  if (reader.take('execute', 'direct', 'on')) {
    const nodes = reader.names();
    const sql = reader.lastString();
    return nodes === null || sql === null ? null : { kind: 'execute-direct', nodes, sql };
  }
  if (reader.take('clean', 'connection'))
    return unsupported('CLEAN CONNECTION', 'Coordinators close unused connections by themselves.');
  if (reader.take('pause', 'cluster') || reader.take('unpause', 'cluster'))
    return unsupported('pausing the cluster', 'Backups and new nodes need no pause.');
  if (reader.sql.word(0) === 'explain' && explainsDirect(reader.sql))
    return unsupported('EXPLAIN of EXECUTE DIRECT', 'Write EXPLAIN within the quotes.');
  return readWithClauses(reader);
}
