/** Determines from a statement's text whether it runs on the gtm, one datanode or several nodes. */
import {
  type A_Const,
  type ColumnRef,
  type ExecuteStmt,
  type InsertStmt,
  type Node,
  type TransactionStmt,
  type TypeCast,
} from 'libpg-query';
import { literalsIn, shapeOf, traitsOf } from '../../router/sql/statement.ts';
import { ClientError } from '../../wire/server.ts';
import { citusCallIn } from '../execute/citus-functions.ts';
import { plainStatementsOf } from './code-block.ts';
import { usesNoDefinitions } from './definition-scope.ts';
import { REFERENCE_SYSTEMS } from '../catalog/gtm-rows.sql.ts';
import { keyText, nodeOf } from '../catalog/distribution.ts';
import {
  CHANGES,
  checkDefinition,
  functionsIn,
  inspect,
  nodesWithCopies,
  type Inspection,
} from './inspect.ts';
import { notSupported } from '../nodes.ts';
import { keyParameter } from '../execute/parameter.ts';
import { constantOf, pinsOf, type Key, type KeyOf, type Pin } from './pins.ts';
import { misleadingPolicies, type Misleading } from './policies.ts';
import type { Request } from '../session/request.ts';
import { callsIn, DEFINES } from '../catalog/routines.ts';
import { depthOf } from './sql-text.ts';
import { readClusterCommand } from './syntax.ts';
import { copiesOf, lockedBy } from './locked.ts';
import { isTimeFunction, mentionsTime } from './time.ts';
import { isReplicated, type Relation, type SearchPath, type Tables } from '../catalog/tables.ts';
import {
  eventsOf,
  isHeldCursor,
  kindOf,
  lastName,
  locksRows,
  nameOf,
  tryParse,
  walk,
  type Fields,
} from './tree.ts';
import { usesRowVersions } from './varying.ts';

/** What a statement that uses rows may do beside that. */
export interface Effects {
  /** Whether it may call stored code, so that it needs the guards (execute/guards.ts). */
  runsCode: boolean;
  /** Whether it calls a volatile function that can't be read, such as one in C, which may write. */
  callsOpaque?: boolean;
  /** Whether its text calls now() or a relative, or else a default does. */
  time: 'text' | 'default' | null;
  /**
   * Whether it may draw values from sequences (commit/draws.ts). With `default` they go only into rows,
   * whose commit makes them safe. With `cursor`, later statements draw them.
   */
  draws: 'now' | 'default' | 'cursor' | null;
  /** The policies that must not apply to it. */
  misleading?: readonly Misleading[];
  /** PostGIS's table of reference systems, if it may change that (execute/reference-systems.ts). */
  referenceSystems?: Relation | undefined;
}

export type Analysis =
  | { kind: 'transaction'; statement: TransactionStmt }
  | { kind: 'empty' }
  /** SET TRANSACTION. */
  | { kind: 'modes' }
  /** Runs unchanged on the gtm. */
  | (Effects & {
      kind: 'gtm';
      writes: boolean;
      /** Whether it writes only by nextval(), which no commit or rollback affects. */
      onlyDraws: boolean;
      takesAdvisoryLocks: boolean;
      /** The name of the prepared statement that it deallocates, or `all`. */
      deallocates: string | null;
    })
  /** Runs unchanged on one of `nodes` if all pins (`key = constant` conditions) select it. */
  | (Effects & {
      kind: 'routed';
      pins: readonly Pin[];
      nodes: readonly string[];
      writes: boolean;
      locksRows: boolean;
      /** Whether it locks rows of a replicated table, for which a transaction needs a plan. */
      locksCopies: boolean;
      /** Whether its result may have types whose OIDs differ between the nodes. */
      hasUserTypes: boolean;
    })
  | { kind: 'execute'; statement: ExecuteStmt }
  /** A DDL statement, which runs on the gtm and on all datanodes. */
  | { kind: 'define'; usesNoDefinitions?: boolean }
  /** A statement such as VACUUM, which runs on all nodes, but outside a transaction block. */
  | { kind: 'maintain' }
  /** A statement that only Postgres-XC has (syntax.ts). */
  | { kind: 'cluster' }
  | { kind: 'refused'; error: ClientError }
  /** Any other statement, which needs a plan (plan.ts). */
  | (Effects & {
      kind: 'planned';
      /** Set if it changes a replicated table, and the first copy can execute it as it is. */
      onFirstCopy?: { table: Relation; events: number };
    });

