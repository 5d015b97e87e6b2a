/**
 * Derives a statement's traits from PostgreSQL's own parse tree. Traits are the properties that the
 * router must know before it forwards the statement.
 */
import { loadModule, parseSync } from 'libpg-query';
import type { Step } from './transaction.ts';

export interface Traits {
  /** What each of the text's statements does to the transaction. */
  steps: readonly Step[];
  /** The prepared statements that it names, in order. A null name stands for all of them. */
  prepared: readonly { verb: 'prepare' | 'execute' | 'deallocate'; name: string | null }[];
  /** It returns the rows of a cursor or of a prepared statement, so its columns may vary. */
  borrowsRows: boolean;
  /** The prepared statement that it deallocates. */
  deallocates: string | 'all' | null;
  /** It names or lists prepared statements. */
  seesPrepared: boolean;
  /** It may change a setting, if only for the transaction. */
  sets: boolean;
  /** It changes a setting whose name is computed. */
  setsUnknown: boolean;
  /** It leaves something in the session, such as a setting or a temporary table. */
  leavesState: boolean;
  /** It may create or change code, or run code that stored-code.ts does not find. */
  defines: boolean;
  /** It only reads, unless a function or view that it uses writes, which read-only.ts checks. */
  reads: boolean;
  /** It begins a transaction that can't write. */
  beginsReadOnly: boolean;
  /** It calls currval() or lastval(), which depend on nextval() in the same server process. */
  needsSequence: boolean;
  /** The names of all functions that it calls, without their schemas. */
  functions: readonly string[];
  /** The tables and views that it names, without their schemas. */
  relations: readonly string[];
  /** The operators that it uses, without their schemas. */
  operators: readonly string[];
  /** Settings of the form `app.tenant` that it changes: `pg_settings` does not show them. */
  customSettings: readonly string[];
}

/** The traits of a statement that is not parsed: it may do anything. */
const ANYTHING: Traits = {
  steps: ['other'],
  prepared: [],
  borrowsRows: false,
  deallocates: null,
  seesPrepared: true,
  sets: true,
  setsUnknown: false,
  leavesState: true,
  defines: true,
  reads: false,
  beginsReadOnly: false,
  needsSequence: false,
  functions: [],
  relations: [],
  operators: [],
  customSettings: [],
};

/** The traits of a FunctionCall message, by which drivers read and write large objects. */
export const FUNCTION_CALL: Traits = {
  ...ANYTHING,
  steps: ['work'],
  seesPrepared: false,
  leavesState: false,
  defines: false,
};

/** Longer texts are not parsed. */
export const PARSED_BYTES = 64 * 1024;
const KEPT_SHAPES = 5_000;
const KEPT_CHARACTERS = 4_000_000;
let knownCharacters = 0;
const known = new Map<string, Traits>();

/** Loads the parser, which traitsOf() needs. */
export const loadParser = loadModule;

/** Returns the traits of the statement from `from` to `end`, which may not have arrived completely. */
export function traitsAt(bytes: Buffer, from: number, end: number): Traits {
  const readable = from <= end && end < bytes.length && end - from <= PARSED_BYTES;
  return traitsOf(readable ? bytes.toString('utf8', from, end) : null);
}

/** @param text the text of a Query or Parse message, or null if it is longer than PARSED_BYTES */
export function traitsOf(text: string | null): Traits {
  if (text === null) return ANYTHING;
  const shape = shapeOf(text);
  let traits = known.get(shape);
  if (traits === undefined) {
    traits = parse(shape);
    if (known.size >= KEPT_SHAPES || knownCharacters > KEPT_CHARACTERS) {
      known.clear();
      knownCharacters = 0;
    }
    knownCharacters += shape.length;
    known.set(shape, traits);
  }
  return traits;
}

/**
 * Matches strings, numbers (but not $1), and quoted names (group 1). Group 2 matches where removing
 * literals is unsafe: syntax that changes the meaning of later quotes, such as a comment, and
 * set_config(), whose argument names a setting.
 */
const LITERALS =
  /'(?:[^'\\]|'')*'|("(?:[^"]|"")*")|(?<![$\u0080-\uffff])\b\d+(?:\.\d+)?\b|(--|\/\*|\$[\w\u0080-\uffff]*\$|\\|\b(?:e|x|b|u&)'|set_config)/gi;

/**
 * Returns the statement's shape: its text with each string replaced by '' and each number by 0.
 * Statements with the same shape are parsed only once.
 */
export function shapeOf(text: string): string {
  let shape = '';
  let from = 0;
  for (let match = LITERALS.exec(text); match !== null; match = LITERALS.exec(text)) {
    if (match[2] !== undefined) {
      LITERALS.lastIndex = 0;
      return text;
    }
    if (match[1] !== undefined) continue;
    shape += text.slice(from, match.index) + (text[match.index] === "'" ? "''" : '0');
    from = LITERALS.lastIndex;
  }
  return shape + text.slice(from);
}

