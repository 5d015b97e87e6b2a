/** Recognizes the statements whose effect on the session is known without asking the server. Pure. */
import { parseSync, scanSync } from 'libpg-query';
import { quoteIdent } from '../../engine/quote.ts';
import type { Node } from './traits.ts';

export const ADVISORY_LOCKS = 'advisory locks';
export const TEMPORARY = 'temporary objects';
export const PRIVILEGED = 'a setting that it may not change itself';

/** A call whose result says what it has done. */
export type Call =
  | { kind: 'set_config'; name: string }
  | { kind: 'lock' | 'try-lock' | 'unlock' | 'unlock-all' };

/** The names of settings are in lower case. */
export type Change =
  | { kind: 'none' | 'reset-all' | 'discard-all' }
  | { kind: 'set' | 'reset'; name: string }
  /** It can only remove the state that ties a session for this reason. */
  | { kind: 'release'; tie: string }
  /** A SELECT without any clause, with an entry for each column. */
  | { kind: 'calls'; calls: readonly (Call | null)[] };

export const NO_CHANGE: Change = { kind: 'none' };

/**
 * A new DateStyle depends on the old one, a text search configuration on the search path of the moment,
 * and an encoding changes what later texts mean. The others change further settings, or are former names.
 */
const UNFOLLOWED =
  /^(?:|datestyle|default_text_search_config|client_encoding|session_authorization|seed|transaction_\w+|sort_mem|vacuum_mem)$|[^ -~]/;
const LOCKS = /^pg_(try_)?advisory_(lock|unlock|unlock_all)(?:_shared)?$/;

/**
 * For a statement that leaves state. Returns null if only the server knows the result.
 * @param leavesState whether one of these expressions does
 */
export function changeBy(
  kind: string,
  node: Node,
  leavesState: (expressions: unknown[]) => boolean,
): Change | null {
  switch (kind) {
    case 'VariableSetStmt':
      return settingChangeBy(node);
    case 'DeallocateStmt':
      return { kind: 'release', tie: 'PREPARE' };
    case 'UnlistenStmt':
      return { kind: 'release', tie: 'LISTEN' };
    case 'DiscardStmt':
      if (node['target'] === 'DISCARD_ALL') return { kind: 'discard-all' };
      return node['target'] === 'DISCARD_TEMP' ? { kind: 'release', tie: TEMPORARY } : NO_CHANGE;
    case 'SelectStmt': {
      if (Object.keys(node).some((key) => !/^(?:targetList|limitOption|op)$/.test(key)))
        return null;
      const values = (node['targetList'] as { ResTarget: { val: Node } }[]).map(
        ({ ResTarget }) => ResTarget.val,
      );
      if (values.some(expands)) return null;
      const calls = values.map(({ FuncCall: call }) => (call ? callOf(call as Node) : null));
      const rest = values.map((one, i) => (calls[i] ? (one['FuncCall'] as Node)['args'] : one));
      return leavesState(rest) ? null : { kind: 'calls', calls };
    }
    default:
      return null;
  }
}

/** Whether it is `(x).*`, which stands for any number of columns. */
const expands = ({ A_Indirection: value }: Node): boolean =>
  value !== undefined && 'A_Star' in (value as { indirection: Node[] }).indirection.at(-1)!;

function settingChangeBy({ kind, name: written = '', args = [] }: Node): Change | null {
  if (kind === 'VAR_RESET_ALL') return { kind: 'reset-all' };
  const name = String(written).toLowerCase();
  if (UNFOLLOWED.test(name)) return null;
  if (kind === 'VAR_RESET' || kind === 'VAR_SET_DEFAULT') return { kind: 'reset', name };
  const isPlain = (args as Node[]).every((one) => constantOf(one) !== undefined);
  return kind === 'VAR_SET_VALUE' && isPlain ? { kind: 'set', name } : null;
}

interface Constant {
  sval?: { sval?: string };
  ival?: { ival?: number };
  fval?: { fval: string };
  boolval?: { boolval?: boolean };
}

function constantOf(node: Node | undefined): Constant | undefined {
  const constant = node?.['A_Const'] as Constant | undefined;
  return constant !== undefined && 'isnull' in constant ? undefined : constant;
}

function callOf({ funcname, args = [] }: Node): Call | null {
  const name = (funcname as { String: { sval: string } }[])
    .map((part) => part.String.sval)
    .join('.')
    .replace(/^pg_catalog\./, '');
  const [, tries, verb] = LOCKS.exec(name) ?? [];
  if (verb === 'lock') return { kind: tries === undefined ? 'lock' : 'try-lock' };
  if (verb !== undefined) return { kind: verb === 'unlock' ? 'unlock' : 'unlock-all' };
  const [first, , last] = (args as Node[]).map(constantOf);
  const setting = first?.sval?.sval?.toLowerCase() ?? '';
  const isLasting = last?.boolval !== undefined && last.boolval.boolval !== true;
  return name === 'set_config' && isLasting && !UNFOLLOWED.test(setting)
    ? { kind: 'set_config', name: setting }
    : null;
}

/** The settings with GUC_LIST_QUOTE that a session can change. */
const LISTS_NAMES = /^(?:search_path|temp_tablespaces|\w+_preload_libraries)$/;
/** The keywordKind up to which a word needs no quotes. */
const UNRESERVED = 1;

/** Like PostgreSQL's quote_identifier(). */
function quoteIfNeeded(name: string): string {
  const isWord = /^[a-z_][a-z0-9_]*$/.test(name);
  const isPlain =
    isWord && (/\d|^public$/.test(name) || scanSync(name).tokens[0]!.keywordKind <= UNRESERVED);
  return isPlain ? name : quoteIdent(name);
}

/**
 * The value that a statement with a Change of the kind `set` assigns, as set_config() takes it. That is
 * PostgreSQL's flatten_set_variable_args().
 * @param index the statement's position in the text
 * @throws if the parser refuses the text, as it may for the syntax of another version
 */
export function valueSetBy(text: string, index: number): string {
  const { stmt } = parseSync(text).stmts![index]!;
  const { name, args } = (stmt as { VariableSetStmt: Node }).VariableSetStmt;
  const quotes = LISTS_NAMES.test(String(name).toLowerCase());
  const values = (args as Node[]).map((one) => {
    const { sval, ival, fval } = constantOf(one)!;
    if (sval === undefined) return fval?.fval ?? String(ival!.ival ?? 0);
    return quotes ? quoteIfNeeded(sval.sval ?? '') : (sval.sval ?? '');
  });
  return values.join(', ');
}
