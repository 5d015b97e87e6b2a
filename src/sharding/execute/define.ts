/**
 * Executes DDL statements, on the gtm first, which has the definitions of all tables: there,
 * PostgreSQL checks the statement and takes its locks. The datanodes execute it in the same
 * transaction.
 */
import type { CreateTableAsStmt, DoStmt, Node } from 'libpg-query';
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { commandComplete } from '../../wire/backend.ts';
import { query } from '../../wire/frontend.ts';
import { formatVerifier, makeVerifier } from '../../wire/scram.ts';
import { parseTag } from './answers.ts';
import type { Context } from '../session/context.ts';
import { ALL_AS_TEXT, describe } from '../session/exchange.ts';
import { computesValues, extentOf, subjectOf } from '../plan/definition-scope.ts';
import { forDatanodes } from '../plan/gtm-objects.ts';
import { inspect } from '../plan/inspect.ts';
import { GTM, notSupported, onAll } from '../nodes.ts';
import { withValues } from './parameter.ts';
import {
  clausesFor,
  findViolation,
  NO_CLAUSE,
  nodesOfGroup,
  orReplication,
  placeNewTables,
  record,
  remedyFor,
} from '../catalog/placement.ts';
import type { Request } from '../session/request.ts';
import { mentionsTime } from '../plan/time.ts';
import { addTriggers, mend, mendComputedValues, withOneTime } from './computed.ts';
import { cannotFill, plainStatementsOf, tablesFilledBy } from '../plan/code-block.ts';
import { withOneClock } from './clock-words.ts';
import {
  checkSameTables,
  copiesDiffer,
  withConstantBounds,
  withConstantCalls,
} from './same-definitions.ts';
import { misleadingPolicies } from '../plan/policies.ts';
import { refuseIfApplied } from './policies.ts';
import { guarded } from './guards.ts';
import { headingOf } from './planner.ts';
import { beginIsolated } from '../commit/snapshot.ts';
import { SqlText } from '../plan/sql-text.ts';
import { moveAutomatically, tellOfMove } from './redistribute.ts';
import { logSequences } from './unlogged-sequences.ts';
import { noteReplacing } from './replacing.ts';
import { runStatement } from './statement.ts';
import type { DistributionClause } from '../plan/syntax.ts';
import { fullName, isReplicated } from '../catalog/tables.ts';
import { kindOf, nameOf, parseStatement, walk } from '../plan/tree.ts';

const CREATES_TABLES = /^(?:Create|CreateTableAs|CreateSchema|Do)Stmt$/;
/** Statements after which a table may have a definition that its distribution does not allow. */
const CONSTRAINS = /^(?:Create|CreateForeignTable|CreateSchema|AlterTable|Index|Do)Stmt$/;
const DROPS_TABLES = /^(?:Drop|DropOwned|Do)Stmt$/;
const MAY_NEED_TRIGGERS = /^(?:Create|CreateTableAs|CreateSchema|AlterTable|CreateTrig|Do)Stmt$/;
const RUNS_CODE = /^(?:AlterTable|Index|Truncate)Stmt$/;
const WRITES_NOTHING = /^(?:Lock|ConstraintsSet)Stmt$/;

/**
 * @param text the statement without Postgres-XC's clauses DISTRIBUTE BY and TO
 * @param clause the contents of those clauses
 */
export async function define(
  request: Request,
  context: Context,
  text = request.text,
  clause = NO_CLAUSE,
): Promise<Buffer> {
  const { transaction } = context;
  const gtm = (await transaction.reach(GTM)).backend;
  // A statement with Postgres-XC's clauses may still have a syntax error, which the gtm reports.
  if (clause !== NO_CLAUSE) await describe(gtm, text, request.types);
  const statement = parseStatement(text);
  const kind = kindOf(statement);
  const isQuery = kind === 'SelectStmt' || kind === 'CreateTableAsStmt';
  // Let the gtm raise the error for LOCK outside a transaction block.
  if (transaction.status === 'I' && kind === 'LockStmt') await gtm.run(text);
  const end = await transaction.within(async (isNew) => {
    if (isNew) await beginIsolated(context);
    if (kind === 'LockStmt') transaction.noteLocking();
    if ('DoStmt' in statement) return runBlock(text, statement.DoStmt, context);
    if (!isQuery) {
      let sql = text;
      for (const rewrite of [withConstantBounds, withOneClock, withConstantCalls])
        sql = await rewrite(sql, context);
      const run = (): Promise<Buffer> => defineEverywhere(sql, clause, context, isNew);
      // For any other table, the guards of the datanodes see what the statement's functions read.
      const isTemporary =
        RUNS_CODE.test(kind) && forDatanodes(text, statement, context.analyst()) === null;
      return isTemporary ? guarded(context, run) : run();
    }
    const { parameters } = await describe(gtm, text, request.types);
    return createAs(
      await withOneClock(await withValues({ ...request, text }, parameters, transaction), context),
      clause,
      context,
    );
  });
  return Buffer.concat([request.opening(null), end]);
}