/** Statements that affect only the session. They run on the gtm. */
const SESSION = new Set([
  'VariableSetStmt',
  'VariableShowStmt',
  'ListenStmt',
  'UnlistenStmt',
  'NotifyStmt',
  'FetchStmt',
  'ClosePortalStmt',
  'DeallocateStmt',
  'DiscardStmt',
  'LoadStmt',
  'AlterSystemStmt',
  'PrepareStmt',
  'RefreshMatViewStmt',
]);
/** Statements that PostgreSQL always or sometimes refuses in a transaction block. */
const MAINTENANCE = new Set([
  'VacuumStmt',
  'ReindexStmt',
  'ClusterStmt',
  'CheckPointStmt',
  'CreatedbStmt',
  'DropdbStmt',
  'AlterDatabaseStmt',
  'CreateTableSpaceStmt',
  'DropTableSpaceStmt',
]);
const QUERIES = new Set(['SelectStmt', 'InsertStmt', 'UpdateStmt', 'DeleteStmt']);
/** Other statements that read or write rows. */
const USE_ROWS = new Set(['CopyStmt', 'ExplainStmt', 'DeclareCursorStmt', 'MergeStmt', 'CallStmt']);

/** A deeper statement could overflow the parser's stack, which would damage it for all sessions. */
const MAX_DEPTH = 2_000;
/** Longer statements are not kept in the cache. */
const KEPT_LENGTH = 16_384;
/** The maximum number of analyses in the cache. */
const KEPT_ANALYSES = 5_000;

/** @throws ClientError 54001 if the statement must not be parsed */
export function checkDepth(text: string): void {
  if (text.length > MAX_DEPTH && depthOf(text) > MAX_DEPTH)
    throw new ClientError('54001', 'the statement is nested too deeply for a coordinator');
}

/** Analyses the statements of one database for one search path, and caches the results. */
export class Analyst {
  readonly tables: Tables;
  readonly path: SearchPath;
  readonly #known = new Map<string, Analysis>();

  constructor(tables: Tables, path: SearchPath) {
    this.tables = tables;
    this.path = path;
  }

  /**
   * @param text one statement
   * @throws ClientError 54001 if it is nested too deeply
   */
  analyse(text: string): Analysis {
    // The cache is keyed by shape: the text with its literals replaced. Try the text itself first.
    let found = this.#known.get(text);
    if (found !== undefined) return found;
    const shape = text.length > KEPT_LENGTH ? text : shapeOf(text);
    found = this.#known.get(shape);
    // A text with parameters comes again, even if it has a literal such as Prisma's `1=1`.
    if (found !== undefined) return text.includes('$1') ? this.#keep(text, found) : found;
    checkDepth(shape);
    // Some literals matter: `float(0)` is a syntax error, and the string after DO is code.
    const statement = tryParse(shape);
    if (statement == null || 'DoStmt' in statement)
      return this.#analyse(text, tryParse(text), valueOf);
    // Appending a literal tests whether shapeOf() replaces this text's literals, so that other
    // statements share the cache entry. `shape !== text` would not do: `id = 0` is its own shape.
    const isShared = shape.length <= KEPT_LENGTH && shapeOf(`${shape} 1`).endsWith('0');
    found = this.#analyse(shape, statement, isShared ? keysIn(shape) : valueOf);
    return this.#keep(shape, found);
  }

  #keep(key: string, analysis: Analysis): Analysis {
    if (this.#known.size >= KEPT_ANALYSES) this.#known.clear();
    if (key.length <= KEPT_LENGTH) this.#known.set(key, analysis);
    return analysis;
  }

  /**
   * Returns the datanode that can execute a statement alone, or null if there is none.
   * @param used the nodes that are preferred if there is a choice
   */
  route(
    analysis: Analysis,
    request: Request,
    used?: { anyOf(nodes: readonly string[]): string },
  ): string | null {
    if (analysis.kind !== 'routed') return null;
    const { pins, nodes } = analysis;
    if (pins.length === 0) return used?.anyOf(nodes) ?? nodes[0]!;
    const node = nodeOfPins(pins, request);
    return node !== null && nodes.includes(node) ? node : null;
  }

