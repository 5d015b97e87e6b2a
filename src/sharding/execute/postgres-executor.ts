/** Executes a session's statements with the default engine, which decides what runs on which node. */
import type { ExecuteStmt, Node } from 'libpg-query';
import { quoteLiteral } from '../../engine/quote.ts';
import { ClientError } from '../../wire/server.ts';
import { keysOf } from '../plan/analysis.ts';
import { runOn } from './answers.ts';
import { citusCallIn, runCitusCall } from './citus-functions.ts';
import { runClusterCommand } from './cluster.ts';
import { copy } from './copy.ts';
import { define } from './define.ts';
import { describe } from '../session/exchange.ts';
import { Executor, type Engine, type Statement } from './executor.ts';
import { explain } from './explain.ts';
import { functionsIn } from '../plan/inspect.ts';
import { maintain } from './maintain.ts';
import { isOldMap } from './old-map.ts';
import { literal } from './parameter.ts';
import { rewritten, type Request } from '../session/request.ts';
import { prepareQuery } from './select.ts';
import { beginIsolated, takesSnapshot } from '../commit/snapshot.ts';
import { replaceParameters, SqlText } from '../plan/sql-text.ts';
import { runStatement } from './statement.ts';
import { GTM } from '../nodes.ts';
import { locksRows, parseStatement } from '../plan/tree.ts';

const ROUTING_ATTEMPTS = 5;

export const POSTGRES_ENGINE: Engine = {
  executor: (context, view) => new PostgresExecutor(context, view),
};

class PostgresExecutor extends Executor {
  /** Routes the statement again if rows have moved. */
  override async run(request: Request): Promise<Buffer> {
    const { transaction, database } = this.context;
    const isAlone = transaction.status === 'I';
    if (isAlone) this.answer.begin();
    for (let rest: Request | null = request, attempt = 1; ; attempt += 1)
      try {
        return await super.run(rest);
      } catch (error) {
        if (!isOldMap(error)) throw error;
        if (isAlone) await transaction.rollback();
        // The coordinator may not have heard of the move yet.
        await database.reload();
        rest = isAlone && attempt < ROUTING_ATTEMPTS ? this.answer.rest(request) : null;
        if (rest === null) throw error;
      }
  }

  override async takeSnapshot(text: string): Promise<void> {
    if (takesSnapshot(text)) await beginIsolated(this.context);
  }

  override async prepareTransaction(writesOnGtm: boolean): Promise<void> {
    if (!writesOnGtm) return;
    this.context.transaction.beginStatement();
    await beginIsolated(this.context);
  }

  protected async execute(request: Request, analysis: Statement): Promise<Buffer> {
    const { context } = this;
    const { transaction } = context;
    if (analysis.kind === 'refused') return this.#analyseAgain(request);
    if (analysis.kind === 'gtm') return this.onGtm(request, analysis);
    if (analysis.kind === 'execute') return this.#executePrepared(request, analysis.statement);
    if (analysis.kind === 'define') return define(request, context);
    if (analysis.kind === 'cluster') return runClusterCommand(request, context);
    if (analysis.kind === 'maintain') return maintain(request, context);
    const node = this.view.analyst.route(analysis, request, transaction);
    if (node === null || analysis.kind !== 'routed') return this.#planned(request);
    const forwarded = analysis.hasUserTypes ? { ...request, messagesFor: null } : request;
    const { writes, pins } = analysis;
    transaction.limitStatement(() => keysOf(pins, request));
    if (analysis.locksRows) transaction.noteLocking();
    // Outside a transaction block, the datanode would commit without the barrier. With REPEATABLE
    // READ, it could also take its snapshot before rows that are being moved have arrived.
    const needsCommit = writes && (!context.barrier.isOff || transaction.mayHoldAdvisoryLocks);
    const needsBarrier = needsCommit || transaction.isIsolatedByDefault;
    if (transaction.status !== 'I' || !needsBarrier) return this.forward(node, forwarded, writes);
    return transaction.within(async () => {
      await beginIsolated(context, [node]);
      return this.forward(node, forwarded, writes);
    });
  }

