/**
 * Keeps the copies of a replicated table equal. A statement runs on the first copy alone, so that its
 * triggers and volatile functions run once, and its row locks decide the order of writers. The other
 * copies then store the rows that it has changed, and check their own foreign keys.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { parseDataRow, parseError } from '../../wire/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { COPY_SETTING, REPORT } from '../catalog/copies.sql.ts';
import { COMPUTES_ROWS } from '../catalog/definitions.sql.ts';
import { fullName, isReplicated, type Relation, type Tables } from '../catalog/tables.ts';
import { notSupported, onAll } from '../nodes.ts';
import { fieldsOf, statementsFor, type Applying, type RowChange } from '../plan/row-changes.ts';
import type { Context } from '../session/context.ts';
import { bind, execute, parse, SYNC } from '../session/exchange.ts';
import { parseTag } from './answers.ts';
import { exactly } from './exact-text.ts';

/** The first copy waits while reports of this size are stored, which bounds the memory. */
const BATCH_BYTES = 8 * 1024 * 1024;
const NOTICE = 'N'.charCodeAt(0);
const IS_REPORT = Buffer.from(`\0C${REPORT}\0`);
const HEAD = 5;

const oidOf = (table: Relation): string => `${quoteLiteral(fullName(table))}::pg_catalog.regclass`;
const oidsOf = (tables: readonly Relation[]): string =>
  `array[${tables.map(oidOf).join(', ')}]::pg_catalog.oid[]`;
const hasCopies = (table: Relation): boolean =>
  isReplicated(table) && table.distribution!.nodes.length > 1;

/** The lock that writers share on the first copy, as in pgxc_begin_change(). */
function lockOf(table: Relation, isExclusive: boolean): string {
  const key = `coalesce(pg_catalog.pg_partition_root(${oidOf(table)}), ${oidOf(table)})::pg_catalog.int8`;
  return `select pg_catalog.pg_advisory_xact_lock${isExclusive ? '' : '_shared'}(${key})`;
}

export async function lockCopies(
  table: Relation,
  isExclusive: boolean,
  { transaction }: Context,
): Promise<void> {
  const { backend } = await transaction.on(table.distribution!.nodes[0]!);
  await backend.run(lockOf(table, isExclusive));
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
  const unseen = changed.find(
    (one) =>
      one.computesRows &&
      !(
        one.distribution!.nodes.includes(nodes[0]!) &&
        (one.primaryKey.length > 0 || family.includes(one))
      ),
  );
  if (writing === 'change' && unseen !== undefined)
    throw notSupported(
      `a foreign key cannot fire the triggers of replicated table "${unseen.name}"`,
      `Give it a primary key, and the datanodes of "${table.name}".`,
    );
  const copies = await Copies.begin(table, changed, writing === 'change', context);
  if (copies === null) {
    if (computed !== undefined) throw cannotReport(computed);
    return onEachCopy(changed, true, context, () => write(table, context, true));
  }
  const first = { ...table, distribution: { ...table.distribution!, nodes: nodes.slice(0, 1) } };
  return copies.follow((inner) => write(first, inner, false));
}

