/** Executes a session's statements with the default engine, which decides what runs on which node. */
import type { ExecuteStmt, Node } from 'libpg-query';
import { quoteLiteral } from '../../engine/quote.ts';
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { CANCELED, serverErrorOf } from '../../router/client-errors.ts';
import { Unread } from '../catalog/unread.ts';
import { OWN_STATEMENT } from '../catalog/proofs.ts';
import { mentionsTime } from '../plan/time.ts';
import { changeTable } from './copies.ts';
import { asRefusal, guarded } from './guards.ts';
import { needsOidsOfGtm, throughGtm } from './through-gtm.ts';
import type { Context } from '../session/context.ts';
import type { Line } from '../session/line.ts';
import { withTimesOf } from './planner.ts';
import { keysOf, type Analysis, type Effects } from '../plan/analysis.ts';
import { runDirectly, runOn } from './answers.ts';
import { withCitusHint } from './citus-hints.ts';
import { citusCallIn, runCitusCall } from './citus-functions.ts';
import { runClusterCommand } from './cluster.ts';
import { mayReadClock, withOneClock } from './clock-words.ts';
import { refuseIfApplied } from './policies.ts';
import { copy } from './copy.ts';
import { define } from './define.ts';
import { describeParsed, type Wanted } from '../session/exchange.ts';
import { Executor, type Engine, type Statement } from './executor.ts';
import { explain } from './explain.ts';
import { CHANGES, functionsIn, inspect } from '../plan/inspect.ts';
import { KeyUpdate, withKeptKey } from '../plan/key-update.ts';
import { replicateForUpdate } from './key-update.ts';
import { readLongInsert } from '../plan/long-insert.ts';
import { inTurns } from '../plan/turns.ts';
import { insertInBatches } from './insert.ts';
import { maintain } from './maintain.ts';
import { nextValue } from './next-value.ts';
import { isOldMap } from './old-map.ts';
import { literal, withValues } from './parameter.ts';
import { NOTHING, rewritten, type Request } from '../session/request.ts';
import { withReferenceSystems } from './reference-systems.ts';
import { DEADLOCK } from '../session/interrupts.ts';
import type { SessionView } from '../session/session-view.ts';
import { OutdatedPlan } from './revalidation.ts';
import { prepareQuery } from './select.ts';
import { inOneSnapshot, notLast } from '../commit/one-snapshot.ts';
import { readsGtmToo } from '../plan/plan.ts';
import { beginIsolated, takesSnapshot } from '../commit/snapshot.ts';
import { replaceParameters, SqlText } from '../plan/sql-text.ts';
import { runStatement } from './statement.ts';
import { checkTransitionTables } from './statement-triggers.ts';
import { GTM, notSupported } from '../nodes.ts';
import { INSERTS, isHeldCursor, kindOf, locksRows, parseStatement } from '../plan/tree.ts';
import { commitsItself, defersOnGtm, runCommitting, runDeferredTriggers } from './own-commits.ts';

const ATTEMPTS = 5;
/** Such a statement shows the locks on other copies, even if it releases its own at once. */
const DOES_NOT_WAIT = /\b(?:nowait|skip)\b/i;

/** Whether a datanode can answer the client with the client's own parameters and formats. */
const canRunDirectly = ({ messagesFor, maxRows }: Request): boolean =>
  messagesFor !== null && maxRows === 0;

export const POSTGRES_ENGINE: Engine = {
  executor: (context, view) => new PostgresExecutor(context, view),
};

class PostgresExecutor extends Executor {
  /** Whether the running statement is a query or changes rows, so that a rollback undoes all of it. */
  #isPlanned = false;

  constructor(context: Context, view: SessionView) {
    super(context, view);
    context.transaction.approve = () =>
      context.revalidation.confirm()?.then(() => view.announceCommit()) ?? view.announceCommit();
  }