  /**
   * Before a statement is refused, PostgreSQL gets the chance to report an error in it. If it finds
   * none, the statement may use a table that another coordinator has just created.
   */
  async #analyseAgain(request: Request): Promise<Buffer> {
    const { text, types } = request;
    const { transaction, database } = this.context;
    await describe((await transaction.reach(GTM)).backend, text, types);
    await database.reload();
    await this.view.refresh();
    const analysis = this.view.analyst.analyse(text);
    if (analysis.kind === 'refused') throw analysis.error;
    return super.run(request);
  }

  #planned(request: Request): Promise<Buffer> {
    const context = this.context;
    return this.described(request, (text, description) => {
      const statement = parseStatement(text);
      this.#noteLocks(statement);
      if ('CopyStmt' in statement) return copy(text, statement.CopyStmt, context);
      const call = citusCallIn(statement);
      if (call !== null) return runCitusCall(call, context);
      return context.transaction.within(async (isNew) => {
        await beginIsolated(context);
        if (/\bset_config\b/i.test(text)) this.noteSettings(request, '');
        if ('ExplainStmt' in statement)
          return explain(text, statement.ExplainStmt, request, context);
        if ('DeclareCursorStmt' in statement) return this.#declare(text, request, isNew);
        return runStatement(text, request, context, { description, isNew });
      });
    });
  }

  #noteLocks(statement: Node): void {
    const { transaction } = this.context;
    const { tables } = this.view.analyst;
    if (locksRows(statement)) transaction.noteLocking();
    if (tables.routines.takeAdvisoryLocks(functionsIn(statement, tables)))
      transaction.mayHoldAdvisoryLocks = true;
  }

  /** Declares the cursor on the gtm, after copying there all rows that its query needs. */
  async #declare(text: string, request: Request, isNew: boolean): Promise<Buffer> {
    const sql = new SqlText(text);
    const at = sql.find(0, 'for') + 1;
    if (isNew && sql.word(at - 3) !== 'with')
      throw new ClientError('25P01', 'DECLARE CURSOR can only be used in transaction blocks');
    const query = await prepareQuery(sql.slice(at), this.context);
    return runOn(GTM, `${sql.slice(0, at)} ${query}`, request, this.context, false);
  }

  /**
   * EXECUTE, also within EXPLAIN and CREATE TABLE AS: runs the statement that is prepared on the
   * gtm, with the values of the arguments in place of its parameters.
   */
  async #executePrepared(
    request: Request,
    { name = '', params = [] }: ExecuteStmt,
  ): Promise<Buffer> {
    const { backend: gtm } = await this.context.transaction.on(GTM);
    const [[source, json] = []] = await gtm.run(
      `select statement, pg_catalog.to_json(array(
        select pg_catalog.format_type(type, -1) from pg_catalog.unnest(parameter_types) as type))
      from pg_catalog.pg_prepared_statements where name operator(pg_catalog.=) ${quoteLiteral(name)}`,
    );
    const types = JSON.parse(json ?? '[]') as string[];
    // Let the gtm report an unknown statement or a wrong number of arguments.
    if (source == null || (types.length > 0 && types.length !== params.length))
      return this.forward(GTM, request, false);
    const prepared = new SqlText(source);
    const query = prepared.slice(prepared.word(0) === 'prepare' ? prepared.find(0, 'as') + 1 : 0);
    const sql = new SqlText(request.text);
    const at = sql.find(0, 'execute');
    const analysis = this.view.analyst.analyse(query);
    if (analysis.kind === 'gtm' && sql.word(0) !== 'create') return this.onGtm(request, analysis);
    const written = params.length > 0 ? sql.list(at + 2) : [];
    const [values = []] = await gtm.run(
      `select ${types.map((type, i) => `(${written[i]})::${type}`).join(', ')}`,
    );
    const text = replaceParameters(
      query,
      values.map((value, i) => `(${literal(value)}::${types[i]})`),
    );
    const end = params.length > 0 ? sql.find(at + 2, ')') + 1 : at + 2;
    return super.run(rewritten(request, sql.with([sql.replacement(at, end, text)])));
  }
}
