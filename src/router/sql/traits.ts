/**
 * Derives a statement's traits from PostgreSQL's own parse tree. Traits are the properties that the
 * router must know before it forwards the statement. Pure.
 */
import { changeBy, NO_CHANGE, type Change } from './changes.ts';
import { LOGIN } from './code-query.ts';
import {
  callsIn,
  COMPUTED,
  customAmong,
  DIFFER_ON_REPLICA,
  DYNAMIC,
  findingsIn,
  findingsInText,
  IN_PROCESS,
  KEEP_IN_PROCESS,
  LOADED,
  namesIn,
  RUNS_QUERY,
  SEEDED,
  settingsOf,
  type Findings,
} from './code-words.ts';
import { SOME_NAME, unfold } from './dynamic-sql.ts';
import type { Step } from '../session/transaction.ts';

export interface Traits extends Findings {
  /** What each of the text's statements does to the transaction. */
  steps: readonly Step[];
  /** The prepared statements that it names, in order. A null name stands for all of them. */
  prepared: readonly { verb: 'prepare' | 'execute' | 'deallocate'; name: string | null }[];
  /** It returns the rows of a cursor or of a prepared statement, so its columns may vary. */
  borrowsRows: boolean;
  /** It is PREPARE or DECLARE, whose query runs later. */
  postpones: boolean;
  /** It is LOCK, SET or SHOW, which evaluate no expression. */
  takesNoSnapshot: boolean;
  /** The prepared statement that it deallocates. */
  deallocates: string | 'all' | null;
  /** It names or lists prepared statements. */
  seesPrepared: boolean;
  /** It may change a setting, if only for the transaction. */
  sets: boolean;
  /** It does nothing but change settings, of which a server process may refuse one for its past. */
  setsProcessDependent: boolean;
  /** It is DISCARD ALL. */
  discards: boolean;
  /** It leaves something in the session, such as a setting or a temporary table. */
  leavesState: boolean;
  /** If it does so only in ways that the router can follow: the change by each of its statements. */
  changes: readonly Change[] | null;
  /** It may create or change code, or run code that stored-code.ts does not find. */
  defines: boolean;
  /** It may change which code an existing statement runs. */
  redefines: boolean;
  /** The functions that it drops or replaces. */
  replaces: readonly string[];
  /** It only reads, unless a function or view that it uses writes, which read-only.ts checks. */
  reads: boolean;
  /** If it only begins a transaction or sets its modes: these, as BEGIN takes them. */
  modes: readonly string[] | null;
  /** It exports or imports a snapshot, which exists on only one server. */
  sharesSnapshot: boolean;
  /** It is only a call of pg_cancel_backend() or pg_terminate_backend(), with a number or $1. */
  signals: 'cancel' | 'terminate' | null;
  /** It may run any stored code, because the names in it are not known. */
  isOpaque: boolean;
  /** The names of all functions that it calls, without their schemas. */
  functions: readonly string[];
  /** The `f` of each `t.f`, which is a column or a call. */
  fields: readonly string[];
  /** The words of code that is not parsed, each of which may be a name. */
  words: readonly string[];
  /** The tables and views that it names, without their schemas. */
  relations: readonly string[];
  /** The operators that it uses, without their schemas. */
  operators: readonly string[];
  /** The types to which it casts, without their schemas. */
  types: readonly string[];
}

/** The traits of a statement that is not even searched: it may do anything. */
export const ANYTHING: Traits = {
  steps: ['other'],
  prepared: [],
  borrowsRows: false,
  postpones: false,
  takesNoSnapshot: false,
  deallocates: null,
  seesPrepared: true,
  sets: true,
  setsProcessDependent: false,
  discards: false,
  leavesState: true,
  changes: null,
  defines: true,
  redefines: false,
  replaces: [],
  reads: false,
  modes: null,
  sharesSnapshot: false,
  signals: null,
  isOpaque: true,
  functions: [],
  fields: [],
  words: [],
  relations: [],
  operators: [],
  types: [],
  customSettings: [],
  readsSettings: [],
  hidesSettings: false,
  tie: 'a statement that is too long to be read',
  needsPrimary: true,
};

