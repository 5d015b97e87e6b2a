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
import { fullName, isReplicated, type Relation } from '../catalog/tables.ts';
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

/** Takes the lock that writers share on the first copy (pgxc_begin_change()). */
export async function lockCopies(
  table: Relation,
  isExclusive: boolean,
  { transaction }: Context,
): Promise<void> {
  const key = `coalesce(pg_catalog.pg_partition_root(${oidOf(table)}), ${oidOf(table)})::pg_catalog.int8`;
  const { backend } = await transaction.on(table.distribution!.nodes[0]!);
  await backend.run(
    `select pg_catalog.pg_advisory_xact_lock${isExclusive ? '' : '_shared'}(${key})`,
  );
}

/** Prepares for a statement that all copies execute, and that none reports. */
async function useEachCopy(table: Relation, isExclusive: boolean, context: Context): Promise<void> {
  await lockCopies(table, isExclusive, context);
  await onAll(
    table.distribution!.nodes.map(async (node) =>
      (await context.transaction.on(node, true)).backend.run(`set local ${COPY_SETTING} = ''`),
    ),
  );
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
  if (writing === 'complete' && !tables.familyOf(table).some(({ computesRows }) => computesRows)) {
    await useEachCopy(table, false, context);
    return write(table, context, false);
  }
  const { nodes } = table.distribution!;
  const unseen = changed.find(
    (one) =>
      one.computesRows &&
      !(
        one.distribution!.nodes.includes(nodes[0]!) &&
        (one.primaryKey.length > 0 || tables.familyOf(table).includes(one))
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
    await useEachCopy(table, true, context);
    return write(table, context, true);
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
    const canFind = !changesRows
      ? ['true']
      : primaryKey.length === 0
        ? [`pg_catalog.has_table_privilege(${oidOf(table)}, 'select')`]
        : primaryKey.map(
            (name) =>
              `pg_catalog.has_column_privilege(${oidOf(table)}, ${quoteLiteral(name)}, 'select')`,
          );
    const [[hasTriggers] = []] = await backend.run(
      `${proof}; set local ${COPY_SETTING} = 'first';
      select pg_catalog.pgxc_begin_change(${oidsOf(changed)}, ${isAlone}) where ${canFind.join(' and ')}`,
    );
    return hasTriggers == null ? null : new Copies(changed, backend, hasTriggers === 't', context);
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
      throw error;
    });
    await storing;
    const rest = this.#take().map((one) => this.#read(one));
    const { command, count } = parseTag(end);
    // An update that moves a row to another partition is reported as a deletion and an insertion.
    const counted = command === 'DELETE' ? ['DELETE'] : ['INSERT', 'UPDATE'];
    const reported = counted.reduce((sum, one) => sum + (this.#counts.get(one) ?? 0), 0);
    if (reported !== count) throw copiesDiffer(this.#table);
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
        if (this.#hasTriggers) {
          const proof = await database.proofs.for(node, backend);
          if (proof === null) throw cannotReport(this.#table);
          await backend.run(
            `${proof}; set local ${COPY_SETTING} = 'other'; select pg_catalog.pgxc_prepare_copies(${oidsOf(this.#changed.filter(isThere))})`,
          );
        }
        await exactly(transaction, [backend], async () => {
          for (const one of statements)
            if ((await apply(backend, one)) !== one.rows) throw copiesDiffer(this.#table);
        });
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