  #analyse(text: string, statement: Node | null | undefined, keyOf: KeyOf): Analysis {
    if (statement === undefined) return { kind: 'empty' };
    if (statement === null)
      return readClusterCommand(text) === null
        ? { kind: 'refused', error: notSupported('the coordinator does not know this syntax') }
        : { kind: 'cluster' };
    try {
      return this.#classify(text, statement, keyOf);
    } catch (error) {
      if (error instanceof ClientError) return { kind: 'refused', error };
      throw error;
    }
  }

  #classify(text: string, statement: Node, keyOf: KeyOf): Analysis {
    const [kind, fields] = Object.entries(statement)[0] as [string, Fields];
    if (kind === 'TransactionStmt') return { kind: 'transaction', statement: fields };
    if (kind === 'VariableSetStmt' && fields['name'] === 'TRANSACTION') return { kind: 'modes' };
    if (kind === 'VariableSetStmt' && TRANSACTION_SETTINGS.test(String(fields['name'])))
      throw notSupported(
        `SET ${String(fields['name'])} is not supported in a sharded cluster`,
        fields['name'] === 'TRANSACTION SNAPSHOT'
          ? 'Run pg_dump without --jobs.'
          : 'Use SET TRANSACTION with READ ONLY, READ WRITE or ISOLATION LEVEL.',
      );
    if ('ExplainStmt' in statement)
      for (const one of statement.ExplainStmt.options ?? [])
        if ('DefElem' in one && /^(?:num_)?nodes$/.test(one.DefElem.defname!))
          throw notSupported(
            `the option ${one.DefElem.defname!.toUpperCase()} of EXPLAIN is not supported in a sharded cluster`,
            'Leave it out. EXPLAIN always names the nodes.',
          );
    if (SESSION.has(kind)) {
      const runsCode =
        kind === 'RefreshMatViewStmt' || (kind === 'FetchStmt' && this.tables.routines.hasCode);
      return this.#onGtm(text, [], { runsCode, time: null, draws: null });
    }
    checkDefinition(statement, this);
    if (MAINTENANCE.has(kind) || isConcurrent(statement)) return { kind: 'maintain' };
    if (kind === 'DoStmt')
      return plainStatementsOf(fields) === null ? this.#codeBlock(text) : { kind: 'define' };
    if (kind === 'CreatePublicationStmt' || kind === 'CreateSubscriptionStmt')
      throw notSupported('logical replication is not supported in a sharded cluster');
    let execute: ExecuteStmt | null = null;
    let createsTable = false;
    walk([statement], (one, inner) => {
      if (one === 'ExecuteStmt') execute = inner;
      createsTable ||= 'into' in inner || 'intoClause' in inner;
    });
    if (!QUERIES.has(kind) && !USE_ROWS.has(kind) && !createsTable && execute === null)
      return { kind: 'define', usesNoDefinitions: usesNoDefinitions(statement) };
    const found = inspect(statement, this);
    const [unknown] = found.unknown;
    if (unknown !== undefined)
      throw new ClientError('42P01', `relation "${unknown.relname}" does not exist`);
    if (execute !== null) return { kind: 'execute', statement: execute };
    const effects = effectsOf(statement, found, this.tables);
    const planned: Analysis = {
      kind: 'planned',
      ...effects,
      misleading: misleadingPolicies(statement, found.relations.values(), false, this),
    };
    if (createsTable) return kind === 'ExplainStmt' ? planned : { kind: 'define' };
    if ('CallStmt' in statement) {
      found.functions.push(lastName(statement.CallStmt.funccall?.funcname));
      this.tables.routines.check(found.functions);
      if (this.tables.routines.useSequences(found.functions)) effects.draws = 'now';
      effects.referenceSystems = referenceSystemsIn([], found.functions, this.tables);
    }
    if (kind === 'CopyStmt' || citusCallIn(statement) !== null) return planned;
    if (found.isLocal && !(effects.runsCode && isHeldCursor(statement))) {
      // The view may read distributed tables by the time that the statement has its lock.
      const writesFromView =
        (found.targets.length > 0 || this.tables.routines.writeOnGtm(found.functions)) &&
        [...found.relations.values()].some((one) => one.definition !== null);
      // Any other cursor runs when it is fetched from.
      const runsCode = (effects.runsCode || writesFromView) && kind !== 'DeclareCursorStmt';
      const time = effects.time === 'text' ? 'text' : null;
      const writes = found.targets.length > 0;
      return this.#onGtm(text, found.functions, { ...effects, runsCode, time }, writes);
    }
    return (QUERIES.has(kind) ? this.#query(statement, found, effects, keyOf) : null) ?? planned;
  }

  #onGtm(text: string, functions: string[], effects: Effects, writes = false): Analysis {
    const { routines } = this.tables;
    return {
      kind: 'gtm',
      ...effects,
      writes: writes || routines.writeOnGtm(functions),
      onlyDraws: !writes && !routines.writeOnGtm(functions.filter((name) => name !== 'nextval')),
      takesAdvisoryLocks: routines.takeAdvisoryLocks(functions),
      deallocates: /deallocate|discard/i.test(text) ? traitsOf(text).deallocates : null,
    };
  }

  /** A DO block may contain DDL, as migrations often do, but it cannot use rows of datanodes. */
  #codeBlock(text: string): Analysis {
    const { routines } = this.tables;
    routines.check(callsIn(text.replace(DDL_STATEMENT, '')));
    if (routines.mentionsTables(text.replace(DDL_STATEMENT, '').replace(CATALOG_NAME, '')))
      throw notSupported(
        'DO cannot use the rows of distributed tables, or execute dynamic SQL',
        'Send the statements of the code to the coordinator one by one.',
      );
    if (!DEFINES.test(text)) {
      const referenceSystems = referenceSystemsIn([], callsIn(text), this.tables, text);
      const effects = { runsCode: true, time: null, draws: 'now', referenceSystems } as const;
      return this.#onGtm(text, callsIn(text), effects, true);
    }
    if (/\b(?:insert\s+into|temp|temporary)\b/i.test(text))
      throw notSupported('DO cannot both execute DDL and store rows or temporary objects');
    return { kind: 'define' };
  }

  /** Returns null if no datanode can execute the statement as it is. */
  #query(statement: Node, found: Inspection, effects: Effects, keyOf: KeyOf): Analysis | null {
    const { relations, functions, targets } = found;
    const all = [...relations.values()];
    const copied = all.filter(isReplicated);
    if (all.some(({ kind }) => kind !== 'table') || this.tables.routines.needGtm(functions))
      return null;
    const returnsRows =
      !CHANGES.has(kindOf(statement)) || 'returningClause' in Object.values(statement)[0]!;
    const hasUserTypes =
      returnsRows &&
      (all.some(({ columns }) => columns.some(({ hasUserType }) => hasUserType)) ||
        this.#computesUserTypes(statement, relations));
    if (targets.some(isReplicated))
      return hasUserTypes ? null : this.#onFirstCopy(statement, found, effects);
    const pins =
      'InsertStmt' in statement
        ? this.#pinsOfInsert(statement.InsertStmt, relations, keyOf)
        : pinsOf(statement, relations, keyOf);
    if (pins?.length !== all.length - copied.length) return null;
    const locks = locksRows(statement);
    const locksCopies = locks && all.some((one) => copiesOf(one, this).length > 0);
    if (locksCopies && this.#locksCopiesWithin(statement)) return null;
    // Row locks on a replicated table conflict only on the same copy, so lock the first copy.
    // UPDATE and DELETE compare the system columns of that copy, too.
    const needsFirst = pins.length === 0 && (locks || usesRowVersions(statement));
    const nodes =
      copied.length === 0
        ? pins[0]!.distribution.nodes
        : nodesWithCopies(copied, true).slice(0, needsFirst ? 1 : undefined);
    if (nodes.length === 0) return null;
    return {
      kind: 'routed',
      ...effects,
      misleading: misleadingPolicies(statement, all, true, this),
      pins,
      nodes,
      writes: targets.length > 0,
      locksRows: locks,
      locksCopies: locksCopies && 'SelectStmt' in statement,
      hasUserTypes,
    };
  }

  /** Whether a cast, a function or a whole row may give the result a type that is not built in. */
  #computesUserTypes(statement: Node, relations: Inspection['relations']): boolean {
    const { whereClause: _, selectStmt: __, ...rest } = Object.values(statement)[0] as Fields;
    const aliases = new Set(
      [...relations.keys()].map(({ alias, relname }) => alias?.aliasname ?? relname),
    );
    let found = functionsIn(rest, this.tables).some(
      (name) => this.tables.routines.named(name).length > 0,
    );
    walk(rest, (kind, fields) => {
      const names = (fields as TypeCast).typeName?.names ?? (fields as ColumnRef).fields ?? [];
      if (kind === 'TypeCast')
        found ||= nameOf(names[0]) !== 'pg_catalog' && !USUAL_TYPES.test(lastName(names));
      if (kind === 'ColumnRef') found ||= names.length === 1 && aliases.has(lastName(names));
    });
    return found;
  }

  /** Whether a subquery locks rows of a replicated table. */
  #locksCopiesWithin(statement: Node): boolean {
    let found = false;
    walk(Object.values(statement)[0], (_, fields) => {
      if ('lockingClause' in fields)
        found ||= lockedBy(fields, this).some((one) => copiesOf(one, this).length > 0);
    });
    return found;
  }

  #onFirstCopy(
    statement: Node,
    { relations, targets }: Inspection,
    effects: Effects,
  ): Analysis | null {
    const [table, other] = targets as [Relation, Relation?];
    const isComplete = nodesWithCopies([...relations.values()], true).includes(
      table.distribution!.nodes[0]!,
    );
    let isPlain = CHANGES.has(kindOf(statement)) && other === undefined && isComplete;
    walk(
      [statement],
      (kind) => void (isPlain &&= kind !== 'LockingClause' && kind !== 'CurrentOfExpr'),
    );
    const defaults = defaultsOf(statement, table).flatMap(callsIn);
    if (!isPlain || this.tables.routines.needGtm(defaults)) return null;
    return {
      kind: 'planned',
      ...effects,
      misleading: misleadingPolicies(statement, relations.values(), true, this),
      onFirstCopy: { table, events: eventsOf(statement) },
    };
  }

  /** One datanode can execute an INSERT of one row that needs no value from the gtm. */
  #pinsOfInsert(
    { relation, cols, selectStmt: source, override }: InsertStmt,
    relations: Inspection['relations'],
    keyOf: KeyOf,
  ): Pin[] | null {
    const { columns, distribution } = relations.get(relation!)!;
    const [row, more] = (source && 'SelectStmt' in source && source.SelectStmt.valuesLists) || [];
    if (row === undefined || more !== undefined || override === 'OVERRIDING_USER_VALUE')
      return null;
    const items = 'List' in row ? row.List.items! : [];
    const names = (cols?.map((one) => ('ResTarget' in one ? one.ResTarget : {})) ?? columns).map(
      ({ name }) => name,
    );
    const itemOf = (name: string | null): Node =>
      items[names.indexOf(name ?? '')] ?? { SetToDefault: {} };
    const defaults = columns.filter(({ name }) => 'SetToDefault' in itemOf(name));
    if (this.tables.routines.needGtm(defaults.flatMap((one) => callsIn(one.default ?? ''))))
      return null;
    const key = constantOf(itemOf(distribution!.column), distribution!.family, keyOf);
    return key === null ? null : [{ distribution: distribution!, key }];
  }
}