  /** Begins the statement again if definitions have changed, rows have moved, or it has met a deadlock. */
  override async run(request: Request): Promise<Buffer> {
    const { transaction, database, revalidation } = this.context;
    const [isAlone, isFirst] = [transaction.status === 'I', transaction.isEmpty];
    this.answer.begin();
    for (let rest: Request | null = request, attempts = 1; ;)
      try {
        const end = await super.run(rest);
        const confirming = revalidation.confirm();
        if (confirming !== undefined) await confirming;
        return end;
      } catch (cause) {
        const error = await revalidation.explain(cause);
        const isOutdated = error instanceof OutdatedPlan;
        const isVictim =
          isFirst && attempts < ATTEMPTS && (await this.#clearDeadlock(request, error));
        if (!isOutdated && !isVictim && !isOldMap(error)) throw error;
        if (isFirst) await (isAlone ? transaction.rollback() : transaction.restart());
        // The coordinator may not have heard of the move yet.
        if (isOldMap(error)) await database.reload();
        const mayRepeat = isOutdated ? isFirst || error.isEarly : isFirst && attempts++ < ATTEMPTS;
        rest = mayRepeat ? this.answer.rest(request) : null;
        if (rest === null) throw error;
        this.view.rolledBack();
      }
  }

  /** Each node grants its locks in its own order, so a statement can deadlock where one server would not. */
  async #clearDeadlock(request: Request, error: unknown): Promise<boolean> {
    const { connections, mayHoldAdvisoryLocks } = this.context.transaction;
    if (connections.interrupts.reason !== DEADLOCK || !this.#isPlanned || mayHoldAdvisoryLocks)
      return false;
    if (this.answer.rest(request) === null || commitsItself(request.text, this.view.analyst))
      return false;
    // After any other error, it may have committed.
    if (serverErrorOf(error).code !== CANCELED.code) return false;
    const isCleared = await connections.interrupts.clearDeadlock();
    await connections.pending;
    return isCleared;
  }

  protected override analysed(text: string, statement: Analysis): void {
    this.#isPlanned = 'time' in statement;
    this.context.revalidation.begin(text, statement);
  }

  override async takeSnapshot(text: string): Promise<void> {
    if (takesSnapshot(text)) await beginIsolated(this.context);
  }

  override async prepareTransaction(writesOnGtm: boolean): Promise<void> {
    if (!writesOnGtm) return;
    this.context.transaction.beginStatement();
    await beginIsolated(this.context);
  }

  /** Neither this nor the next steps are async functions, each of which would slow down every query. */
  protected execute(request: Request, analysis: Statement): Promise<Buffer> {
    const { transaction } = this.context;
    // The datanodes would take it for a statement of the coordinator.
    if (request.text.startsWith(OWN_STATEMENT))
      return this.execute({ ...request, text: ` ${request.text}`, messagesFor: null }, analysis);
    if (analysis.kind === 'refused') return this.#analyseAgain(request, analysis.error);
    // A transaction of one statement on one node has one time anyway.
    if (transaction.status !== 'I' && 'time' in analysis && mayReadClock(request))
      return request.sample !== undefined && analysis.kind === 'planned'
        ? refuseIfApplied(analysis.misleading ?? [], this.context).then(() =>
            this.#planned(request, analysis),
          )
        : this.#withOneClock(request).then((timed) =>
            timed === null ? this.#byKind(request, analysis) : super.run(timed),
          );
    return this.#byKind(request, analysis);
  }

  #byKind(request: Request, analysis: Exclude<Statement, { kind: 'refused' }>): Promise<Buffer> {
    const { context } = this;
    if ('callsOpaque' in analysis && analysis.callsOpaque) context.transaction.noteCode();
    if ('time' in analysis && analysis.referenceSystems !== undefined) {
      const { referenceSystems: table } = analysis;
      if (commitsItself(request.text, this.view.analyst))
        throw notSupported(`code that changes table "${table.name}" cannot end a transaction`);
      const run = (): Promise<Buffer> =>
        this.#byKind(request, { ...analysis, referenceSystems: undefined });
      return context.transaction.within(() => withReferenceSystems(table, context, run));
    }
    if (analysis.kind === 'gtm') return this.#local(request, analysis);
    if (analysis.kind === 'routed' || analysis.kind === 'planned') this.view.checkSettings(request);
    if (analysis.kind === 'execute') return this.#executePrepared(request, analysis.statement);
    if (analysis.kind === 'define') return this.#define(request);
    if (analysis.kind === 'cluster') return runClusterCommand(request, context);
    if (analysis.kind === 'maintain')
      return context.transaction.uncounted(() => maintain(request, context));
    return analysis.misleading?.length
      ? refuseIfApplied(analysis.misleading, context).then(() => this.#onRows(request, analysis))
      : this.#onRows(request, analysis);
  }

