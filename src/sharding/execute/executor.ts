/** Executes the statements of one session. This is the part that both sharding engines share. */
import type { Backend } from '../../router/servers/backend.ts';
import { PARSED_BYTES, traitsOf } from '../../router/sql/statement.ts';
import { traitsByWords, type Traits } from '../../router/sql/traits.ts';
import { commandComplete, emptyQueryResponse, noticeResponse } from '../../wire/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import type { Analysis, Effects } from '../plan/analysis.ts';
import type { Tables } from '../catalog/tables.ts';
import { Unread } from '../catalog/unread.ts';
import { readLongInsert } from '../plan/long-insert.ts';
import { inTurns, LONG_TEXT } from '../plan/turns.ts';
import { runOn } from './answers.ts';
import type { Context } from '../session/context.ts';
import { close, describe, SYNC, withFormats, type Description } from '../session/exchange.ts';
import type { Line } from '../session/line.ts';
import { AnswerSoFar } from './old-map.ts';
import { withValues } from './parameter.ts';
import { builtInTypes, isUserType, type Prepared, type Request } from '../session/request.ts';
import { checkColumns } from '../session/result-type.ts';
import type { SessionView } from '../session/session-view.ts';
import { maySignal, runSignaling } from '../session/signals.ts';
import { controlTransaction, modesIn } from '../session/transaction-control.ts';
import { GTM, unknownIfLost } from '../nodes.ts';

/** A sharding engine, as a coordinator uses it for one database. */
export interface Engine {
  /** Waits until the database can be used. `gtm` is the connection of a client that logs in. */
  ready?(gtm: Backend): Promise<void>;
  executor(context: Context, view: SessionView): Executor;
  /** Closes the engine's own connections. It never fails. */
  close?(): Promise<void>;
}

/** A statement that the engine executes: any that does not control the transaction. */
export type Statement = Exclude<Analysis, { kind: 'transaction' | 'empty' | 'modes' }>;

/** Statements that must not be preceded by a query, because that would take a snapshot. */
const BEFORE_SNAPSHOT = /^\s*(?:set|begin|start|commit|end|rollback|abort)\b/i;

/** Saves the most frequent statements a second search for their shape. */
const routedTraits = new WeakMap<Analysis, Traits>();

/** The definitions with which the types of a prepared statement's parameters were last inferred. */
const inferredWith = new WeakMap<Request['types'], WeakRef<Tables>>();

function traitsFor(text: string, analysis: Analysis): Traits {
  let traits = routedTraits.get(analysis);
  if (traits === undefined) {
    traits =
      text.length > PARSED_BYTES
        ? { ...traitsByWords(text), sets: analysis.kind === 'gtm' || /set_config/i.test(text) }
        : traitsOf(text);
    if (analysis.kind === 'routed') routedTraits.set(analysis, traits);
  }
  return traits;
}

export abstract class Executor {
  /** The statements that the client has prepared with Parse messages, by name. */
  readonly prepared = new Map<string, Prepared>();
  readonly answer = new AnswerSoFar();
  protected readonly context: Context;
  protected readonly view: SessionView;

  constructor(context: Context, view: SessionView) {
    this.context = context;
    this.view = view;
  }