function isConcurrent(statement: Node): boolean {
  let found = false;
  walk([statement], (_, { concurrent }) => void (found ||= concurrent === true));
  return found;
}

/** Returns the defaults of a table that a statement may evaluate. */
function defaultsOf(statement: Node, { columns }: Relation): string[] {
  let asksForDefault = false;
  walk([statement], (kind) => void (asksForDefault ||= kind === 'SetToDefault'));
  let given = columns.map(({ name }): string | undefined => name);
  if ('InsertStmt' in statement) {
    const { cols, selectStmt: source, override } = statement.InsertStmt;
    const [row] = (source && 'SelectStmt' in source && source.SelectStmt.valuesLists) || [];
    given =
      cols?.map((one) => ('ResTarget' in one ? one.ResTarget.name : '')) ??
      given.slice(0, row !== undefined && 'List' in row ? row.List.items!.length : 0);
    asksForDefault ||= override === 'OVERRIDING_USER_VALUE';
  }
  return columns.flatMap((one) =>
    asksForDefault || !given.includes(one.name) ? (one.default ?? []) : [],
  );
}

function drawsOf(statement: Node, found: Inspection, { routines }: Tables): Effects['draws'] {
  const kind = kindOf(statement);
  if (routines.useSequences(found.functions))
    return kind === 'DeclareCursorStmt' ? 'cursor' : 'now';
  const addsRows = kind !== 'UpdateStmt' && kind !== 'DeleteStmt';
  const drawing = found.targets.filter((one) => {
    if (one.kind === 'local' && (found.runsCode || one.columns.length === 0))
      return addsRows || found.runsCode;
    const defaults =
      addsRows && kind !== 'InsertStmt'
        ? one.columns.flatMap((column) => column.default ?? [])
        : defaultsOf(statement, one);
    return routines.useSequences(defaults.flatMap(callsIn));
  });
  // The commit of temporary rows flushes nothing.
  if (drawing.some(({ schema }) => schema === 'pg_temp')) return 'now';
  return drawing.length > 0 ? 'default' : null;
}