/** The traits of a FunctionCall message, by which drivers read and write large objects. */
export const FUNCTION_CALL: Traits = {
  ...ANYTHING,
  steps: ['work'],
  seesPrepared: false,
  leavesState: false,
  defines: false,
  isOpaque: false,
  tie: null,
  needsPrimary: false,
};

/** The traits of the event triggers that have run when a session begins. */
export const LOGIN_TRIGGERS: Traits = { ...FUNCTION_CALL, leavesState: true, words: [LOGIN] };

const typed = new WeakMap<Traits, Map<string, Traits>>();
const MOST_TYPED = 100;

/** Adds the user-defined types that a Parse message gives the parameters. They may run code. */
export function withTypes(traits: Traits, oids: readonly number[]): Traits {
  if (oids.length === 0) return traits;
  const known = typed.getOrInsertComputed(traits, () => new Map());
  if (known.size >= MOST_TYPED) known.clear();
  return known.getOrInsertComputed(oids.join(), () => ({
    ...traits,
    words: [...traits.words, ...oids.map((oid) => `type:${oid}`)],
  }));
}

/** currval() and lastval() depend on nextval() in the same server process. */
const SEQUENCE = 'used currval() or lastval()';
const DEFINES = /\b(?:create|alter|drop|comment|execute|perform|call)\b/i;
const USES_SEQUENCE = /\b(?:currval|lastval)"?\s*\(/i;
/** A long statement usually names its tables within this many characters. */
const HEAD_LENGTH = 500;
/** Appears in non-ASCII names if the client encoding is not UTF-8. These can't be looked up. */
const GARBLED = '\ufffd';

/** The traits of a statement that can't be parsed. */
export function traitsByWords(text: string): Traits {
  const found = findingsInText(text);
  const functions = callsIn(text);
  const tie = USES_SEQUENCE.test(text) ? SEQUENCE : null;
  return {
    ...ANYTHING,
    ...found,
    tie: found.tie ?? tie,
    functions: functions ?? [],
    defines: DEFINES.test(text),
    words: namesIn(text.slice(0, HEAD_LENGTH)),
    needsPrimary: found.needsPrimary || tie !== null || functions === null,
  };
}

export const namesAnything = (traits: Traits): boolean =>
  traits.isOpaque ||
  [
    traits.functions,
    traits.relations,
    traits.types,
    traits.operators,
    traits.fields,
    traits.words,
  ].some(({ length }) => length > 0);

export type Node = Record<string, unknown>;

export function traitsIn(statements: [string, Node][]): Traits {
  const traits = describe(statements);
  if (!traits.leavesState) return traits;
  const leavesState = (expressions: unknown[]): boolean =>
    describe([['', { expressions }]]).leavesState;
  const changes = statements.map((one) =>
    statements.length === 1 || describe([one]).leavesState
      ? changeBy(...one, leavesState)
      : NO_CHANGE,
  );
  return changes.every((one) => one !== null) ? { ...traits, changes } : traits;
}

