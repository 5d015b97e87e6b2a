/**
 * Keeps the copies of a replicated table equal. A statement runs on the first copy alone, so that its
 * triggers and volatile functions run once, and its row locks decide the order of writers. The other
 * copies then store the rows that it has changed, and check their own foreign keys.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { parseDataRow, parseError } from '../../wire/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import { query } from '../../wire/frontend.ts';
import { ClientError } from '../../wire/server.ts';
import { APPLY, COPY_SETTING, REPORT } from '../catalog/copies.sql.ts';
import { COMPUTES_ROWS } from '../catalog/definitions.sql.ts';
import { fullName, isReplicated, lookUp, type Relation, type Tables } from '../catalog/tables.ts';
import { notSupported, onAll } from '../nodes.ts';
import {
  fieldsOf,
  namedFor,
  statementForRow,
  statementsFor,
  withMoves,
  type Applying,
  type RowChange,
} from '../plan/row-changes.ts';
import type { Context } from '../session/context.ts';
import { bind, execute, parse, SYNC } from '../session/exchange.ts';
import { NOTHING } from '../session/request.ts';
import { parseTag } from './answers.ts';
import { exactly } from './exact-text.ts';
import {
  dropStandIn,
  hasEqualCopies,
  isUpgraded,
  standInForCopy,
  withChildren,
} from './stand-ins.ts';

/** The first copy waits while reports of this size are stored, which bounds the memory. */
const BATCH_BYTES = 8 * 1024 * 1024;
const NOTICE = 'N'.charCodeAt(0);
const IS_REPORT = Buffer.from(`\0C${REPORT}\0`);
const IS_DELETION = Buffer.from('\0MDELETE\0');
const HEAD = 5;
const RETURNS_OTHER = /\breturn\b(?!\s+(?:new|old)\s*;)|\bnew\s*:?=/i;
const AS_OTHER = `set local ${COPY_SETTING} = 'other'`;
/** The most characters of a row whose values are sent as constants. */
const SHORT_ROW = 4096;

/** @param named a table whose schema the role can use. A cast is planned faster than a query. */
const oidOf = (table: Relation, named: Relation | null = table): string =>
  table.schema === named?.schema
    ? `${quoteLiteral(fullName(table))}::pg_catalog.regclass::pg_catalog.oid`
    : lookUp(table);
/** @param tables the first is the one that the statement names */
const oidsOf = (tables: readonly Relation[]): string =>
  `array[${tables.map((one) => oidOf(one, tables[0])).join(', ')}]::pg_catalog.oid[]`;
const hasCopies = (table: Relation): boolean =>
  isReplicated(table) && table.distribution!.nodes.length > 1;

/** The lock that writers share on the first copy, as in pgxc_begin_change(). */
function lockOf(oid: string, isExclusive: boolean, waits = true): string {
  const key = `coalesce(pg_catalog.pg_partition_root(${oid})::pg_catalog.oid, ${oid})::pg_catalog.int8`;
  return `select pg_catalog.pg_${waits ? '' : 'try_'}advisory_xact_lock${isExclusive ? '' : '_shared'}(${key})`;
}

/** A view or a foreign key can lead to a schema that the role cannot use. The search path has none. */
const reachedOid = (table: Relation, { analyst }: Context): string =>
  oidOf(table, analyst().path.schemas.includes(table.schema) ? table : null);

/** Like lockCopies(), but returns false instead of waiting. */
export async function tryLockCopies(
  table: Relation,
  isExclusive: boolean,
  context: Context,
): Promise<boolean> {
  const { backend } = await context.transaction.on(table.distribution!.nodes[0]!);
  return (await backend.run(lockOf(reachedOid(table, context), isExclusive, false)))[0]![0] === 't';
}

export async function lockCopies(
  table: Relation,
  isExclusive: boolean,
  context: Context,
): Promise<void> {
  const { backend } = await context.transaction.on(table.distribution!.nodes[0]!);
  await backend.run(lockOf(reachedOid(table, context), isExclusive));
}

/** The privileges with which the other copies store each kind of change. */
const NEEDED: Record<string, readonly string[]> = {
  INSERT: ['insert'],
  UPDATE: ['select', 'update'],
  CASCADE: ['select', 'update'],
  DELETE: ['select', 'delete'],
};