  /**
   * Executes one statement.
   * @returns the end of the answer, which the caller sends
   * @throws UpstreamError, ClientError or Lost. The client may have received rows before.
   */
  async run(request: Request): Promise<Buffer> {
    const context = this.context;
    const { transaction } = context;
    if (request.text.length > LONG_TEXT && request.sample === undefined)
      request = { ...request, sample: (await inTurns(readLongInsert(request.text)))?.sample };
    const analysed = request.sample ?? request.text;
    transaction.beginStatement();
    const holding = transaction.connections.hold(transaction.status === 'I');
    if (holding !== undefined) await holding;
    if (context.database.isInDoubt && !BEFORE_SNAPSHOT.test(request.text))
      await this.view.acceptInvalidations();
    // This comes first, because refresh() runs a query on the gtm.
    if (transaction.awaitsSnapshot) await this.takeSnapshot(request.text);
    // A statement such as LOCK reads no setting, and must not get a snapshot from refresh().
    const lacksSettings = !transaction.awaitsSnapshot && this.view.mayLackSettings(request);
    if (
      (lacksSettings || this.view.isStale) &&
      transaction.status !== 'E' &&
      (!BEFORE_SNAPSHOT.test(request.text) || transaction.connections.datanodeSettings.hasChanged)
    )
      await this.view.refresh();
    const analysis = this.view.analyst.analyse(analysed);
    if (analysis.kind === 'transaction') {
      if (analysis.statement.kind === 'TRANS_STMT_SAVEPOINT') await this.prepareTransaction(false);
      const tag = await controlTransaction(analysis.statement, request.text, context);
      if (tag === 'ROLLBACK') this.view.rolledBack();
      return done(request, tag);
    }
    if (analysis.kind === 'empty')
      return Buffer.concat([request.opening(null), emptyQueryResponse()]);
    transaction.refuseIfFailed();
    if (this.view.lacksDefinitions && !(analysis.kind === 'define' && analysis.usesNoDefinitions))
      return this.view.catchUp().then(() => this.run(request));
    this.view.checkReadable(request.text, analysis.kind !== 'gtm');
    if (request.isPrepared === true) this.view.checkPrepared(request.text);
    if (this.mayCopyRows(request, analysis)) this.view.checkArrays();
    if (analysis.kind === 'modes') return this.#setModes(request);
    if (analysis.kind === 'refused' && analysis.error instanceof Unread)
      return this.view.read(analysis.error).then(() => this.run(request));
    this.analysed(analysed, analysis);
    if ('draws' in analysis) this.expectDraws(analysis.draws, request);
    if (request.messagesFor !== null && request.types.some(isUserType))
      request = await this.#withUserTypes(request);
    const traits = traitsFor(analysed, analysis);
    const succeeded = transaction.connections.note(traits);
    const end = await (this.view.mayChange(traits, analysis)
      ? this.view.watching(request, traits, analysis, async (lasts) => {
          if (lasts) this.leavesState(analysis);
          return traits.setsProcessDependent
            ? this.#set(request, analysis, traits)
            : this.#run(request, analysis);
        })
      : this.#run(request, analysis));
    succeeded?.();
    return end;
  }

  /** A datanode has to infer user-defined types, so it gets the parameters only while it would infer the same. */
  async #withUserTypes(request: Request): Promise<Request> {
    const { text, types } = request;
    const { tables } = this.view.analyst;
    this.context.revalidation.usesColumns();
    if (inferredWith.get(types)?.deref() === tables) return request;
    const { backend: gtm } = await this.context.transaction.reach(GTM);
    const { parameters } = await describe(gtm, text, builtInTypes(types));
    if (parameters.join() !== types.join()) return { ...request, messagesFor: null };
    inferredWith.set(types, new WeakRef(tables));
    return request;
  }