async function runBlock(text: string, block: DoStmt, context: Context): Promise<Buffer> {
  const statements = plainStatementsOf(block);
  if (statements !== null) {
    for (const one of statements) await context.run(one);
    return commandComplete('DO');
  }
  const filled = tablesFilledBy(block, context.analyst());
  const old = new Set(context.analyst().tables.relations.map(({ oid }) => oid));
  const end = await defineEverywhere(text, NO_CLAUSE, context, false);
  if (filled.length === 0) return end;
  // The block may have renamed the tables.
  for (const table of context.analyst().tables.relations) {
    if (table.kind !== 'table' || old.has(table.oid)) continue;
    if (!isReplicated(table)) await mend(table, [], true, context);
    else if (await copiesDiffer(table, context)) throw cannotFill(table.name);
  }
  return end;
}

/** Only TRUNCATE uses rows in a way that counts for a serializable transaction. */
function defineEverywhere(...args: Parameters<typeof defineOnNodes>): Promise<Buffer> {
  const [text, , { transaction }] = args;
  const run = (): Promise<Buffer> => defineOnNodes(...args);
  const counts = transaction.isSerializable && 'TruncateStmt' in parseStatement(text);
  return counts ? run() : transaction.uncounted(run);
}

/**
 * @param isLast whether the transaction ends with this statement
 * @param forOthers the statement for the datanodes, if it differs
 */
async function defineOnNodes(
  text: string,
  clause: DistributionClause,
  context: Context,
  isLast: boolean,
  forOthers?: string,
): Promise<Buffer> {
  const { transaction, database } = context;
  const statement = parseStatement(text);
  const kind = kindOf(statement);
  const sql = withoutPasswords(text, statement);
  const { tables: before } = context.analyst();
  const remote =
    forOthers ?? forDatanodes(withOneTime(sql, statement, context), statement, context.analyst());
  const writes = !WRITES_NOTHING.test(kind);
  if (remote !== null && writes && kind !== 'TruncateStmt') await context.holdDatanodes();
  const { backend: gtm } = await transaction.on(GTM, writes);
  const { end, scope } = await defineOnGtm(gtm, sql, statement, clause, context);
  if (remote !== null) {
    noteReplacing(statement, context);
    await logSequences(gtm, statement, sql);
    const lines = await onAll(database.datanodes.map((node) => transaction.on(node, writes)));
    if (kind === 'DoStmt')
      await onAll(
        lines.map(async ({ node, backend }) => {
          if ((await database.proofs.for(node, backend)) !== null)
            await backend.run('select pg_catalog.pgxc_arm_guards()');
        }),
      );
    // The gtm has checked the body, which may name temporary relations.
    const unchecked =
      kind === 'CreateFunctionStmt' ? 'set local check_function_bodies = off; ' : '';
    await onAll(lines.map(({ backend }) => backend.run(unchecked + remote)));
    if (kind === 'DoStmt') await checkSameTables(context);
    const mayNeedTriggers =
      scope !== null && 'AlterTableStmt' in statement
        ? computesValues(statement)
        : MAY_NEED_TRIGGERS.test(kind);
    if (mayNeedTriggers) await addTriggers(context, scope);
    // A transaction with an older snapshot could not lock the rows that others have deleted.
    if (DROPS_TABLES.test(kind) && database.hasScopes && !transaction.isolated)
      await gtm.run('select pg_catalog.pgxc_forget_dropped()');
  }
  const computes = remote !== null && computesValues(statement);
  const extent = extentOf(statement, scope);
  if (remote === null && kind !== 'CreateFunctionStmt') context.sessionChanged();
  else if (extent !== null) await context.definitionsChanged(extent, isLast && !computes);
  if (computes) await mendComputedValues(text, statement, before, context);
  return end;
}

