/** Executes the statements of one session, and sends their results to the client. */
import type { ExecuteStmt } from 'libpg-query';
import { quoteLiteral } from '../engine/quote.ts';
import { commandComplete, emptyQueryResponse, noticeResponse } from '../wire/backend.ts';
import { UpstreamError } from '../wire/client.ts';
import { ClientError } from '../wire/server.ts';
import type { Analysis } from './analysis.ts';
import { runOn } from './answers.ts';
import { citusCallIn, runCitusCall } from './citus-functions.ts';
import { runClusterCommand } from './cluster.ts';
import type { Context } from './context.ts';
import { copy } from './copy.ts';
import { define } from './define.ts';
import { close, describe, SYNC, withFormats, type Description } from './exchange.ts';
import { explain } from './explain.ts';
import { maintain } from './maintain.ts';
import { literal, withValues } from './parameter.ts';
import { rewritten, type Prepared, type Request } from './request.ts';
import { prepareQuery } from './select.ts';
import type { SessionView } from './session-view.ts';
import { beginIsolated } from './snapshot.ts';
import { replaceParameters, SqlText } from './sql-text.ts';
import { runStatement } from './statement.ts';
import { controlTransaction, modesIn } from './transaction-control.ts';
import { GTM } from './transaction.ts';
import { parseStatement } from './tree.ts';
import { AnswerSoFar, isOldMap } from './old-map.ts';

/** Statements that must not be preceded by a query, because that would take a snapshot. */
const BEFORE_SNAPSHOT = /^\s*(?:set|begin|start|commit|end|rollback|abort)\b/i;
const ROUTING_ATTEMPTS = 5;

export class Executor {
  /** The statements that the client has prepared with Parse messages, by name. */
  readonly prepared = new Map<string, Prepared>();
  readonly answer = new AnswerSoFar();
  readonly #context: Context;
  readonly #view: SessionView;

  constructor(context: Context, view: SessionView) {
    this.#context = context;
    this.#view = view;
  }

  /**
   * Executes one statement.
   * @returns the end of the answer, which the caller sends
   * @throws UpstreamError, ClientError or Lost. The client may have received rows before.
   */
  async run(request: Request): Promise<Buffer> {
    const { transaction, database } = this.#context;
    const isAlone = transaction.status === 'I';
    if (isAlone) this.answer.begin();
    for (let rest: Request | null = request, attempt = 1; ; attempt += 1)
      try {
        return await this.#run(rest);
      } catch (error) {
        if (!isOldMap(error)) throw error;
        if (isAlone) await transaction.rollback();
        // The coordinator may not have heard of the move yet.
        await database.reload();
        rest = isAlone && attempt < ROUTING_ATTEMPTS ? this.answer.rest(request) : null;
        if (rest === null) throw error;
      }
  }

  async #run(request: Request): Promise<Buffer> {
    const context = this.#context;
    const { transaction } = context;
    if (this.#view.isStale && transaction.status !== 'E' && !BEFORE_SNAPSHOT.test(request.text))
      await this.#view.refresh();
    let analysis = this.#view.analyst.analyse(request.text);
    if (analysis.kind === 'transaction') {
      const tag = await controlTransaction(analysis.statement, request.text, context);
      if (tag === 'ROLLBACK') this.#view.rolledBack();
      return done(request, tag);
    }
    if (analysis.kind === 'empty')
      return Buffer.concat([request.opening(null), emptyQueryResponse()]);
    transaction.refuseIfFailed();
    this.#view.checkReadable(request.text, analysis.kind !== 'gtm');
    if (analysis.kind === 'refused') analysis = await this.#analyseAgain(request);
    if (analysis.kind === 'modes') return this.#setModes(request);
    if (analysis.kind === 'gtm') return this.#onGtm(request, analysis);
    if (analysis.kind === 'execute') return this.#execute(request, analysis.statement);
    if (transaction.isolated) await beginIsolated(context);
    if (analysis.kind === 'define') return define(request, context);
    if (analysis.kind === 'cluster') return runClusterCommand(request, context);
    if (analysis.kind === 'maintain') return maintain(request, context);
    const node = this.#view.analyst.route(analysis, request, transaction);
    if (node === null || analysis.kind !== 'routed') return this.#planned(request);
    const forwarded = analysis.hasUserTypes ? { ...request, messagesFor: null } : request;
    const { writes } = analysis;
    // Outside a transaction block, the datanode would commit without the barrier. With REPEATABLE
    // READ, it could also take its snapshot before rows that are being moved have arrived.
    const needsBarrier = (writes && !context.barrier.isOff) || transaction.isIsolatedByDefault;
    if (transaction.status !== 'I' || !needsBarrier) return this.#forward(node, forwarded, writes);
    return transaction.within(async () => {
      await beginIsolated(context, [node]);
      return this.#forward(node, forwarded, writes);
    });
  }

  /** Forgets a statement that the client has prepared with a Parse message. */
  async deallocate(name: string): Promise<void> {
    this.prepared.delete(name);
    for (const { backend } of this.#context.transaction.lines)
      if (backend.statements.delete(name) && !backend.closed)
        await backend.exchange(Buffer.concat([close('S', name), SYNC]), () => undefined);
  }

  /**
   * Before a statement is refused, PostgreSQL gets the chance to report an error in it. If it finds
   * none, the statement may use a table that another coordinator has just created.
   */
  async #analyseAgain({ text, types }: Request): Promise<Analysis> {
    const { transaction, database } = this.#context;
    await describe((await transaction.reach(GTM)).backend, text, types);
    await database.reload();
    await this.#view.refresh();
    const analysis = this.#view.analyst.analyse(text);
    if (analysis.kind === 'refused') throw analysis.error;
    return analysis;
  }