  #run(request: Request, statement: Statement): Promise<Buffer> {
    return statement.kind !== 'routed' && maySignal(request.text)
      ? this.#signal(request)
      : this.execute(request, statement);
  }

  /** Tries SET again in a new process, unless the transaction has done something before it. */
  async #set(request: Request, statement: Statement, traits: Traits): Promise<Buffer> {
    const { transaction } = this.context;
    const { connections } = transaction;
    const isFirst = transaction.isEmpty;
    const wasIdle = transaction.status === 'I';
    this.answer.begin();
    try {
      return await this.execute(request, statement);
    } catch (error) {
      await this.context.revalidation.confirm();
      const rest = isFirst ? this.answer.rest(request) : null;
      if (rest === null || !(error instanceof UpstreamError) || !connections.startAfresh(error))
        throw error;
      await (wasIdle ? transaction.rollback() : transaction.restart());
      await transaction.reach(GTM);
      connections.note(traits);
      return this.execute(rest, statement);
    }
  }

  /** It may throw at once instead of rejecting. */
  protected abstract execute(request: Request, statement: Statement): Promise<Buffer>;

  /** Called when the cached definitions have decided how a statement runs. */
  protected analysed(_text: string, _statement: Statement): void {}

  protected expectDraws(draws: Effects['draws'], { maxRows }: Request): void {
    const { transaction } = this.context;
    if (draws === null || (transaction.isExplicit ? transaction.isReadOnly : draws === 'default'))
      return;
    const goesOn = draws === 'cursor' || (draws === 'now' && maxRows > 0);
    transaction.draws.expect(goesOn && transaction.status !== 'I');
  }

  /** Called before a statement that is likely to leave something in the processes that run it. */
  protected leavesState(_statement: Statement): void {}

  /** Whether a statement may send rows from one node to another. */
  protected mayCopyRows(_request: Request, analysis: Analysis): boolean {
    return analysis.kind !== 'gtm';
  }

  /** Takes the snapshots of an isolated transaction, if PostgreSQL would for this statement. */
  async takeSnapshot(_text: string): Promise<void> {}

  /** Called before a savepoint and before a FunctionCall message, which execute() does not see. */
  async prepareTransaction(_writesOnGtm: boolean): Promise<void> {}

  /** Has `run` answer a further Execute message for a portal that is open on a node. */
  continuePortal(_line: Line, run: () => Promise<Buffer>): Promise<Buffer> {
    return run();
  }

  /** Translates the error of a statement or a commit for the client. */
  explain(error: unknown): unknown {
    return error;
  }

  /** Forgets a statement that the client has prepared with a Parse message. */
  async deallocate(name: string): Promise<void> {
    this.prepared.delete(name);
    for (const { backend } of this.context.transaction.lines)
      if (backend.statements.delete(name) && !backend.closed)
        await backend.exchange(Buffer.concat([close('S', name), SYNC]), () => undefined);
  }

  #signal(request: Request): Promise<Buffer> {
    return this.context.transaction.within(async () => {
      await this.prepareTransaction(false);
      return runSignaling(request, this.context, async (listing) =>
        this.execute(listing, this.view.analyst.analyse(listing.text) as Statement),
      );
    });
  }

  /** SET TRANSACTION. */
  async #setModes(request: Request): Promise<Buffer> {
    const { transaction, write } = this.context;
    const message = 'SET TRANSACTION can only be used in transaction blocks';
    if (transaction.status !== 'I') await transaction.setModes(modesIn(request.text));
    else write(noticeResponse({ severity: 'WARNING', code: '25P01', message }));
    return done(request, 'SET');
  }

  protected async onGtm(
    request: Request,
    analysis: Extract<Analysis, { kind: 'gtm' }>,
  ): Promise<Buffer> {
    const { writes, deallocates } = analysis;
    if (deallocates !== null && this.prepared.has(deallocates)) {
      await this.deallocate(deallocates);
      return done(request, 'DEALLOCATE');
    }
    if (analysis.takesAdvisoryLocks) this.context.transaction.mayHoldAdvisoryLocks = true;
    const end = await this.forward(GTM, request, writes);
    if (deallocates === 'all') for (const name of this.prepared.keys()) await this.deallocate(name);
    return end;
  }

  /** Has a node execute a statement as it is. */
  protected async forward(node: string, request: Request, writes: boolean): Promise<Buffer> {
    const { transaction } = this.context;
    const { messagesFor, maxRows, portal } = request;
    if (messagesFor === null || (maxRows > 0 && portal === '' && transaction.status !== 'I'))
      return this.described(request, (text) => {
        const answer = runOn(node, text, request, this.context, writes);
        return writes && transaction.status === 'I' ? answer.catch(unknownIfLost) : answer;
      });
    const found = transaction.onAtOnce(node, writes);
    const line = found instanceof Promise ? await found : found;
    if (maxRows > 0) transaction.portals.set(portal, { node, portal });
    const outgoing = messagesFor(line);
    return await line.pass(outgoing instanceof Promise ? await outgoing : outgoing);
  }

  /** @throws UpstreamError if the gtm finds an error, or other columns than the client expects */
  protected async describe(request: Request): Promise<Description> {
    const { backend: gtm } = await this.context.transaction.reach(GTM);
    const description = await describe(gtm, request.text, request.types);
    // This is where a statement usually waits for DDL.
    this.context.revalidation.usesColumns();
    await this.context.revalidation.check();
    checkColumns(request, description.columns);
    return description;
  }

  /**
   * Has the gtm check the statement and describe its result for the client, and then runs `work`,
   * which gets the statement with values in place of its parameters.
   */
  protected async described(
    request: Request,
    work: (text: string, description: Description) => Promise<Buffer>,
  ): Promise<Buffer> {
    const { transaction, write } = this.context;
    const description = await this.describe(request);
    try {
      const text = await withValues(request, description.parameters, transaction);
      write(request.opening(withFormats(description, request.formats)));
      return await work(text, description);
    } catch (error) {
      // Drop the error position: it refers to a rewritten statement that the client has never seen.
      if (error instanceof UpstreamError) delete error.error.others?.['P'];
      throw error;
    }
  }
}

const done = (request: Request, tag: string): Buffer =>
  Buffer.concat([request.opening(null), commandComplete(tag)]);