/**
 * Executes a statement, and returns its notices and its CommandComplete message. If it fails, the
 * notices are sent to the client.
 */
export async function answerOf(backend: Backend, sql: string, { write }: Context): Promise<Buffer> {
  const answer: Buffer[] = [];
  try {
    await backend.exchange(query(sql), (type, bytes) => {
      if (type === 'N' || type === 'C') answer.push(bytes);
    });
  } catch (error) {
    write(Buffer.concat(answer));
    throw error;
  }
  return Buffer.concat(answer);
}

/**
 * Executes the statement on the gtm, and distributes the tables that it creates. If the statement
 * conflicts with the automatically chosen distribution of a table, that is changed first.
 * @param rollBack whether to roll the statement back, and keep only the redistributions that it caused
 * @returns the answer, and the OIDs of the only relations that it can have changed, if they are known
 */
export async function defineOnGtm(
  gtm: Backend,
  sql: string,
  statement: Node,
  clause: DistributionClause,
  context: Context,
  rollBack = false,
): Promise<{ end: Buffer; scope: string[] | null }> {
  const { database, transaction } = context;
  const kind = kindOf(statement);
  const isHarmless = 'IndexStmt' in statement && statement.IndexStmt.unique !== true;
  if (isHarmless) return { end: await answerOf(gtm, sql, context), scope: null };
  const subject = database.hasScopes ? subjectOf(statement) : null;
  const execute = async (): ReturnType<typeof defineOnGtm> => {
    const [end, rows] = await onAll([
      answerOf(gtm, sql, context),
      subject === null ? [] : gtm.run(`select pg_catalog.pgxc_scope(${subject})`),
    ]);
    const oids = rows[0]?.[0];
    return { end, scope: oids == null ? null : [...(oids.match(/\d+/g) ?? [])] };
  };
  const nodes =
    clause.nodes ??
    (clause.group === null ? database.datanodes : await nodesOfGroup(gtm, clause.group));
  database.checkDatanodes(nodes);
  if (!CONSTRAINS.test(kind) && !CREATES_TABLES.test(kind)) return execute();
  const moved = new Set<string>();
  attempts: for (;;) {
    gtm.cork();
    const [, { end, scope }] = await onAll([gtm.run('savepoint pgorbit_define'), execute()]);
    const created = CREATES_TABLES.test(kind)
      ? await placeNewTables(gtm, clause, [...new Set(nodes)], scope)
      : [];
    for (const oid of created) transaction.createdTables.add(oid);
    for (let found; (found = await findViolation(gtm, scope)) !== null;) {
      let remedy = await remedyFor(gtm, found, database.datanodes);
      const isNew = remedy !== null && created.includes(remedy.table.oid);
      if (remedy !== null && !isNew) {
        await gtm.run('rollback to pgorbit_define; release pgorbit_define');
        remedy = await orReplication(gtm, remedy, database.datanodes);
      }
      if (remedy === null) throw found.error;
      const { table, to } = remedy;
      const step = `${table.oid} ${clausesFor(to)}`;
      if (moved.has(step)) throw found.error;
      moved.add(step);
      await (isNew ? record(gtm, table.oid, to, true) : moveAutomatically(remedy, context));
      tellOfMove(remedy, found.error, context);
      if (!isNew) continue attempts;
    }
    await gtm.run(`${rollBack ? 'rollback to pgorbit_define; ' : ''}release pgorbit_define`);
    return { end, scope };
  }
}