function describe(statements: [string, Node][]): Traits {
  const functions = new Set<string>();
  const relations = new Set<string>();
  const operators = new Set<string>();
  const selected = new Set<string>();
  const words = new Set<string>();
  let hidesSettings = false;
  let writes = false;
  const customSettings = new Set<string>();
  const readsSettings: string[] = [];
  let leavesState = false;
  let tie: string | null = null;
  let needsPrimary = false;
  let isOpaque = false;
  let tellsServer = false;
  const types = new Set<string>();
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
    if (kind === 'DoStmt') {
      const body = optionOf(fields, 'as');
      const code = unfold(body);
      code.isComplete &&= /^(?:plpgsql)?$/.test(optionOf(fields, 'language'));
      const found = findingsIn(code);
      for (const name of found.customSettings) customSettings.add(name);
      for (const name of callsIn(body) ?? []) functions.add(name);
      for (const name of namesIn(`${body} ${code.text}`)) words.add(name);
      readsSettings.push(...found.readsSettings);
      tie ??= found.tie;
      hidesSettings ||= found.hidesSettings;
      // A block can't rely on nextval() of an earlier transaction without failing the first time.
      needsPrimary ||= found.needsPrimary || USES_SEQUENCE.test(body);
      isOpaque ||= code.text.includes(SOME_NAME) || body.includes(GARBLED);
    }
    for (const name of selectedBy(kind, fields)) {
      selected.add(name);
      if (BUILT_IN_CALL.test(name)) visit('FuncCall', { funcname: [{ String: { sval: name } }] });
    }
    if (kind === 'LoadStmt') tie = LOADED;
    needsPrimary ||= NEEDS_PRIMARY[kind]?.(fields) ?? false;
    if (kind === 'typeName') types.add(lastName(fields['names'] ?? []));
    writes ||= WRITES.has(kind) || fields['lockingClause'] !== undefined;
    for (const name of OPERATOR_NAMES[kind] ?? [])
      if (fields[name] !== undefined) operators.add(lastName(fields[name]));
    if (kind === 'FuncCall' || kind === 'funccall') {
      const name = lastName(fields['funcname']);
      functions.add(name);
      const setting = firstString(fields['args']).toLowerCase();
      tellsServer ||= name === 'current_setting' && TELL_THE_SERVER.has(setting);
      if (name === 'current_setting') readsSettings.push(setting);
      if (name === 'set_config') customSettings.add(setting);
      hidesSettings ||= (name === 'set_config' && setting === '') || RUNS_QUERY.test(name);
      if (RUNS_QUERY.test(name)) tie ??= DYNAMIC;
      if (name === 'set_config' && !isLocal(fields['args'])) {
        if (setting === '' && !listsSettings(statements)) tie = COMPUTED;
        leavesState = true;
      }
      if (name === 'setseed') tie = SEEDED;
      if (KEEP_IN_PROCESS.test(name)) tie = IN_PROCESS;
      if (name === 'currval' || name === 'lastval') tie ??= SEQUENCE;
    }
    if ('relname' in fields) {
      relations.add(String(fields['relname']));
      leavesState ||= fields['relpersistence'] === 't' || fields['schemaname'] === 'pg_temp';
    }
    if (kind === 'VariableSetStmt') customSettings.add(String(fields['name'] ?? '').toLowerCase());
    if (kind === 'VariableShowStmt') readsSettings.push(String(fields['name']));
    for (const [key, value] of Object.entries(fields)) visit(key, value);
  };
  for (const [kind, node] of statements) visit(kind, node);
  const steps = statements.map(([kind, node]) => stepOf(kind, node));
  const freed = prepared.find(({ verb }) => verb === 'deallocate');
  const settings = settingsOf(customSettings);
  tie ??= settings.tie;
  const names = [...functions, ...relations, ...operators, ...types];
  isOpaque ||= names.some((name) => name.includes(GARBLED) || RUNS_SQL.test(name));
  isOpaque ||= [...selected].some((name) => name.includes(GARBLED));
  needsPrimary ||= names.some((name) => DIFFER_ON_REPLICA.test(name));
  const [[firstKind = '', first = {}] = []] = statements;
  const modes = statements.map(([kind, node]) => modesOf(kind, node));
  const isPlain = !writes && !isOpaque && !tellsServer;
  return {
    steps,
    prepared,
    borrowsRows: statements.some(([kind]) => kind === 'FetchStmt' || kind === 'ExecuteStmt'),
    postpones: firstKind === 'PrepareStmt' || firstKind === 'DeclareCursorStmt',
    takesNoSnapshot: statements.every(([kind]) => /^(?:Lock|Variable|ConstraintsSet)/.test(kind)),
    deallocates: freed === undefined ? null : (freed.name ?? 'all'),
    seesPrepared: seesPrepared || relations.has('pg_prepared_statements'),
    sets: functions.has('set_config') || statements.some(([kind]) => SETS.has(kind)),
    setsProcessDependent:
      [...customSettings].some((name) => name.includes('.') || name === 'temp_buffers') &&
      statements.every(([kind]) => kind === 'VariableSetStmt' || kind === 'SelectStmt') &&
      [...names, ...selected].every((name) => name === 'set_config' || name === 'text'),
    discards: firstKind === 'DiscardStmt' && first['target'] === 'DISCARD_ALL',
    leavesState: leavesState || [...functions].some((name) => LEAVE_STATE.test(name)),
    changes: null,
    defines: statements.some(([kind, node]) =>
      kind === 'DoStmt' ? DEFINES.test(optionOf(node, 'as')) : !ORDINARY.test(kind),
    ),
    redefines: statements.some(([kind]) => REDEFINES.test(kind)),
    replaces: statements.flatMap(([kind, node]) => replacedBy(kind, node)),
    reads: isPlain && statements.length > 0 && statements.every(([kind]) => kind === 'SelectStmt'),
    modes: modes.length > 0 && !modes.includes(null) ? (modes as string[][]).flat() : null,
    sharesSnapshot:
      functions.has('pg_export_snapshot') ||
      statements.some(([, { name }]) => name === 'TRANSACTION SNAPSHOT'),
    signals: statements.length === 1 && firstKind === 'SelectStmt' ? signalOf(first) : null,
    isOpaque,
    functions: [...functions],
    fields: [...selected],
    words: [...words],
    relations: [...relations],
    operators: [...operators],
    types: [...types],
    customSettings: settings.customSettings,
    readsSettings: customAmong(readsSettings),
    hidesSettings,
    tie,
    needsPrimary:
      needsPrimary || tie !== null || [...functions].some((name) => ON_PRIMARY.test(name)),
  };
}