const CHANGES_REFERENCE_SYSTEMS = new RegExp(
  String.raw`\b(?:into|update|delete\s+from|copy)\s+(?:only\s+)?(?:\S+\.)?"?${REFERENCE_SYSTEMS}\b`,
  'i',
);

/** Returns PostGIS's table if it is a target, also through a view, or if the functions or the code may change it. */
function referenceSystemsIn(
  targets: readonly Relation[],
  functions: readonly string[],
  tables: Tables,
  code = '',
): Relation | undefined {
  const table = tables.referenceSystems;
  if (table === undefined) return undefined;
  if (targets.some(({ oid, definition }) => oid === table.oid || definition?.includes(table.name)))
    return table;
  return CHANGES_REFERENCE_SYSTEMS.test(`${code} ${tables.routines.codeOf(functions)}`)
    ? table
    : undefined;
}

function effectsOf(statement: Node, found: Inspection, tables: Tables): Effects {
  const { runsCode, functions, targets } = found;
  const hasDefault = targets.some((one) => defaultsOf(statement, one).some(mentionsTime));
  return {
    runsCode,
    callsOpaque: tables.routines.areOpaque(functions),
    draws: drawsOf(statement, found, tables),
    referenceSystems: referenceSystemsIn(targets, functions, tables),
    time: hasDefault ? 'default' : functions.some(isTimeFunction) ? 'text' : null,
  };
}