/** CREATE TABLE AS and SELECT INTO: creates an empty table on all nodes, then inserts the rows. */
async function createAs(
  text: string,
  clause: DistributionClause,
  context: Context,
): Promise<Buffer> {
  const statement = parseStatement(text);
  const sql = new SqlText(text);
  if ('SelectStmt' in statement) {
    const into = sql.find(0, 'into');
    if (sql.word(into) === '') throw notSupported('SELECT INTO is not supported in parentheses');
    let name = into + 1;
    while (/^(?:local|global|temp|temporary|unlogged|table)$/.test(sql.word(name))) name += 1;
    const options = sql.slice(into + 1, name).replace(/table$/i, '');
    const after = sql.afterName(name);
    const create = `create ${options} table ${sql.slice(name, after)} as ${sql.slice(0, into)} ${sql.slice(after)}`;
    return createAs(create, clause, context);
  }
  const {
    objtype,
    into,
    query: source,
  } = (statement as { CreateTableAsStmt: CreateTableAsStmt }).CreateTableAsStmt;
  const { isLocal, relations } = inspect(source, context.analyst());
  const isTemporary = forDatanodes(text, statement, context.analyst()) === null;
  if (objtype === 'OBJECT_MATVIEW' && !isLocal)
    throw notSupported(
      'materialized views of distributed tables are not supported',
      'Use CREATE TABLE AS instead.',
    );
  if (isLocal && isTemporary && !mentionsTime(text))
    return guarded(context, () => defineEverywhere(text, clause, context, false));
  await refuseIfApplied(
    misleadingPolicies(source!, relations.values(), false, context.analyst()),
    context,
  );
  const nameAt = sql.at(into!.rel!.location);
  const queryAt = sql.find(nameAt, 'as') + 1;
  const { length } = sql.tokens;
  const saysWithData = sql.word(length - 2) === 'with' && sql.word(length - 1) === 'data';
  const select = sql.slice(queryAt, length - (into!.skipData ? 3 : saysWithData ? 2 : 0));
  const head = sql.slice(0, queryAt);
  // Only the gtm stores its rows.
  if (objtype === 'OBJECT_MATVIEW')
    return guarded(context, () =>
      defineEverywhere(text, clause, context, false, `${head} ${select} with no data`),
    );
  // The datanodes know neither the session's temporary relations nor the catalogs of the gtm.
  const columns =
    !isTemporary && [...relations.values()].some(({ oid }) => oid === '')
      ? (await headingOf(select, context)).map(
          ({ name, type }) => `null::${type} as ${quoteIdent(name)}`,
        )
      : null;
  const end = await defineEverywhere(
    `${head} ${select} with no data`,
    clause,
    context,
    false,
    columns === null ? undefined : `${head} select ${columns.join(', ')} with no data`,
  );
  // With IF NOT EXISTS, a duplicate_table notice means that the table already existed.
  if (into!.skipData || end.includes('\0C42P07\0')) return end;
  // The query has its locks on the gtm now, and may have waited for them.
  await context.readDefinitions();
  const { schemaname = context.analyst().path.schemas[0]!, relname } = into!.rel!;
  const table = `${isTemporary ? 'pg_temp' : quoteIdent(schemaname)}.${quoteIdent(relname!)}`;
  // Qualify any relation in the query that has the new table's name, or the new table could hide
  // it.
  const qualified = sql.with([
    sql.replacement(0, queryAt, `insert into ${table}`),
    ...(saysWithData ? [sql.replacement(length - 2, length, '')] : []),
    ...[...relations]
      .filter(([node]) => node.relname === relname && node.schemaname === undefined)
      .map(([{ location }, one]) =>
        sql.replacement(sql.at(location), sql.at(location) + 1, fullName(one)),
      ),
  ]);
  const inserted = await guarded(context, () => runStatement(qualified, ALL_AS_TEXT, context));
  return commandComplete(`SELECT ${parseTag(inserted).count}`);
}

/**
 * Replaces passwords by SCRAM verifiers, which have to be the same on all nodes: a coordinator logs
 * in to each node with the keys that it has received in the client's own login.
 */
function withoutPasswords(text: string, statement: Node): string {
  const verifierOf = (password: string): string =>
    quoteLiteral(
      /^(?:|SCRAM-SHA-256\$.*|md5[\da-f]{32})$/.test(password)
        ? password
        : formatVerifier(makeVerifier(password)),
    );
  if ('DoStmt' in statement && /\$\w*\$/.test(text))
    return text.replaceAll(
      /(\b(?:create|alter)\s+(?:role|user)\s[^;']*\bpassword\s+)'((?:[^']|'')*)'/gi,
      (_, start: string, password: string) => start + verifierOf(password.replaceAll("''", "'")),
    );
  if (!/^(?:Create|Alter)RoleStmt$/.test(kindOf(statement))) return text;
  const sql = new SqlText(text);
  let result = text;
  walk(statement, (_, { defname, arg, location }) => {
    const password = defname === 'password' ? nameOf(arg as Node | undefined) : undefined;
    if (password === undefined) return;
    const at = sql.find(sql.at(location as number), "'");
    result = sql.with([sql.replacement(at, at + 1, verifierOf(password))]);
  });
  return result;
}