/** The strings and numbers that shapeOf() replaces, as they are written, with their offsets. */
export function literalsIn(text: string): { at: number; text: string }[] {
  const found: { at: number; text: string }[] = [];
  // matchAll() would copy the regular expression for each statement.
  for (let match = LITERALS.exec(text); match !== null; match = LITERALS.exec(text))
    if ((match[1] ?? match[2]) === undefined) found.push({ at: match.index, text: match[0] });
  return found;
}

type Node = Record<string, unknown>;

/** Everything that can make a parse tree one level deeper. */
const NESTS =
  /[-+*/<>=~!@#%^&|`?([]|::|\b(?:union|except|intersect|join|not|is|isnull|notnull|collate|at|case)\b/gi;
const MOST_NESTS = 2_000;

/**
 * Whether the parser's stack is certainly large enough for the statement. Each overflow leaks
 * memory, and after a few dozen the parser fails permanently.
 */
const isShallow = (text: string): boolean => (text.match(NESTS)?.length ?? 0) <= MOST_NESTS;

/**
 * Matches the custom settings that a function body changes. The pattern is used both in JavaScript
 * and in SQL, so it must mean the same in both.
 */
export const SETS_CUSTOM = String.raw`(?:set\s+(?:session\s+)?"?|set_config\s*\(\s*'+)(\w+(?:\.\w+)+)`;

function parse(text: string): Traits {
  if (!isShallow(text)) return ANYTHING;
  try {
    return traitsIn(
      (parseSync(text).stmts ?? []).flatMap(
        ({ stmt }) => Object.entries(stmt ?? {}) as [string, Node][],
      ),
    );
  } catch {
    // A syntax error, or syntax of another version of PostgreSQL.
    return ANYTHING;
  }
}

function traitsIn(statements: [string, Node][]): Traits {
  const functions = new Set<string>();
  const relations = new Set<string>();
  const operators = new Set<string>();
  let writes = false;
  const customSettings = new Set<string>();
  let leavesState = false;
  let setsUnknown = false;
  let seesPrepared = false;
  const prepared: Traits['prepared'][number][] = [];
  const visit = (kind: string, node: unknown): void => {
    if (node === null || typeof node !== 'object') return;
    if (Array.isArray(node)) return node.forEach((one) => visit('', one));
    const fields = node as Node;
    leavesState ||= LEAVES_STATE[kind]?.(fields) ?? false;
    const verb = VERBS[kind];
    seesPrepared ||= verb !== undefined || kind === 'DoStmt';
    if (verb !== undefined && (kind !== 'DiscardStmt' || fields['target'] === 'DISCARD_ALL'))
      prepared.push({ verb, name: (fields['name'] as string | undefined) ?? null });
    // The name of a temporary function or type is qualified with pg_temp.
    leavesState ||= kind === 'String' && fields['sval'] === 'pg_temp';
    if (kind === 'DefElem' && fields['defname'] === 'as')
      for (const [, name] of lastName([fields['arg']]).matchAll(new RegExp(SETS_CUSTOM, 'gi')))
        customSettings.add(name!);
    writes ||= WRITES.has(kind) || fields['lockingClause'] !== undefined;
    for (const name of OPERATOR_NAMES[kind] ?? [])
      if (fields[name] !== undefined) operators.add(lastName(fields[name]));
    if (kind === 'FuncCall' || kind === 'funccall') {
      const name = lastName(fields['funcname']);
      functions.add(name);
      if (name === 'set_config' && !isLocal(fields['args'])) {
        const setting = firstString(fields['args']);
        customSettings.add(setting);
        setsUnknown ||= setting === '';
        leavesState = true;
      }
    }
    if ('relname' in fields) {
      relations.add(String(fields['relname']));
      leavesState ||= fields['relpersistence'] === 't' || fields['schemaname'] === 'pg_temp';
    }
    if (kind === 'VariableSetStmt') customSettings.add(String(fields['name'] ?? ''));
    for (const [key, value] of Object.entries(fields)) visit(key, value);
  };
  for (const [kind, node] of statements) visit(kind, node);
  const steps = statements.map(([kind, node]) => stepOf(kind, node));
  const freed = prepared.find(({ verb }) => verb === 'deallocate');
  return {
    steps,
    prepared,
    borrowsRows: statements.some(([kind]) => kind === 'FetchStmt' || kind === 'ExecuteStmt'),
    deallocates: freed === undefined ? null : (freed.name ?? 'all'),
    seesPrepared: seesPrepared || relations.has('pg_prepared_statements'),
    sets: functions.has('set_config') || statements.some(([kind]) => SETS.has(kind)),
    setsUnknown,
    leavesState: leavesState || [...functions].some((name) => LEAVE_STATE.test(name)),
    defines: statements.some(([kind]) => !ORDINARY.test(kind)),
    reads: !writes && statements.length > 0 && statements.every(([kind]) => kind === 'SelectStmt'),
    beginsReadOnly: steps.length === 1 && steps[0] === 'begin' && isReadOnly(statements[0]![1]),
    needsSequence: functions.has('currval') || functions.has('lastval'),
    functions: [...functions],
    relations: [...relations],
    operators: [...operators],
    customSettings: [...customSettings].filter((name) => name.includes('.')),
  };
}

const ORDINARY =
  /^(?:Select|Insert|Update|Delete|Merge|Copy|Call|Explain|Transaction|Lock|Variable\w+|ConstraintsSet|DeclareCursor|Fetch|ClosePortal|Prepare|Execute|Deallocate|Discard|Listen|Unlisten|Notify)Stmt$/;
/** Built-in functions that change the session's state. */
const LEAVE_STATE = /^(?:pg_(?:try_)?advisory_(?:lock|unlock)(?:_shared|_all)?|setseed)$/;
const SETS = new Set(['VariableSetStmt', 'DiscardStmt', 'DoStmt', 'CallStmt']);
const VERBS: Record<string, Traits['prepared'][number]['verb'] | undefined> = {
  PrepareStmt: 'prepare',
  ExecuteStmt: 'execute',
  DeallocateStmt: 'deallocate',
  DiscardStmt: 'deallocate',
};
const WRITES = new Set([
  'InsertStmt',
  'UpdateStmt',
  'DeleteStmt',
  'MergeStmt',
  'intoClause',
  'lockingClause',
  // A TABLESAMPLE method is a function that read-only.ts does not check, so assume that it writes.
  'RangeTableSample',
]);
/** The fields in which nodes name their operators. */
const OPERATOR_NAMES: Record<string, readonly string[] | undefined> = {
  A_Expr: ['name'],
  SubLink: ['operName'],
  SortBy: ['useOp'],
};

const always = (): boolean => true;
/** CURSOR_OPT_HOLD in PostgreSQL's nodes/parsenodes.h. */
const WITH_HOLD = 0x20;
const LEAVES_STATE: Record<string, ((node: Node) => boolean) | undefined> = {
  // SET TRANSACTION and SET LOCAL end with the transaction.
  VariableSetStmt: ({ is_local: local, name }) => local !== true && name !== 'TRANSACTION',
  DeclareCursorStmt: ({ options }) => (Number(options) & WITH_HOLD) !== 0,
  ListenStmt: always,
  UnlistenStmt: always,
  PrepareStmt: always,
  DeallocateStmt: always,
  DiscardStmt: always,
  LoadStmt: always,
  DoStmt: always,
};

/** Whether BEGIN says READ ONLY. A replica refuses the isolation level SERIALIZABLE. */
function isReadOnly({ options }: Node): boolean {
  const modes = new Set(
    ((options ?? []) as { DefElem: Node }[]).map(({ DefElem: { defname, arg } }) => {
      const { ival, sval } = (arg as { A_Const: { ival?: Node; sval?: Node } }).A_Const;
      return `${String(defname)}=${String(ival?.['ival'] ?? sval?.['sval'] ?? 0)}`;
    }),
  );
  return modes.has('transaction_read_only=1') && !modes.has('transaction_isolation=serializable');
}

const TRANSACTION_STEPS: Record<string, Step | undefined> = {
  TRANS_STMT_BEGIN: 'begin',
  TRANS_STMT_START: 'begin',
  TRANS_STMT_COMMIT: 'commit',
  TRANS_STMT_PREPARE: 'commit',
  TRANS_STMT_ROLLBACK: 'rollback',
  TRANS_STMT_ROLLBACK_TO: 'rollback-to',
  TRANS_STMT_SAVEPOINT: 'work',
  TRANS_STMT_RELEASE: 'work',
};

function stepOf(kind: string, node: Node): Step {
  if (kind !== 'TransactionStmt')
    return ORDINARY.test(kind) && kind !== 'CallStmt' && kind !== 'DiscardStmt' ? 'work' : 'other';
  const step = TRANSACTION_STEPS[String(node['kind'])] ?? 'other';
  return node['chain'] === true && (step === 'commit' || step === 'rollback')
    ? `${step}-chain`
    : step;
}

const lastName = (names: unknown): string => {
  const last = (names as { String?: { sval?: string } }[]).at(-1);
  return last?.String?.sval ?? '';
};

const firstString = (args: unknown): string => {
  const [first] = (args ?? []) as { A_Const?: { sval?: { sval?: string } } }[];
  return first?.A_Const?.sval?.sval ?? '';
};

/** Whether the last argument of set_config() limits the change to the transaction. */
const isLocal = (args: unknown): boolean =>
  (args as { A_Const?: { boolval?: { boolval?: boolean } } }[] | undefined)?.[2]?.A_Const?.boolval
    ?.boolval === true;