  #onRows(
    request: Request,
    analysis: Extract<Statement, { kind: 'routed' | 'planned' }>,
  ): Promise<Buffer> {
    const { context } = this;
    const { transaction } = context;
    const isAlone = transaction.status === 'I';
    if (!isAlone && analysis.time === 'default') return this.#planned(request, analysis);
    if (analysis.kind === 'planned') return this.#onFirstCopy(request, analysis);
    const node = this.view.analyst.route(analysis, request, transaction);
    if (node === null || (analysis.locksCopies && (!isAlone || DOES_NOT_WAIT.test(request.text))))
      return this.#planned(request, analysis);
    const forwarded = analysis.hasUserTypes ? { ...request, messagesFor: null } : request;
    const { writes, pins, runsCode } = analysis;
    transaction.limitStatement(() => keysOf(pins, request));
    if (analysis.locksRows) transaction.noteLocking();
    // A transaction of one statement on one node has one time anyway.
    const hasTime = !isAlone && analysis.time !== null;
    const run = (): Promise<Buffer> => this.#onDatanode(node, forwarded, writes, hasTime);
    // Outside a transaction block, the datanode would commit without the barrier, and before the plan is
    // confirmed. With REPEATABLE READ, it could also take its snapshot before moved rows have arrived.
    if (!runsCode && !(isAlone && (writes || transaction.isIsolatedByDefault))) {
      const readsCopies = pins.length === 0 && analysis.nodes.length > 1;
      return readsCopies && transaction.isSerializable ? transaction.uncounted(run) : run();
    }
    return transaction.within(async (isNew) => {
      if (isNew) await beginIsolated(context, [node]);
      return runsCode ? guarded(context, run) : run();
    });
  }

  /** Returns null if no constant or parameter of the statement reads the clock. */
  async #withOneClock(request: Request): Promise<Request | null> {
    const { transaction } = this.context;
    const { parameters } = await this.describe(request);
    const text = await withValues(request, parameters, transaction);
    const timed = await withOneClock(text, this.context);
    return timed === text ? null : rewritten(request, timed);
  }

  /** The later rows of a portal may run code, like those of FETCH. */
  override continuePortal(line: Line, run: () => Promise<Buffer>): Promise<Buffer> {
    const { transaction } = this.context;
    if (transaction.status !== 'T' || !transaction.has(line.node)) return run();
    if (!this.view.analyst.tables.routines.hasCode) return run();
    return guarded(this.context, () => {
      transaction.onUse?.(line);
      return run();
    });
  }

  override explain(error: unknown): unknown {
    return withCitusHint(asRefusal(error));
  }

  protected override mayCopyRows({ text }: Request, analysis: Analysis): boolean {
    if (analysis.kind === 'routed') return analysis.hasUserTypes;
    if (analysis.kind === 'define') return /\b(?:as|into|do)\b/i.test(text);
    return analysis.kind !== 'gtm' && analysis.kind !== 'maintain';
  }

  #define(request: Request): Promise<Buffer> {
    const { context } = this;
    const { transaction } = context;
    const run = (): Promise<Buffer> =>
      transaction.status === 'I' && /\breferences\b/i.test(request.text)
        ? this.#despiteDeadlocks(() => define(request, context))
        : define(request, context);
    if (defersOnGtm(request.text, this.view.analyst))
      transaction.finish = () => runDeferredTriggers(context);
    // SET CONSTRAINTS fires these triggers, too.
    const mayFire =
      transaction.finish !== null && transaction.has(GTM) && !transaction.awaitsSnapshot;
    return mayFire && new SqlText(request.text).word(0) === 'set' ? guarded(context, run) : run();
  }

  /**
   * A foreign key can move a table, which locks more than PostgreSQL would. Tools such as pg_restore run
   * statements side by side that they know not to conflict.
   * @param work a transaction of its own
   */
  async #despiteDeadlocks(work: () => Promise<Buffer>): Promise<Buffer> {
    for (let attempt = 1; ; attempt += 1)
      try {
        return await work();
      } catch (error) {
        const isDeadlock = error instanceof UpstreamError && error.state === '40P01';
        if (!isDeadlock || attempt === ATTEMPTS) throw error;
        await this.context.transaction.rollback();
        await this.view.refresh();
      }
  }

  #local(request: Request, analysis: Extract<Statement, { kind: 'gtm' }>): Promise<Buffer> {
    const { context } = this;
    const { transaction } = context;
    if (analysis.writes && !analysis.onlyDraws) transaction.changes += 1;
    const timed =
      analysis.time === null || transaction.status === 'I'
        ? request
        : { ...request, text: withTimesOf(context, request.text), messagesFor: null };
    // The values are safe when the statement ends (draws.ts), so they need no commit in two phases.
    const isReader = analysis.writes && analysis.onlyDraws && transaction.status !== 'I';
    if (!analysis.runsCode) {
      if (
        analysis.callsOpaque &&
        transaction.status === 'I' &&
        (!analysis.writes || analysis.onlyDraws)
      )
        return this.#local(request, { ...analysis, writes: true, onlyDraws: false });
      const run = (): Promise<Buffer> =>
        this.onGtm(timed, isReader ? { ...analysis, writes: false } : analysis);
      if (!analysis.writes) return run();
      if (analysis.onlyDraws) return nextValue(request, transaction) ?? run();
      return transaction.isGated ? transaction.within(run) : run();
    }
    if (transaction.status === 'I' && commitsItself(request.text, this.view.analyst)) {
      if (analysis.takesAdvisoryLocks) transaction.mayHoldAdvisoryLocks = true;
      // What has committed can't begin again.
      return Promise.resolve(context.revalidation.confirm()).then(() =>
        runCommitting(request, context),
      );
    }
    // The code may write, so a commit of its own that is not confirmed has to be reported.
    return transaction.within((isNew) =>
      guarded(
        context,
        () => this.onGtm(timed, { ...analysis, writes: analysis.writes || isNew }),
        isNew,
      ),
    );
  }

  #onDatanode(node: string, request: Request, writes: boolean, hasTime: boolean): Promise<Buffer> {
    const { context } = this;
    const timed = hasTime ? { ...request, text: withTimesOf(context, request.text) } : request;
    if (request.messagesFor === null && request.formats.includes(1))
      return this.described(timed, async (text, description) => {
        const run = (wanted: Wanted, inner: Context): Promise<Buffer> =>
          runOn(node, text, wanted, inner, writes);
        return (await needsOidsOfGtm(description, request, context))
          ? throughGtm(description, request, context, run)
          : run(request, context);
      });
    if (!hasTime) return this.forward(node, request, writes);
    return canRunDirectly(request)
      ? runDirectly(node, timed, context, writes)
      : this.forward(node, { ...timed, messagesFor: null }, writes);
  }

  /** Changes a replicated table without the gtm, if that is possible. */
  #onFirstCopy(
    request: Request,
    analysis: Extract<Statement, { kind: 'planned' }>,
  ): Promise<Buffer> {
    const { context } = this;
    const { onFirstCopy, runsCode } = analysis;
    if (onFirstCopy === undefined || !canRunDirectly(request))
      return this.#planned(request, analysis);
    const { table, events } = onFirstCopy;
    checkTransitionTables(table, events, this.view.analyst.tables);
    return context.transaction.within(async (isNew) => {
      await beginIsolated(context);
      const text = isNew ? request.text : withTimesOf(context, request.text);
      const run = (): Promise<Buffer> =>
        changeTable(
          table,
          events === INSERTS ? 'insert' : 'change',
          context,
          (first, inner, mustAgree) =>
            mustAgree
              ? this.#planned(request, analysis)
              : runDirectly(first.distribution!.nodes[0]!, { ...request, text }, inner, true),
        );
      return runsCode ? guarded(context, run) : run();
    });
  }

  /**
   * Before a statement is refused, PostgreSQL gets the chance to report an error in it. If it finds
   * none, the statement may use a table that another coordinator has just created.
   */
  async #analyseAgain(request: Request, refusal: ClientError): Promise<Buffer> {
    const { text } = request;
    const { transaction, database } = this.context;
    const { parameters } = await this.describe(request);
    const kept =
      refusal instanceof KeyUpdate &&
      withKeptKey(await withValues(request, parameters, transaction), refusal.table);
    if (kept) return super.run(rewritten(request, kept));
    await database.reload();
    await this.view.refresh();
    const analysis = this.view.analyst.analyse(text);
    if (analysis.kind === 'refused') {
      const { error } = analysis;
      if (error instanceof Unread) return super.run(request);
      if (!(error instanceof KeyUpdate) || new SqlText(text).word(0) === 'explain') throw error;
      await replicateForUpdate(error, this.context);
    }
    return super.run(request);
  }

  #planned(request: Request, { runsCode }: Effects): Promise<Buffer> {
    const { context } = this;
    const { transaction } = context;
    this.view.checkArrays();
    return this.described(request, async (written, description) => {
      const long = request.sample === undefined ? null : await inTurns(readLongInsert(written));
      const statement = parseStatement(long?.sample ?? written);
      this.#noteLocks(statement);
      const call = citusCallIn(statement);
      if (call !== null) return runCitusCall(call, context);
      if ('CopyStmt' in statement) {
        const run = (): Promise<Buffer> => copy(written, statement.CopyStmt, context);
        return runsCode ? transaction.within(() => guarded(context, run)) : run();
      }
      return transaction.within(async (isNew) => {
        await beginIsolated(context);
        const text =
          isNew && request.sample === undefined ? await withOneClock(written, context) : written;
        const run = async (): Promise<Buffer> => {
          if ('ExplainStmt' in statement)
            return explain(text, statement.ExplainStmt, request, context);
          if ('DeclareCursorStmt' in statement)
            return this.#declare(text, request, isNew, runsCode && isHeldCursor(statement));
          const execute = async (wanted: Wanted, inner: Context): Promise<Buffer> => {
            const end = long && (await insertInBatches(long.batches, wanted, inner, isNew));
            if (end !== null) return end;
            const timed = request.sample === undefined ? text : await withOneClock(text, inner);
            return runStatement(timed, wanted, inner, { description, isNew });
          };
          // The rows of RETURNING come from several datanodes, so none of them can keep a portal.
          const returnsChanges = CHANGES.has(kindOf(statement)) && description.columns.length > 0;
          const needsGtm =
            returnsChanges &&
            (request.maxRows > 0 || (await needsOidsOfGtm(description, request, context)));
          return needsGtm
            ? throughGtm(description, request, context, execute)
            : execute(request, context);
        };
        return runsCode ? guarded(context, run) : run();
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

  /**
   * Declares the cursor on the gtm, after copying there all rows that its query needs.
   * @param runsNow whether to execute the query at once, and not in the commit, which no guard follows
   */
  async #declare(
    text: string,
    request: Request,
    isNew: boolean,
    runsNow: boolean,
  ): Promise<Buffer> {
    const sql = new SqlText(text);
    const at = sql.find(0, 'for') + 1;
    if (isNew && sql.word(at - 3) !== 'with')
      throw new ClientError('25P01', 'DECLARE CURSOR can only be used in transaction blocks');
    const name = sql.slice(1, 2);
    const head = `declare ${name} ${sql.find(2, 'binary') < at ? 'binary' : ''} scroll cursor with hold for`;
    const declare = async (context: Context): Promise<Buffer> => {
      const query = await prepareQuery(sql.slice(at), context);
      const declaration = runsNow
        ? `${head} with held as materialized (${query}) table held`
        : `${sql.slice(0, at)} ${query}`;
      return runOn(GTM, declaration, request, context, false);
    };
    const { analyst } = this.view;
    const end = await (readsGtmToo(inspect(parseStatement(text), analyst), analyst)
      ? inOneSnapshot(this.context, isNew, (inner) => declare(notLast(inner)))
      : declare(this.context));
    if (!runsNow) return end;
    const { backend: gtm } = await this.context.transaction.on(GTM);
    await gtm.run(`move all in ${name}; move absolute 0 in ${name}`);
    return end;
  }

  /**
   * EXECUTE, also within EXPLAIN and CREATE TABLE AS: runs the statement that is prepared on the
   * gtm, with the values of the arguments for its parameters.
   */
  async #executePrepared(
    request: Request,
    { name = '', params = [] }: ExecuteStmt,
  ): Promise<Buffer> {
    const { transaction } = this.context;
    const { backend: gtm } = await transaction.on(GTM);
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
    this.analysed(query, analysis);
    const written = params.length > 0 ? sql.list(at + 2) : [];
    const { runsCode, functions } = inspect(params, this.view.analyst);
    if ('draws' in analysis) this.expectDraws(analysis.draws, request);
    if (this.view.analyst.tables.routines.useSequences(functions)) transaction.draws.expect();
    const isLocal =
      analysis.kind === 'gtm' &&
      analysis.time === null &&
      analysis.referenceSystems === undefined &&
      !mentionsTime(request.text);
    if (isLocal && sql.word(0) !== 'create')
      return this.#local(request, { ...analysis, runsCode: analysis.runsCode || runsCode });
    // The gtm refuses to describe a statement whose columns have changed.
    const description = await describeParsed(gtm, name, NOTHING);
    const evaluate = async (): Promise<(string | null)[][]> => {
      const list = `select ${types.map((type, i) => `(${written[i]})::${type}`).join(', ')}`;
      const { backend } = await transaction.on(GTM);
      return backend.run(
        transaction.status === 'I'
          ? list
          : withTimesOf(this.context, await withOneClock(list, this.context)),
      );
    };
    const [values = []] = await (runsCode
      ? transaction.within(() => guarded(this.context, evaluate))
      : evaluate());
    // A value in place of a parameter would give its column another name.
    if (at === 0)
      return super.run({
        ...rewritten(request, query),
        types: description.parameters,
        columns: description.columns,
        parameters: values.map((one) => ({
          format: 0,
          value: one === null ? null : Buffer.from(one),
        })),
      });
    const text = replaceParameters(
      query,
      values.map((value, i) => `(${literal(value)}::${types[i]})`),
    );
    const end = params.length > 0 ? sql.find(at + 2, ')') + 1 : at + 2;
    return super.run(rewritten(request, sql.with([sql.replacement(at, end, text)])));
  }
}