const ORDINARY =
  /^(?:Select|Insert|Update|Delete|Merge|Copy|Call|Explain|Transaction|Lock|Variable\w+|ConstraintsSet|DeclareCursor|Fetch|ClosePortal|Prepare|Execute|Deallocate|Discard|Listen|Unlisten|Notify)Stmt$/;
const REDEFINES =
  /^(?:View|Rule|Rename|Define|(?:Create|Alter)(?:Function|Cast|Domain|Policy|OpClass|Extension|ObjectSchema)|AlterTable)Stmt$/;
/** Built-in functions that matter here, and can be called as in `(1).pg_advisory_lock`. */
const BUILT_IN_CALL = /^(?:pg_\w+_\w+|setseed|nextval|currval|ts_stat)$/;
/** Built-in functions that change the session's state. */
const LEAVE_STATE = /^(?:pg_(?:try_)?advisory_(?:lock|unlock)(?:_shared|_all)?|setseed)$/;
/** Built-in functions that a replica runs, but whose effect other sessions would miss there. */
const ON_PRIMARY = /^pg_(?:(?:try_)?advisory_\w+|export_snapshot|(?:cancel|terminate)_backend)$/;
/** Built-in functions that read what their argument names, or run it as a query. */
export const RUNS_SQL = /^(?:\w+_to_xml\w*|ts_stat|ts_rewrite)$/;
/** The empty name stands for one that is computed. */
const TELL_THE_SERVER = new Set(['', 'in_hot_standby', 'transaction_read_only']);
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
const isHeld = ({ options }: Node): boolean => (Number(options) & WITH_HOLD) !== 0;
const NEEDS_PRIMARY: Record<string, ((node: Node) => boolean) | undefined> = {
  DeclareCursorStmt: isHeld,
  LockStmt: always,
  PrepareStmt: always,
  VariableSetStmt: ({ name }) => name === 'session_authorization',
};
const LEAVES_STATE: Record<string, ((node: Node) => boolean) | undefined> = {
  // SET TRANSACTION and SET LOCAL end with the transaction.
  VariableSetStmt: ({ is_local: local, name }) =>
    local !== true && !String(name).startsWith('TRANSACTION'),
  DeclareCursorStmt: isHeld,
  ListenStmt: always,
  UnlistenStmt: always,
  PrepareStmt: always,
  DeallocateStmt: always,
  DiscardStmt: always,
  LoadStmt: always,
  DoStmt: always,
};