  /** SET TRANSACTION. */
  async #setModes(request: Request): Promise<Buffer> {
    const { transaction, write } = this.#context;
    const message = 'SET TRANSACTION can only be used in transaction blocks';
    if (transaction.status !== 'I') await transaction.setModes(modesIn(request.text));
    else write(noticeResponse({ severity: 'WARNING', code: '25P01', message }));
    return done(request, 'SET');
  }

  async #onGtm(request: Request, analysis: Extract<Analysis, { kind: 'gtm' }>): Promise<Buffer> {
    const { writes, changesSession, deallocates } = analysis;
    if (deallocates !== null && this.prepared.has(deallocates)) {
      await this.deallocate(deallocates);
      return done(request, 'DEALLOCATE');
    }
    this.#noteSettings(request, changesSession);
    const end = await this.#forward(GTM, request, writes);
    if (deallocates === 'all') for (const name of this.prepared.keys()) await this.deallocate(name);
    return end;
  }

  /** @param code the source code of the functions that may change settings; null if nothing does */
  #noteSettings({ text, parameters }: Request, code: string | null): void {
    if (code !== null)
      this.#view.changed([code, text, ...parameters.map(({ value }) => value)].join(' '));
  }

  /** Has a node execute a statement as it is. */
  async #forward(node: string, request: Request, writes: boolean): Promise<Buffer> {
    const { transaction } = this.#context;
    const { messagesFor, maxRows, portal } = request;
    if (messagesFor === null || (maxRows > 0 && portal === '' && transaction.status !== 'I'))
      return this.#described(request, (text) => runOn(node, text, request, this.#context, writes));
    const line = await transaction.on(node, writes);
    if (maxRows > 0) transaction.portals.set(portal, { node, portal });
    return line.pass(messagesFor(line.backend));
  }

  /**
   * Has the gtm check the statement and describe its result for the client, and then runs `work`,
   * which gets the statement with values in place of its parameters.
   */
  async #described(
    request: Request,
    work: (text: string, description: Description) => Promise<Buffer>,
  ): Promise<Buffer> {
    const { transaction, write } = this.#context;
    const { backend: gtm } = await transaction.reach(GTM);
    const description = await describe(gtm, request.text, request.types);
    try {
      const text = await withValues(request, description.parameters, transaction);
      write(request.opening(withFormats(description, request.formats)));
      return await work(text, description);
    } catch (error) {
      // The position refers to a statement of the coordinator, which the client has never seen.
      if (error instanceof UpstreamError) delete error.error.others?.['P'];
      throw error;
    }
  }

  #planned(request: Request): Promise<Buffer> {
    const context = this.#context;
    return this.#described(request, (text, description) => {
      const statement = parseStatement(text);
      if ('CopyStmt' in statement) return copy(text, statement.CopyStmt, context);
      const call = citusCallIn(statement);
      if (call !== null) return runCitusCall(call, context);
      return context.transaction.within(async (isNew) => {
        await beginIsolated(context);
        if (/\bset_config\b/i.test(text)) this.#noteSettings(request, '');
        if ('ExplainStmt' in statement)
          return explain(text, statement.ExplainStmt, request, context);
        if ('DeclareCursorStmt' in statement) return this.#declare(text, request, isNew);
        return runStatement(text, request, context, { description, isNew });
      });
    });
  }

  /** A cursor is on the gtm, with all rows that its query needs. */
  async #declare(text: string, request: Request, isNew: boolean): Promise<Buffer> {
    const sql = new SqlText(text);
    const at = sql.find(0, 'for') + 1;
    if (isNew && sql.word(at - 3) !== 'with')
      throw new ClientError('25P01', 'DECLARE CURSOR can only be used in transaction blocks');
    const query = await prepareQuery(sql.slice(at), this.#context);
    return runOn(GTM, `${sql.slice(0, at)} ${query}`, request, this.#context, false);
  }

  /**
   * EXECUTE, also within EXPLAIN and CREATE TABLE AS: runs the statement that is prepared on the
   * gtm, with the values of the arguments in place of its parameters.
   */
  async #execute(request: Request, { name = '', params = [] }: ExecuteStmt): Promise<Buffer> {
    const { backend: gtm } = await this.#context.transaction.on(GTM);
    const [[source, json] = []] = await gtm.run(
      `select statement, pg_catalog.to_json(array(
        select pg_catalog.format_type(type, -1) from pg_catalog.unnest(parameter_types) as type))
      from pg_catalog.pg_prepared_statements where name operator(pg_catalog.=) ${quoteLiteral(name)}`,
    );
    const types = JSON.parse(json ?? '[]') as string[];
    // PostgreSQL reports these errors.
    if (source == null || (types.length > 0 && types.length !== params.length))
      return this.#forward(GTM, request, false);
    const prepared = new SqlText(source);
    const query = prepared.slice(prepared.word(0) === 'prepare' ? prepared.find(0, 'as') + 1 : 0);
    const sql = new SqlText(request.text);
    const at = sql.find(0, 'execute');
    const analysis = this.#view.analyst.analyse(query);
    if (analysis.kind === 'gtm' && sql.word(0) !== 'create') return this.#onGtm(request, analysis);
    const written = params.length > 0 ? sql.list(at + 2) : [];
    const [values = []] = await gtm.run(
      `select ${types.map((type, i) => `(${written[i]})::${type}`).join(', ')}`,
    );
    const text = replaceParameters(
      query,
      values.map((value, i) => `(${literal(value)}::${types[i]})`),
    );
    const end = params.length > 0 ? sql.find(at + 2, ')') + 1 : at + 2;
    return this.#run(rewritten(request, sql.with([sql.replacement(at, end, text)])));
  }
}

const done = (request: Request, tag: string): Buffer =>
  Buffer.concat([request.opening(null), commandComplete(tag)]);