/** Returns a query for the privileges that the role has on all rows and columns of each table. */
function rightsOn(tables: readonly Relation[]): string {
  const [table, other] = tables as [Relation, Relation?];
  // A query without FROM is planned several times faster.
  if (other === undefined) return `select ${rightsOf(oidOf(table), quoteLiteral(table.schema))}`;
  const schemas = tables.map(({ schema }) => quoteLiteral(schema));
  return `select ${rightsOf('id', 'schema')}
    from rows from (pg_catalog.unnest(${oidsOf(tables)}), pg_catalog.unnest(array[${schemas.join(', ')}])) as tables(id, schema)`;
}

function rightsOf(oid: string, schema: string): string {
  const held = ['select', 'insert', 'update', 'delete'].map(
    (one) => `case when pg_catalog.has_table_privilege(${oid}, '${one}') then '${one}' end`,
  );
  return `case when pg_catalog.has_schema_privilege(${schema}, 'usage') and not pg_catalog.row_security_active(${oid})
    then pg_catalog.concat(${held.join(', ')}) end`;
}

/**
 * Runs a statement that all copies execute, and that none reports.
 * @param changed the tables that must have no triggers that compute rows
 */
async function onEachCopy(
  changed: readonly Relation[],
  isExclusive: boolean,
  context: Context,
  run: () => Promise<Buffer>,
): Promise<Buffer> {
  const [table] = changed as [Relation];
  await lockCopies(table, isExclusive, context);
  const lines = await onAll(
    table.distribution!.nodes.map((node) => context.transaction.on(node, true)),
  );
  await onAll(lines.map(({ backend }) => backend.run(`set local ${COPY_SETTING} = ''`)));
  const end = await run();
  // The statement may have waited for CREATE TRIGGER.
  const found = await lines[0]!.backend.run(
    `select from pg_catalog.pg_trigger where tgrelid = any (${oidsOf(changed)}) and tgenabled <> 'D' and ${COMPUTES_ROWS}`,
  );
  if (found.length > 0) throw copiesDiffer(table);
  return end;
}

/** What a datanode has confirmed on a connection, for as long as the role and the definitions stay. */
const confirmed = new WeakMap<
  Backend,
  { state: unknown; tables: Tables; facts: Map<string, boolean> }
>();

function factsOf(backend: Backend, { analyst }: Context): Map<string, boolean> {
  const [{ state }, { tables }] = [backend, analyst()];
  let known = confirmed.get(backend);
  if (known?.state !== state || known?.tables !== tables)
    confirmed.set(backend, (known = { state, tables, facts: new Map() }));
  return known.facts;
}

/**
 * Executes a statement on the datanodes of `table`, and returns its CommandComplete message. It has
 * to send notices to `context.write()`.
 * @param mustAgree whether each copy of a replicated table computes the rows for itself
 */
export type Write = (table: Relation, context: Context, mustAgree: boolean) => Promise<Buffer>;

/** `complete` is an insertion of rows that have all their values, so that only triggers can differ. */
export type Writing = 'complete' | 'insert' | 'change';

/** Runs `write` in the open transaction, for a table of any distribution. */
export async function changeTable(
  table: Relation,
  writing: Writing,
  context: Context,
  write: Write,
): Promise<Buffer> {
  if (!hasCopies(table)) return write(table, context, false);
  const { tables } = context.analyst();
  const changed = tables.changedWith(table).filter(hasCopies);
  const computed = changed.find(({ computesRows }) => computesRows);
  const family = tables.familyOf(table);
  if (writing === 'complete' && !family.some(({ computesRows }) => computesRows))
    return onEachCopy(family, false, context, () => write(table, context, false));
  const { nodes } = table.distribution!;
  // The triggers that foreign keys fire in these tables run on each copy, and nothing overwrites their rows.
  const unseen = changed.filter(
    (one) =>
      writing === 'change' &&
      one.computesRows &&
      !(
        one.distribution!.nodes.includes(nodes[0]!) &&
        (one.primaryKey.length > 0 || family.includes(one))
      ),
  );
  for (const one of unseen) await lockCopies(one, true, context);
  const copies = await Copies.begin(table, changed, writing === 'change', context);
  if (copies === null) {
    if (computed !== undefined) throw cannotReport(computed);
    return onEachCopy(changed, true, context, () => write(table, context, true));
  }
  const first = { ...table, distribution: { ...table.distribution!, nodes: nodes.slice(0, 1) } };
  const end = await copies.follow((inner) => write(first, inner, false), unseen);
  const skipping = changed.filter(
    (one) => writing === 'change' && !unseen.includes(one) && maySkipAtRandom(one, end, tables),
  );
  for (const one of skipping) {
    await lockCopies(one, true, context);
    // The lock may have waited for a transaction that another copy has not committed yet.
    context.transaction.catchUpAgain();
    if (!(await hasEqualCopies(one, context)))
      throw notSupported(
        `a trigger has skipped other rows of a cascade in each copy of table "${one.name}"`,
        'Let only the row decide whether the trigger skips it.',
      );
  }
  for (const one of unseen)
    if (!(await hasEqualCopies(one, context)))
      throw notSupported(
        `the triggers that a foreign key has fired store different rows in the copies of table "${one.name}"`,
        `Give it a primary key, and the datanodes of "${table.name}".`,
      );
  return end;
}