/** The modes of BEGIN or SET TRANSACTION; null for any other statement. */
function modesOf(kind: string, node: Node): string[] | null {
  const isSet = kind === 'VariableSetStmt' && node['name'] === 'TRANSACTION';
  if (!isSet && stepOf(kind, node) !== 'begin') return null;
  const options = (node['options'] ?? node['args'] ?? []) as { DefElem: Node }[];
  return options.map(({ DefElem: { defname, arg } }) => {
    const { ival, sval } = (arg as { A_Const: { ival?: Node; sval?: Node } }).A_Const;
    const isOn = ival?.['ival'] === 1;
    if (defname === 'transaction_read_only') return isOn ? 'read only' : 'read write';
    if (defname === 'transaction_deferrable') return isOn ? 'deferrable' : 'not deferrable';
    return `isolation level ${String(sval?.['sval'])}`;
  });
}

/** Whether it is `SELECT set_config(name, …) FROM pg_settings`, with which pg_dump begins. */
function listsSettings(statements: [string, Node][]): boolean {
  const { targetList = [], fromClause = [] } = statements[0]![1] as {
    targetList?: { ResTarget: { val: { FuncCall?: { args?: { ColumnRef?: Node }[] } } } }[];
    fromClause?: { RangeVar?: Node }[];
  };
  const name = targetList[0]?.ResTarget.val.FuncCall?.args?.[0]?.ColumnRef?.['fields'];
  return (
    [statements, targetList, fromClause].every(({ length }) => length === 1) &&
    fromClause[0]!.RangeVar?.['relname'] === 'pg_settings' &&
    lastName(name ?? []) === 'name'
  );
}

function signalOf(select: Node): Traits['signals'] {
  const targets = (select['targetList'] ?? []) as { ResTarget: { val: { FuncCall?: Node } } }[];
  const call = targets.length === 1 ? targets[0]!.ResTarget.val.FuncCall : undefined;
  if (call === undefined || 'fromClause' in select || 'whereClause' in select) return null;
  let [pid] = (call['args'] ?? []) as (Node | undefined)[];
  while (pid?.['TypeCast'] !== undefined) pid = (pid['TypeCast'] as { arg: Node }).arg;
  if (pid?.['A_Const'] === undefined && (pid?.['ParamRef'] as Node | undefined)?.['number'] !== 1)
    return null;
  const name = lastName(call['funcname']);
  return name === 'pg_cancel_backend'
    ? 'cancel'
    : name === 'pg_terminate_backend'
      ? 'terminate'
      : null;
}

function optionOf({ args }: Node, name: string): string {
  const option = (args as { DefElem: Node }[]).find(({ DefElem }) => DefElem['defname'] === name);
  return lastName([option?.DefElem['arg']]);
}

function selectedBy(kind: string, { fields, indirection }: Node): string[] {
  if (kind !== 'ColumnRef' && kind !== 'A_Indirection') return [];
  const parts = kind === 'ColumnRef' ? (fields as Node[]).slice(1) : (indirection as Node[]);
  return parts.map((part) => lastName([part])).filter(Boolean);
}

function replacedBy(kind: string, { funcname, replace, objects }: Node): string[] {
  if (kind === 'CreateFunctionStmt') return replace === true ? [lastName(funcname)] : [];
  const dropped = (kind === 'DropStmt' ? objects : []) as { ObjectWithArgs?: Node }[];
  return dropped.flatMap(({ ObjectWithArgs: one }) => (one ? lastName(one['objname']) : []));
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
  const [first] = (args ?? []) as {
    A_Const?: { sval?: { sval?: string } };
    TypeCast?: { arg: unknown };
  }[];
  if (first?.TypeCast !== undefined) return firstString([first.TypeCast.arg]);
  return first?.A_Const?.sval?.sval ?? '';
};

/** Whether the last argument of set_config() limits the change to the transaction. */
const isLocal = (args: unknown): boolean =>
  (args as { A_Const?: { boolval?: { boolval?: boolean } } }[] | undefined)?.[2]?.A_Const?.boolval
    ?.boolval === true;