/** Built-in types for which the grammar has no keyword. */
const USUAL_TYPES = /^(?:text|int[248]|float[48]|bool|uuid|jsonb?|bytea|date|timestamptz)$/;
const TRANSACTION_SETTINGS = /^(?:TRANSACTION SNAPSHOT|transaction_(?:isolation|read_only))$/i;
const DDL_STATEMENT =
  /(?<=(?:;|\b(?:begin|then|else))\s*)\b(?:create|alter|drop|grant|revoke)\s[^;]*/gi;
/** A comparison such as `relname = 'orders'`, with which code looks for a table in the catalogs. */
const CATALOG_NAME = /=\s*'[\w."]+'/g;

/** Returns the value of a constant in a statement whose literals are not replaced. */
export const valueOf: KeyOf = ({ ival, fval, sval, isnull }: A_Const): Key | null => {
  if (isnull === true) return { value: null };
  if (ival !== undefined) return { value: String(ival.ival ?? 0) };
  if (fval !== undefined) return { value: fval.fval ?? '' };
  return sval === undefined ? null : { value: sval.sval ?? '' };
};

/**
 * Returns a function that finds a constant's index among the literals that shapeOf() has replaced.
 * The index is the same in all statements of this shape.
 */
function keysIn(shape: string): KeyOf {
  return (constant) => {
    if (constant.isnull === true) return { value: null };
    const at = Buffer.from(shape).toString('utf8', 0, constant.location).length;
    const negative = shape[at] === '-';
    const literals = literalsIn(shape);
    const literal = literals.findIndex((one) => one.at === at + Number(negative));
    if (literal < 0) return null;
    // Give up on a partial literal: a number such as 1.5e3, or a string continued on the next line.
    const { at: start, text } = literals[literal]!;
    return /^(?:\.|\s*')/.test(shape.slice(start + text.length)) ? null : { literal, negative };
  };
}

/** Returns the value of each pin as text; undefined if it is not known. */
function valuesOf(pins: readonly Pin[], request: Request): (string | null | undefined)[] {
  let literals: { text: string }[] | null = null;
  return pins.map(({ distribution, key }) => {
    if ('value' in key) return key.value;
    if ('parameter' in key) return keyParameter(request, key.parameter, distribution.family!);
    literals ??= literalsIn(request.text);
    const written = literals[key.literal]?.text ?? '';
    const value = written.startsWith("'") ? written.slice(1, -1).replaceAll("''", "'") : written;
    return key.negative ? `-${value}` : value;
  });
}

/** Returns the keys of a statement that has been routed, so that equal values have equal texts. */
export const keysOf = (pins: readonly Pin[], request: Request): string[] =>
  valuesOf(pins, request).map((value, i) => keyText(pins[i]!.distribution, value ?? ''));

/** Returns the datanode that all pins select, or null if they differ or a value is not known. */
function nodeOfPins(pins: readonly Pin[], request: Request): string | null {
  const values = valuesOf(pins, request);
  let node: string | null = null;
  for (let i = 0; i < pins.length; i += 1) {
    const [{ distribution }, value] = [pins[i]!, values[i]];
    const found = value === undefined ? null : nodeOf(distribution, value);
    if (found === null || (node !== null && node !== found)) return null;
    node = found;
  }
  return node;
}