/**
 * Whether the triggers that a foreign key's action fires on each copy may skip other rows there.
 * @param end the CommandComplete message of the statement
 */
function maySkipAtRandom(table: Relation, end: Buffer, tables: Tables): boolean {
  const { beforeDelete = [], beforeUpdate = [] } = table;
  const { command, count } = parseTag(end);
  if (count === 0 || beforeDelete.length + beforeUpdate.length === 0) return false;
  if (table.changedBy.every((oid) => table.parents.includes(oid))) return false;
  const { routines } = tables;
  const maySkipUpdate = (name: string): boolean =>
    routines.named(name).some(({ body, isOpaque }) => isOpaque || RETURNS_OTHER.test(body));
  const names = [
    ...(command === 'DELETE' ? beforeDelete : []),
    ...beforeUpdate.filter(maySkipUpdate),
  ];
  return routines.mayVary(names) || routines.needGtm(names);
}

const cannotReport = ({ name }: Relation): ClientError =>
  notSupported(
    `the triggers of replicated table "${name}" could store different rows in its copies`,
    '"pgorbit upgrade" must have reached all datanodes.',
  );

const copiesDiffer = ({ name }: Relation): ClientError =>
  new ClientError('40001', `the copies of table "${name}" cannot be changed alike`, {
    hint: 'Run the transaction again. If that does not help, "pgorbit verify" compares the copies.',
  });

class Copies {
  readonly #table: Relation;
  /** The table, and the replicated tables to which its changes cascade. */
  readonly #changed: readonly Relation[];
  readonly #first: Backend;
  readonly #hasTriggers: boolean;
  /** The statements that precede the client's on the first copy. The last is rightsOn(). */
  readonly #opening: Promise<(string | null)[][]>;
  readonly #context: Context;
  #reports: Buffer[] = [];
  #bytes = 0;
  readonly #counts = new Map<string, number>();

  private constructor(
    changed: readonly Relation[],
    first: Backend,
    hasTriggers: boolean,
    opening: string,
    context: Context,
  ) {
    this.#table = changed[0]!;
    this.#changed = changed;
    this.#first = first;
    this.#hasTriggers = hasTriggers;
    this.#context = context;
    this.#opening = first.run(`${opening}; ${rightsOn(changed)}`);
    // follow() throws the error.
    this.#opening.catch(() => undefined);
  }

  /**
   * Returns null during an upgrade, if the first copy can't report its rows, or the role could not
   * find them in the others.
   * @param changesRows whether the statement may update or delete rows
   */
  static async begin(
    table: Relation,
    changed: readonly Relation[],
    changesRows: boolean,
    context: Context,
  ): Promise<Copies | null> {
    const { transaction, database } = context;
    const node = table.distribution!.nodes[0]!;
    const { backend } = await transaction.on(node, true);
    const proof = await database.proofs.for(node, backend);
    if (proof === null) return null;
    const { primaryKey } = table;
    const family = withChildren(table, context);
    // Two writers could choose the same one of several equal rows in another copy.
    const isAlone = changesRows && family.some((one) => one.primaryKey.length === 0);
    const settings = `${proof}; set local ${COPY_SETTING} = 'first'`;
    const [facts, key] = [factsOf(backend, context), `${table.oid} ${changesRows}`];
    if (facts.has(key))
      return new Copies(
        changed,
        backend,
        facts.get(key)!,
        `${settings}; ${lockOf(oidOf(table), isAlone)}`,
        context,
      );
    const upgraded = await onAll(
      table
        .distribution!.nodes.slice(1)
        .map(async (one) => !changesRows || isUpgraded((await transaction.reach(one)).backend)),
    );
    const canFind = upgraded.every(Boolean)
      ? ['true']
      : primaryKey.length === 0
        ? [`pg_catalog.has_table_privilege(${oidOf(table)}, 'select')`]
        : primaryKey.map(
            (name) =>
              `pg_catalog.has_column_privilege(${oidOf(table)}, ${quoteLiteral(name)}, 'select')`,
          );
    const [[hasTriggers, wasPrepared] = []] = await backend.run(
      `${settings}; select * from pg_catalog.pgxc_begin_change(${oidsOf(changed)}, ${isAlone}) where ${canFind.join(' and ')}`,
    );
    if (hasTriggers == null) return null;
    // What this statement has prepared may still be rolled back.
    if (wasPrepared === 't') facts.set(key, hasTriggers === 't');
    return new Copies(changed, backend, hasTriggers === 't', '', context);
  }