const cannotReport = ({ name }: Relation): ClientError =>
  notSupported(
    `the triggers of replicated table "${name}" could store different rows in its copies`,
    'The role needs SELECT on the primary key, and "pgorbit upgrade" must have reached all datanodes.',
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
  /** The statements that precede the client's on the first copy. */
  #opening: Promise<unknown> = Promise.resolve();
  readonly #context: Context;
  #reports: Buffer[] = [];
  #bytes = 0;
  readonly #counts = new Map<string, number>();

  private constructor(
    changed: readonly Relation[],
    first: Backend,
    hasTriggers: boolean,
    context: Context,
  ) {
    this.#table = changed[0]!;
    this.#changed = changed;
    this.#first = first;
    this.#hasTriggers = hasTriggers;
    this.#context = context;
  }

  /**
   * Returns null if the first copy can't report its rows, or the role could not find them in the others.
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
    const family = table.isPartitioned ? [table] : context.analyst().tables.familyOf(table);
    // Two writers could choose the same one of several equal rows in another copy.
    const isAlone = changesRows && family.some((one) => one.primaryKey.length === 0);
    const settings = `${proof}; set local ${COPY_SETTING} = 'first'`;
    const [facts, key] = [factsOf(backend, context), `${table.oid} ${changesRows}`];
    if (facts.has(key)) {
      const copies = new Copies(changed, backend, facts.get(key)!, context);
      copies.#opening = backend.run(`${settings}; ${lockOf(table, isAlone)}`);
      // follow() throws the error.
      copies.#opening.catch(() => undefined);
      return copies;
    }
    const canFind = !changesRows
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
    return new Copies(changed, backend, hasTriggers === 't', context);
  }

  /** Runs a statement on the first copy, and repeats its changes in the others. */
  async follow(run: (context: Context) => Promise<Buffer>): Promise<Buffer> {
    let storing: Promise<void> = Promise.resolve();
    const write = (bytes: Buffer): boolean => {
      if (bytes[0] !== NOTICE || !bytes.includes(IS_REPORT)) return this.#context.write(bytes);
      this.#reports.push(bytes);
      if ((this.#bytes += bytes.length) < BATCH_BYTES) return true;
      const reports = this.#take();
      this.#first.pause();
      storing = storing
        .then(() => this.#store(reports.map((one) => this.#read(one))))
        .finally(() => this.#first.resume());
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
    const rest = this.#take().map((one) => this.#read(one));
    const { command, count } = parseTag(end);
    // An update that moves a row to another partition is reported as a deletion and an insertion.
    const counted = command === 'DELETE' ? ['DELETE'] : ['INSERT', 'UPDATE'];
    const reported = counted.reduce((sum, one) => sum + (this.#counts.get(one) ?? 0), 0);
    if (reported !== count) {
      confirmed.delete(this.#first);
      throw copiesDiffer(this.#table);
    }
    const { tables } = this.#context.analyst();
    const isReferenced = (one: Relation): boolean => tables.referencing(one).length > 0;
    if (
      command !== 'DELETE' &&
      this.#counts.has('DELETE') &&
      tables.familyOf(this.#table).some(isReferenced)
    )
      throw notSupported(
        `a row of replicated table "${this.#table.name}" cannot change its partition, because a foreign key references the table`,
      );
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

  async #store(changes: readonly RowChange[]): Promise<void> {
    const { transaction, database } = this.#context;
    const [, ...others] = this.#table.distribution!.nodes;
    // The statement may have waited for a transaction that another copy has not committed yet.
    transaction.catchUpAgain();
    const everywhere = this.#changed.length === 1 ? statementsFor(this.#table, changes) : null;
    await onAll(
      others.map(async (node) => {
        const isThere = ({ distribution }: Relation): boolean => distribution!.nodes.includes(node);
        const statements =
          everywhere ??
          statementsFor(
            this.#table,
            changes.filter(({ table }) => isThere(table)),
          );
        if (statements.length === 0) return;
        const { backend } = await transaction.on(node, true);
        const proof = await database.proofs.for(node, backend);
        if (proof === null && this.#hasTriggers) throw cannotReport(this.#table);
        const prepare = this.#hasTriggers
          ? `select pg_catalog.pgxc_prepare_copies(${oidsOf(this.#changed.filter(isThere))})`
          : '';
        const applyAll = async (): Promise<void> => {
          for (const one of statements)
            if ((await apply(backend, one)) !== one.rows) throw copiesDiffer(this.#table);
        };
        // The settings are needed even without triggers: the statement may have waited for CREATE TRIGGER.
        await onAll([
          backend.run(`${proof ?? ''}; set local ${COPY_SETTING} = 'other'; ${prepare}`),
          exactly(transaction, [backend], applyAll),
        ]);
      }),
    );
  }
}

/** @returns the number of rows that the statement has changed */
async function apply(backend: Backend, { text, parameters }: Applying): Promise<number> {
  const values = parameters.map((one) => ({
    format: 0,
    value: one === null ? null : Buffer.from(one),
  }));
  let rows: number | undefined;
  try {
    await backend.exchange(
      Buffer.concat([parse('', text), bind('', '', [], values), execute(''), SYNC]),
      (type, bytes) => {
        if (type === 'D') rows = Number(parseDataRow(bytes.subarray(HEAD))[0]);
        if (type === 'C') rows ??= parseTag(bytes).count;
      },
    );
  } catch (error) {
    // The position refers to a statement that the client has never seen.
    if (error instanceof UpstreamError) delete error.error.others?.['P'];
    throw error;
  }
  return rows ?? 0;
}
