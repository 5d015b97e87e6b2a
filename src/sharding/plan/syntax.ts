/** Reads the statements and clauses of Postgres-XC that PostgreSQL's parser does not know. */
import type { Method } from '../catalog/distribution.ts';
import { SqlText } from './sql-text.ts';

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
      clause: DistributionClause;
      add: readonly string[];
      remove: readonly string[];
    }
  /** `options` is the rest of the statement. */
  | { kind: 'node'; action: 'CREATE' | 'ALTER' | 'DROP'; name: string; options: string }
  | { kind: 'barrier'; name: string }
  | { kind: 'group'; action: 'CREATE' | 'DROP'; name: string; nodes: readonly string[] }
  | { kind: 'execute-direct'; nodes: readonly string[]; sql: string };

/** A regular expression for an identifier, which may be quoted. */
const NAME = String.raw`(?:"(?:[^"]|"")+"|[\p{L}_][\p{L}\p{N}_$]*)`;
const NAMES = String.raw`\(?\s*(${NAME}(?:\s*,\s*${NAME})*)\s*\)?`;
const pattern = (text: string): RegExp => new RegExp(text, 'iu');

const BY = pattern(
  String.raw`\s+distribute\s+by\s+(?:(hash|modulo)\s*\(\s*(${NAME})\s*\)|(replication|round\s*robin)(?:\s*\(\s*${NAME}?\s*\))?)`,
);
const TO = pattern(String.raw`\s+to\s+(?:node\s*${NAMES}|group\s+(${NAME}))`);
const CREATE_TABLE = /^\s*create\s+(?:unlogged\s+)?table\s/i;
const ALTER_TABLE = pattern(
  String.raw`^\s*alter\s+table\s+(?:if\s+exists\s+)?(?:only\s+)?(${NAME}(?:\s*\.\s*${NAME})?)((?:\s|,)[^]*)$`,
);
const CHANGE_NODES = pattern(String.raw`\s*(add|delete)\s+node\s*${NAMES}`);
const NODE = pattern(String.raw`^\s*(create|alter|drop)\s+node\s+(?!group\s)(${NAME})`);
const BARRIER = /^\s*create\s+barrier\s+'([^']+)'\s*;?\s*$/i;
const GROUP = pattern(
  String.raw`^\s*(create|drop)\s+node\s+group\s+(${NAME})(?:\s+with\s*${NAMES})?\s*;?\s*$`,
);
const DIRECT = pattern(
  String.raw`^\s*execute\s+direct\s+on\s*${NAMES}\s*'((?:[^']|'')*)'\s*;?\s*$`,
);

const unquote = (name: string): string =>
  name.startsWith('"') ? name.slice(1, -1).replaceAll('""', '"') : name.toLowerCase();
/** Returns the identifiers in a text, without quotes. */
export const namesIn = (text = ''): string[] =>
  [...text.matchAll(new RegExp(NAME, 'gu'))].map(([name]) => unquote(name));

function takeClause(sql: string): { clause: DistributionClause; rest: string } | null {
  const by = BY.exec(sql);
  const withoutBy = sql.replace(BY, '');
  const to = TO.exec(withoutBy);
  if (by === null && to === null) return null;
  const word = (by?.[1] ?? by?.[3])?.toLowerCase().replace(/\s/g, '') ?? null;
  return {
    clause: {
      method: word as Method | null,
      column: by?.[2] === undefined ? null : unquote(by[2]),
      nodes: to?.[1] === undefined ? null : namesIn(to[1]),
      group: to?.[2] === undefined ? null : unquote(to[2]),
    },
    rest: withoutBy.replace(TO, ''),
  };
}

/**
 * Reads a statement that PostgreSQL's parser has refused. Returns null if it is not one of
 * Postgres-XC's.
 */
export function readClusterCommand(statement: string): ClusterCommand | null {
  const text = new SqlText(statement).slice(0);
  const node = NODE.exec(text);
  if (node !== null)
    return {
      kind: 'node',
      action: actionOf(node[1]!),
      name: unquote(node[2]!),
      options: text.slice(node[0].length),
    };
  const barrier = BARRIER.exec(text);
  if (barrier !== null) return { kind: 'barrier', name: barrier[1]! };
  const group = GROUP.exec(text);
  if (group !== null)
    return {
      kind: 'group',
      action: actionOf(group[1]!) as 'CREATE' | 'DROP',
      name: unquote(group[2]!),
      nodes: namesIn(group[3]),
    };
  const direct = DIRECT.exec(text);
  if (direct !== null)
    return {
      kind: 'execute-direct',
      nodes: namesIn(direct[1]),
      sql: direct[2]!.replaceAll("''", "'"),
    };
  if (CREATE_TABLE.test(text)) {
    const taken = takeClause(text);
    return taken === null ? null : { kind: 'create-table', sql: taken.rest, clause: taken.clause };
  }
  const alter = ALTER_TABLE.exec(text);
  if (alter === null) return null;
  const [, table = '', actions = ''] = alter;
  const changes = [...actions.matchAll(new RegExp(CHANGE_NODES, 'giu'))];
  const others = actions.replace(new RegExp(CHANGE_NODES, 'giu'), '');
  const taken = takeClause(others);
  if (taken === null && changes.length === 0) return null;
  // A redistribution cannot be combined with other actions.
  if (new SqlText(taken?.rest ?? others).tokens.some(({ word }) => word !== ',')) return null;
  const named = (action: string): string[] =>
    changes
      .filter(([, one]) => one!.toLowerCase() === action)
      .flatMap(([, , names]) => namesIn(names));
  return {
    kind: 'alter-table',
    table,
    clause: taken?.clause ?? { method: null, column: null, nodes: null, group: null },
    add: named('add'),
    remove: named('delete'),
  };
}

const actionOf = (word: string): 'CREATE' | 'ALTER' | 'DROP' =>
  word.toUpperCase() as 'CREATE' | 'ALTER' | 'DROP';