  /**
   * Runs a statement on the first copy, and repeats its changes in the others.
   * @param unseen the tables whose reports are of no use
   */
  async follow(
    run: (context: Context) => Promise<Buffer>,
    unseen: readonly Relation[],
  ): Promise<Buffer> {
    const read = (reports: readonly Buffer[]): RowChange[] =>
      reports.map((one) => this.#read(one)).filter(({ table }) => !unseen.includes(table));
    let storing: Promise<void> = Promise.resolve();
    const write = (bytes: Buffer): boolean => {
      if (bytes[0] !== NOTICE || !bytes.includes(IS_REPORT)) return this.#context.write(bytes);
      this.#reports.push(bytes);
      if ((this.#bytes += bytes.length) < BATCH_BYTES) return true;
      const reports = this.#take();
      // It may be the first half of a move to another partition.
      if (bytes.includes(IS_DELETION)) this.#reports.push(reports.pop()!);
      this.#first.pause();
      storing = storing.then(() => this.#store(read(reports))).finally(() => this.#first.resume());
      // The error is thrown below.
      storing.catch(() => undefined);
      return true;
    };
    const end = await run({ ...this.#context, write }).catch(async (error: unknown) => {
      await Promise.allSettled([storing]);
      await this.#opening;
      throw error;
    });
    await storing;
    const rest = read(this.#take());
    const { command, count } = parseTag(end);
    // An update that moves a row to another partition is reported as a deletion and an insertion.
    const counted = command === 'DELETE' ? ['DELETE'] : ['INSERT', 'UPDATE'];
    const reported = counted.reduce((sum, one) => sum + (this.#counts.get(one) ?? 0), 0);
    if (reported !== count) {
      confirmed.delete(this.#first);
      throw copiesDiffer(this.#table);
    }
    await this.#store(rest);
    return end;
  }

  #take(): Buffer[] {
    this.#bytes = 0;
    return this.#reports.splice(0);
  }

  #read(report: Buffer): RowChange {
    const {
      message: operation,
      detail = '',
      hint = '',
      others,
    } = parseError(report.subarray(HEAD));
    const table = this.#changed.find(
      (one) => one.schema === others?.['s'] && one.name === others['t'],
    );
    const [before, after] = [fieldsOf(detail), fieldsOf(hint)];
    // The definitions may have changed a moment ago.
    if (
      table === undefined ||
      Math.max(before.length, after.length) !== Math.max(table.columns.length, 1)
    )
      throw copiesDiffer(this.#table);
    this.#counts.set(operation, (this.#counts.get(operation) ?? 0) + 1);
    return { operation, table, before, after };
  }

  /** Returns the tables in which the role could not store the changes with its own rights. */
  async #restricted(changes: readonly RowChange[]): Promise<Relation[]> {
    const rows = (await this.#opening).slice(-this.#changed.length);
    const rights = new Map(this.#changed.map((table, i) => [table, rows[i]![0] ?? '']));
    const found = new Set<Relation>();
    for (const one of changes) {
      const table = namedFor(this.#table, one);
      if (!NEEDED[one.operation]!.every((right) => rights.get(table)!.includes(right)))
        found.add(table);
    }
    return [...found];
  }

  /**
   * Returns the statement for a single short row, with constants. The role can see the text of its
   * queries, so it must have the right to read the row.
   */
  #asOneQuery([change, other]: readonly RowChange[]): string | null {
    if (change?.table !== this.#table || other !== undefined || this.#hasTriggers) return null;
    if (this.#context.transaction.inexactStyle !== null) return null;
    const length = [...change.before, ...change.after].reduce(
      (sum, one) => sum + (one?.length ?? 0),
      0,
    );
    return length > SHORT_ROW ? null : statementForRow(this.#table, change);
  }

  /** Needs one query instead of three. Returns false if the connection has no proof yet. */
  async #storeAtOnce(node: string, statement: string): Promise<boolean> {
    const { transaction, database } = this.#context;
    const line = await transaction.reach(node);
    const proof = database.proofs.known(line.backend);
    if (proof === undefined) return false;
    const rows = await transaction.writeOn(line, (begin) =>
      changedBy(line.backend, query(`${APPLY} ${begin} ${proof}; ${AS_OTHER}; ${statement}`)),
    );
    if (rows !== 1) throw copiesDiffer(this.#table);
    return true;
  }

  async #store(reported: readonly RowChange[]): Promise<void> {
    const context = this.#context;
    const { transaction, database } = context;
    const { tables } = context.analyst();
    const needsMoves =
      this.#table.isPartitioned &&
      tables.familyOf(this.#table).some((one) => tables.referencing(one).length > 0);
    const changes = needsMoves ? withMoves(this.#table, reported) : reported;
    const restricted = await this.#restricted(changes);
    const [, ...others] = this.#table.distribution!.nodes;
    // The statement may have waited for a transaction that another copy has not committed yet.
    transaction.catchUpAgain();
    const mayRead =
      (await this.#opening).at(-this.#changed.length)![0]?.includes('select') === true;
    const short = mayRead && restricted.length === 0 ? this.#asOneQuery(changes) : null;
    const everywhere =
      short === null && this.#changed.length === 1 ? statementsFor(this.#table, changes) : null;
    await onAll(
      others.map(async (node) => {
        if (short !== null && (await this.#storeAtOnce(node, short))) return;
        const isThere = ({ distribution }: Relation): boolean => distribution!.nodes.includes(node);
        const own = changes.filter(({ table }) => isThere(table));
        let statements = everywhere ?? statementsFor(this.#table, own);
        if (statements.length === 0) return;
        const { backend } = await transaction.on(node, true);
        const proof = await database.proofs.for(node, backend);
        if (proof === null && this.#hasTriggers) throw cannotReport(this.#table);
        const standIns = new Map<Relation, string>();
        for (const table of restricted.filter(isThere)) {
          const name = await standInForCopy(node, table, context);
          if (name !== null) standIns.set(table, name);
        }
        if (standIns.size > 0) statements = statementsFor(this.#table, own, standIns);
        const prepare = this.#hasTriggers
          ? `select pg_catalog.pgxc_prepare_copies(${oidsOf(this.#changed.filter(isThere))})`
          : '';
        const applyAll = async (): Promise<void> => {
          for (const one of statements)
            if ((await apply(backend, one)) !== one.rows) throw copiesDiffer(this.#table);
        };
        // The settings are needed even without triggers: the statement may have waited for CREATE TRIGGER.
        await onAll([
          backend.run(`${proof ?? ''}; ${AS_OTHER}; ${prepare}`),
          exactly(transaction, [backend], applyAll),
        ]);
        for (const table of standIns.keys()) await dropStandIn(node, table, context);
      }),
    );
  }
}

/** @returns the number of rows that the statement has changed */
function apply(backend: Backend, { text, parameters }: Applying): Promise<number> {
  const values = parameters.map((one) => ({
    format: 0,
    value: one === null ? null : Buffer.from(one),
  }));
  return changedBy(
    backend,
    Buffer.concat([parse('', text), bind('', '', [], values), execute(''), SYNC]),
  );
}

/** Returns the count in the only row of the answer, or else in its last command tag. */
async function changedBy(backend: Backend, messages: Buffer): Promise<number> {
  let rows: number | undefined;
  let end = NOTHING;
  try {
    await backend.exchange(messages, (type, bytes) => {
      if (type === 'D') rows = Number(parseDataRow(bytes.subarray(HEAD))[0]);
      if (type === 'C') end = bytes;
    });
  } catch (error) {
    // The position refers to a statement that the client has never seen.
    if (error instanceof UpstreamError) delete error.error.others?.['P'];
    throw error;
  }
  return rows ?? parseTag(end).count;
}
