/**
 * Executes a session's statements with Citus. They run on the gtm, which is Citus's coordinator. A
 * statement for one key outside a transaction block goes directly to the datanode that has the key.
 * This is only an optimization: any node of Citus can query any shard.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import type { SessionState } from '../../router/session/session-state.ts';
import { PARSED_BYTES, traitsOf } from '../../router/sql/statement.ts';
import type { Traits } from '../../router/sql/traits.ts';
import { commandComplete } from '../../wire/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { ALL_DEFINITIONS, CHANGED_DEFINITIONS } from '../catalog/extent.ts';
import { passingGate } from '../commit/gate.ts';
import { takesSnapshot } from '../commit/snapshot.ts';
import { keysOf, type Effects } from '../plan/analysis.ts';
import { LOGIN_TRIGGER } from '../plan/inspect.ts';
import { describe } from '../session/exchange.ts';
import type { Context } from '../session/context.ts';
import { Executor, type Engine, type Statement } from '../execute/executor.ts';
import { logSequences } from '../execute/unlogged-sequences.ts';
import type { Tables } from '../catalog/tables.ts';
import { Unread } from '../catalog/unread.ts';
import { isOldMap } from '../execute/old-map.ts';
import { rewritten, type Request } from '../session/request.ts';
import type { SessionView } from '../session/session-view.ts';
import { GTM, notSupported } from '../nodes.ts';
import type { Course } from './changed-settings.ts';
import { courseFor, settingsToFollow } from './code-settings.ts';
import { runCitusCommand } from './distribute.ts';
import { skipsExtension } from './extensions.ts';
import { correctionOf, runCorrected } from './inserts.ts';
import { Gate, type GateOptions } from './gate.ts';
import { Hold, Pauses } from './hold.ts';
import { awaitWriters, lockOnGtm, type TableLock } from './locks.ts';
import { withOneTime } from './one-time.ts';
import { fitsInBlock, refuseOwnCommits } from './procedures.ts';
import { leavesNothing, readsShards } from './reads.ts';
import { refuseSecondNode } from './serializable.ts';
import { Snapshots, type Locking } from './snapshot.ts';
import { SqlText } from '../plan/sql-text.ts';
import { tryParse } from '../plan/tree.ts';
import { refuseSettingsOnShards, refuseWrongAnswers, type Definition } from './wrong-answers.ts';
import { refuseWrongDefinitions } from './wrong-definitions.ts';
import { hasLostNode, outcomeUnknown, translate } from './errors.ts';
import {
  hasSettingsToPassOn,
  liftLimits,
  passOnSettings,
  PROPAGATE,
  SHAPING_VALUES,
} from './settings.ts';

export function citusEngine(options: GateOptions): Engine {
  const gate = new Gate(options);
  const snapshots = new Snapshots(options, gate);
  const pauses = new Pauses(new Hold(options, gate), gate, options.waitMs);
  return {
    ready: (gtm) => gate.awaitSetUp(gtm),
    executor: (context, view) =>
      new CitusExecutor(context, view, gate, snapshots, pauses, options.waitMs),
    close: () => {
      snapshots.close();
      pauses.close();
      return gate.close();
    },
  };
}

/** The functions of Citus that change where rows are stored. */
const PLACES_ROWS =
  /distribute|^create_reference_table$|_shard_placement$|rebalance|drain_node|split_shard|isolate_tenant/;
/** The SQLSTATE classes with which a datanode refuses a role or an object that only the gtm has. */
const ONLY_ON_GTM = /^(?:0A|28|3D|3F|42|22023)/;
/** The first words of statements that use rows. */
const USES_ROWS =
  /^(?:\(|select|with|table|values|insert|update|delete|merge|copy|explain|execute|declare)$/;
const RUNS_CODE = /^(?:call|do)$/;
/** DDL that may compute values on the datanodes, or leave an unlogged sequence. */
const DEFINES_ROWS = /^(?:alter table|create (?:unique )?index)\b|^(?:create|alter) .*\bunlogged\b/;
/** Only a warning tells that somebody has canceled a commit's wait for the replicas. */
const HEAR_WARNINGS = 'set local client_min_messages = warning;';
const USE_TWO_PHASES = `${HEAR_WARNINGS} select pg_catalog.pgxc_use_two_phases();`;
/** Deferred triggers may read and wait, so they come first. The datanodes need none of the gate's settings. */
const BEFORE_GATE = `set constraints all immediate; ${PROPAGATE} = none;`;
const DEFINES = /^(?:create|alter|drop|grant|revoke|comment|reassign|security|import)$/;
/** DDL with one of these words may be unable to run in a transaction block. */
const NEEDS_NO_BLOCK = /^(?:concurrently|database|tablespace|system|subscription|extension)$/;
const STAYS_ON_GTM = /^\s*create\s+(?:unlogged\s+)?table\s(?!\s*if\s|[^]*\bpartition\s+of\b)/i;
const NOT_DISTRIBUTED = {
  message: 'the table is not distributed, so its rows are stored on the gtm',
  hint: 'Use ALTER TABLE with DISTRIBUTE BY, or create_distributed_table().',
};

class CitusExecutor extends Executor {
  readonly #gate: Gate;
  readonly #snapshots: Snapshots;
  readonly #pauses: Pauses;
  readonly #waitMs: number;
  /** The settings that the open transaction has passed on to the datanodes; null if none. */
  #passedOn: SessionState | null = null;
  /** Where the open transaction has first written: the gtm, or a datanode and a key. */
  #writer: string | null = null;
  #hasWritten = false;
  /** Whether the open transaction has executed TRUNCATE, and has declared a cursor on several shards. */
  #truncates = false;
  #hasCursor = false;
  /** Whether its snapshots are those of one statement, which follows them at once. */
  #isBrief = false;
  /** Whether it has its snapshots although PostgreSQL would not have taken one yet. */
  #isEarly = false;
  /** The locks that the datanodes are to take before their snapshots. */
  #held: readonly TableLock[] = [];

  constructor(
    context: Context,
    view: SessionView,
    gate: Gate,
    snapshots: Snapshots,
    pauses: Pauses,
    waitMs: number,
  ) {
    super(context, view);
    this.#gate = gate;
    this.#snapshots = snapshots;
    this.#pauses = pauses;
    this.#waitMs = waitMs;
    view.loginSettings = SHAPING_VALUES;
    const { transaction } = context;
    transaction.finish = async () => {
      // Deferred triggers get the settings that have changed since their statements.
      if (this.#hasWritten && transaction.has(GTM) && view.analyst.tables.hasDeferredTriggers) {
        if (view.isStale) await view.refresh();
        await this.prepareTransaction(false);
      }
      if (transaction.isSerializable && transaction.snapshotMap !== null)
        await refuseSecondNode(context, gate, this.#truncates);
      if (this.#hasWritten && transaction.hasMarks && transaction.has(GTM)) {
        const { backend } = await transaction.reach(GTM);
        // For a rollback to a savepoint, Citus would send each datanode a cancel request, which takes milliseconds.
        transaction.beforeCommit += BEFORE_GATE + (await passingGate(backend, true));
      }
    };
    // On a datanode, Citus executes prepared statements faster without generic plans.
    transaction.connections.datanodeDefaults = { plan_cache_mode: 'force_custom_plan' };
  }

  override explain(error: unknown): unknown {
    const { transaction } = this.context;
    const { failedCommit } = transaction;
    transaction.failedCommit = null;
    return error instanceof UpstreamError
      ? new UpstreamError(GTM, translate(error.error, failedCommit))
      : error;
  }

  /** No reset reaches Citus's own connections, so no other session may get those of this process. */
  protected override leavesState({ kind }: Statement): void {
    const { gtm } = this.context.transaction.connections;
    if (gtm !== null && (kind === 'routed' || kind === 'planned')) gtm.isSpent = true;
  }

  /** Whether an isolated transaction gets consistent snapshots. A serializable one depends on them. */
  get #wantsSnapshots(): boolean {
    return this.view.readsConsistently !== false || this.context.transaction.isSerializable;
  }

  override run(request: Request): Promise<Buffer> {
    const { transaction } = this.context;
    // Citus would not give its later connections what was passed on since the savepoint.
    if (this.#passedOn !== null && firstWord(request) === 'release')
      this.#passedOn = { ...this.#passedOn };
    if (this.#isToBeRaised && mayPrecedeLock(request)) return this.#raise(request);
    return transaction.awaitsSnapshot && this.#wantsSnapshots && firstWord(request) === 'lock'
      ? this.#lockFirst(request)
      : super.run(request);
  }

  get #isToBeRaised(): boolean {
    const { transaction } = this.context;
    return (
      this.view.readsConsistently === true && transaction.status === 'T' && !transaction.has(GTM)
    );
  }

  /** Raises the transaction without taking its snapshots yet. */
  async #raise(request: Request): Promise<Buffer> {
    const { transaction } = this.context;
    if (!transaction.isolated) await transaction.setModes('isolation level repeatable read');
    await this.#join(null);
    return this.run(request);
  }

  /** Executes LOCK before the snapshots. It bypasses the analysis, which may need a query on the gtm. */
  async #lockFirst(request: Request): Promise<Buffer> {
    const { transaction, database } = this.context;
    const { datanodes } = database.tables;
    await this.#join(null);
    const [end, held] = await lockOnGtm(transaction, this.#gate, () =>
      this.forward(GTM, request, true),
    );
    this.#held = held;
    await awaitWriters(transaction, this.#gate, datanodes, held, this.#waitMs);
    return end;
  }

  override async takeSnapshot(text: string): Promise<void> {
    if (!this.#wantsSnapshots) return;
    const word = firstWord({ text });
    // Before these, the session's settings are read with a query.
    const isAfterQuery = this.view.isStale && /^(?:reset|show|notify|\w*listen)$/.test(word);
    // A rollback to a savepoint must not undo the settings that come with the snapshots.
    const isEarly = isAfterQuery || word === 'savepoint';
    if (!isEarly && !takesSnapshot(text)) return;
    await this.#join({});
    this.#isEarly = isEarly;
  }

  /**
   * Makes the gtm a part of the open transaction.
   * @param locking null if the transaction is not to take its snapshots now
   */
  async #join(locking: Locking | null): Promise<void> {
    const { transaction, database } = this.context;
    const isNew = !transaction.has(GTM);
    if (isNew) {
      this.#passedOn = this.#writer = null;
      this.#hasWritten = this.#truncates = this.#hasCursor = this.#isEarly = false;
      this.#held = [];
    }
    if (locking !== null) {
      await this.#snapshots.take(transaction, database.tables.datanodes, {
        ...locking,
        held: this.#held,
      });
      transaction.snapshotMap = database.tables.map;
      this.#isBrief = locking.within !== undefined;
    }
    if (!isNew) return;
    await transaction.on(GTM);
    await liftLimits(transaction, this.view.limits);
  }

  /** Gives the open transaction its snapshots and its settings on the datanodes, if it needs them. */
  override async prepareTransaction(writesOnGtm: boolean): Promise<void> {
    const { transaction } = this.context;
    this.#hasWritten ||= writesOnGtm;
    if (transaction.status !== 'T') return;
    const isDue = writesOnGtm && transaction.awaitsSnapshot && this.#wantsSnapshots;
    await this.#join(isDue || this.#isToBeRaised ? {} : null);
    if (writesOnGtm) this.#noteWrite(GTM);
    const { state } = transaction;
    if (this.#passedOn === null ? !hasSettingsToPassOn(state) : this.#passedOn === state) return;
    await passOnSettings(transaction, this.#passedOn);
    this.#passedOn = state;
  }

  protected async execute(request: Request, statement: Statement): Promise<Buffer> {
    const { context, view } = this;
    const { transaction } = context;
    try {
      this.#checkSupported(request, statement);
    } catch (error) {
      if (!(error instanceof Unread)) throw error;
      return view.read(error).then(() => this.execute(request, statement));
    }
    const isLocal = statement.kind === 'gtm' || readsOnlyCopies(statement);
    const correction =
      isLocal || request.maxRows > 0
        ? null
        : correctionOf(request.sample ?? request.text, view.analyst);
    if (correction !== null && transaction.status === 'I')
      return transaction.within(() => this.execute(request, statement));
    const owner = isLocal || correction !== null ? null : view.analyst.route(statement, request);
    const nodes = owner === null ? this.#datanodesFor(request, statement, isLocal) : [owner];
    if (!this.#gate.isOpen(nodes, transaction.has(GTM)))
      await transaction.connections.interrupts.during(this.#gate.pass(nodes));
    const writes = this.#mayWrite(request, statement);
    if (writes && (statement.kind === 'execute' || statement.kind === 'refused'))
      this.expectDraws(this.#drawsOfUnknown(request, statement), request);
    const key = owner === null ? null : onlyKeyOf(statement, request);
    const isGuarded = view.readsConsistently === null && transaction.snapshotMap === null;
    const readsSeveral = isGuarded && key === null && (await this.#readsShards(request, statement));
    // The gtm delivers a notification before the datanodes have committed.
    if (isGuarded && view.isListening && nodes.length > 0 && !readsSeveral)
      await this.#pauses.pass(nodes, transaction.connections.interrupts);
    if (transaction.status !== 'I') {
      if (readsSeveral && this.#mayReadApart(request, statement))
        return this.#readApart(request, statement);
      await this.prepareTransaction(false);
      if (view.readsConsistently === true && transaction.snapshotMap === null && nodes.length > 0)
        throw new ClientError(
          '25001',
          'pgorbit.consistent_reads must be set before the transaction begins',
        );
      if (writes)
        this.#noteWrite(isLocal && !runsCodeOnGtm(statement) ? GTM : key && `${owner} ${key}`);
      if (statement.kind === 'define') this.#truncates ||= firstWord(request) === 'truncate';
      if (readsSeveral) return this.#betweenCommits(request, statement);
      const end = await (correction === null
        ? this.#onGtm(request, statement)
        : this.described(request, (text, description) =>
            runCorrected(correction, text, description, request, context),
          ));
      if (transaction.snapshotMap !== null && !this.#isBrief && !isLocal)
        await this.#snapshots.refuseIfMoved(transaction).catch(this.#failAfter(() => end));
      return end;
    }
    try {
      const isIsolated =
        readsSeveral ||
        transaction.isSerializable ||
        (isGuarded && transaction.isIsolatedByDefault && key === null && !isLocal);
      // Readers can only hold back a write of several keys if it commits in two phases.
      const writesAnywhere = writes && key === null;
      const isDirect =
        owner !== null && !isIsolated && !writesAnywhere && this.#mayGoDirectly(statement);
      if (writes && transaction.hasMarks)
        return await (isDirect
          ? this.#throughGate(owner, request, statement)
          : this.#aloneOnGtm(request, statement, 'gated', isIsolated));
      return await (isDirect
        ? this.#onDatanode(owner, request, statement)
        : this.#aloneOnGtm(request, statement, writesAnywhere ? 'anywhere' : null, isIsolated));
    } catch (error) {
      // Outside a transaction block, the datanode may have committed before it was lost.
      const isUnknown = writes && error instanceof UpstreamError && hasLostNode(error.error);
      throw isUnknown ? new UpstreamError(GTM, outcomeUnknown(error.error)) : error;
    }
  }

  /** Returns a handler for an error after a statement, which sends the rest of the row that the client is reading. */
  #failAfter(answer: () => Buffer | undefined): (error: unknown) => never {
    return (error) => {
      const end = answer();
      if (end !== undefined) this.context.writeUncompleted(end);
      throw error;
    };
  }

  /** Like readsShards(), but it looks into EXECUTE and FETCH. */
  async #readsShards(request: Request, statement: Statement): Promise<boolean> {
    const { analyst } = this.view;
    const { transaction } = this.context;
    if (statement.kind === 'gtm' && this.#hasCursor && transaction.has(GTM))
      if (/^(?:fetch|move)$/.test(firstWord(request))) return true;
    if (statement.kind !== 'execute')
      return readsShards(request.sample ?? request.text, statement, analyst.tables);
    const { backend: gtm } = await transaction.reach(GTM);
    const [[source] = []] = await gtm.run(
      `select statement from pg_catalog.pg_prepared_statements
      where name operator(pg_catalog.=) ${quoteLiteral(statement.statement.name!)}`,
    );
    if (source == null) return false;
    const sql = new SqlText(source);
    const text = sql.slice(sql.word(0) === 'prepare' ? sql.find(0, 'as') + 1 : 0);
    return readsShards(text, analyst.analyse(text), analyst.tables);
  }

  /** Whether a read in a transaction block can have a transaction of its own. */
  #mayReadApart({ text, maxRows }: Request, statement: Statement): boolean {
    return (
      this.context.transaction.isEmpty &&
      maxRows === 0 &&
      leavesNothing(statement, traitsIn(text), this.view.analyst.tables.routines)
    );
  }

  /** Reads with snapshots that the rest of the transaction does not keep, so no commit has to wait. */
  async #readApart(request: Request, statement: Statement): Promise<Buffer> {
    const { transaction } = this.context;
    const { modes } = transaction;
    try {
      await this.#join({ within: lockingFor(request) });
      const end = await this.execute(request, statement);
      await transaction.restart();
      return end;
    } finally {
      transaction.modes = modes;
    }
  }

  /** Reads in a READ COMMITTED transaction, while commits wait. */
  async #betweenCommits(request: Request, statement: Statement): Promise<Buffer> {
    const { transaction, database } = this.context;
    // Citus reads the shards at the first FETCH.
    if (firstWord(request) === 'declare') {
      this.#hasCursor = true;
      return this.#onGtm(request, statement);
    }
    await lockingFor(request)((await transaction.on(GTM)).backend);
    let end: Buffer | undefined;
    const read = async (): Promise<Buffer> => (end = await this.#onGtm(request, statement));
    return this.#pauses
      .run(database.tables.datanodes, transaction.connections.interrupts, read)
      .catch(this.#failAfter(() => end));
  }

  /** Refuses statements to which Citus would give wrong answers. */
  #checkSupported(request: Request, statement: Statement): void {
    const text = request.sample ?? request.text;
    const { kind } = statement;
    const { transaction } = this.context;
    if (kind === 'refused' && statement.error === LOGIN_TRIGGER) throw LOGIN_TRIGGER;
    if (kind === 'refused' && hidesModes(text, transaction.isReadOnly)) throw statement.error;
    if (this.#isEarly && transaction.snapshotMap !== null) {
      if (firstWord(request) === 'lock')
        throw notSupported(
          'LOCK comes too late, because this transaction has its snapshots already',
          'Run LOCK before SAVEPOINT, SHOW and RESET.',
        );
      this.#isEarly = !takesSnapshot(text);
    }
    if (kind !== 'gtm' && transaction.inexactStyle !== null)
      throw notSupported(
        'Citus would change values with this DateStyle or extra_float_digits',
        'Set DateStyle to ISO, and extra_float_digits to 1 or more.',
      );
    refuseWrongAnswers(text, statement, this.view.analyst);
  }

  /** Returns the datanodes that a statement may need. DDL also needs those that have no shards yet. */
  #datanodesFor({ text }: Request, { kind }: Statement, isLocal: boolean): readonly string[] {
    const { database } = this.context;
    if (kind === 'cluster' && /^\s*execute\b/i.test(text)) return [];
    if (kind === 'define' || kind === 'maintain' || kind === 'cluster' || placesRows(text))
      return database.datanodes;
    return isLocal ? [] : database.tables.datanodes;
  }

  #mayWrite({ text }: Request, statement: Statement): boolean {
    if (statement.kind === 'routed') return statement.writes;
    const { reads, functions } = traitsIn(text);
    const { routines } = this.view.analyst.tables;
    return (
      (statement.kind === 'gtm' ? statement.writes : !reads) ||
      functions.some((name) => routines.named(name).length > 0)
    );
  }

  /** Effects.draws of a statement that the analysis does not see through. */
  #drawsOfUnknown({ text }: Request, { kind }: Statement): Effects['draws'] {
    const { routines } = this.view.analyst.tables;
    const isOpaque = kind === 'execute' || text.length > PARSED_BYTES || /^\s*do\b/i.test(text);
    return isOpaque || routines.useSequences(traitsIn(text).functions) ? 'now' : 'default';
  }

  /**
   * Forces a two-phase commit if the transaction may write on several nodes. Citus would commit in
   * one phase, and so not atomically, if the second node is the gtm or a datanode read earlier.
   * So does a second key, because readers can only hold back a commit in two phases.
   * @param place as for #writer; null if the statement may write anywhere
   */
  #noteWrite(place: string | null): void {
    const { transaction } = this.context;
    this.#hasWritten = true;
    this.#writer ??= place;
    if (place === null || place !== this.#writer) transaction.beforeCommit = USE_TWO_PHASES;
    else if (place === GTM) transaction.beforeCommit ||= HEAR_WARNINGS;
  }

  /**
   * Whether the statement can bypass the gtm. With pgorbit.consistent_reads = on it may use only one shard,
   * because two shards on one datanode may commit at different moments. Nor may the session listen,
   * because the gtm can deliver a notification before the datanodes have committed.
   */
  #mayGoDirectly(statement: Statement): boolean {
    return (
      statement.kind === 'routed' &&
      !statement.hasUserTypes &&
      (this.view.readsConsistently !== true ||
        (statement.pins.length === 1 && !this.view.isListening))
    );
  }

  async #onDatanode(node: string, request: Request, statement: Statement): Promise<Buffer> {
    this.answer.begin();
    try {
      return await this.forward(node, request, true);
    } catch (error) {
      const isRefused =
        isOldMap(error) || (error instanceof UpstreamError && ONLY_ON_GTM.test(error.state));
      const rest = isRefused ? this.answer.rest(request) : null;
      if (rest === null) throw error;
      const { transaction } = this.context;
      if (transaction.status === 'I') return this.#aloneOnGtm(rest, statement, null, false);
      await transaction.restart();
      transaction.beforeCommit = '';
      return this.execute(rest, statement);
    }
  }

  /** Writes directly on a datanode, and passes its gate of marks. Without one, the gtm's has to serve. */
  async #throughGate(node: string, request: Request, statement: Statement): Promise<Buffer> {
    const { transaction } = this.context;
    const passing = await passingGate((await transaction.reach(node)).backend);
    if (passing === '') return this.#aloneOnGtm(request, statement, 'gated', false);
    return this.#inBlock(() => {
      transaction.beforeCommit = passing;
      return this.#onDatanode(node, request, statement);
    });
  }

  #inBlock(work: () => Promise<Buffer>): Promise<Buffer> {
    let end: Buffer | undefined;
    return this.context.transaction
      .within(async () => (end = await work()))
      .catch(this.#failAfter(() => end));
  }

  /**
   * Executes an autocommit statement on the gtm, in a transaction block if it needs one.
   * @param writes whether it may write on several nodes, or writes at all while there are marks
   */
  async #aloneOnGtm(
    request: Request,
    statement: Statement,
    writes: 'anywhere' | 'gated' | null,
    isIsolated: boolean,
  ): Promise<Buffer> {
    const { transaction } = this.context;
    const needsBlock =
      writes !== null ||
      isIsolated ||
      this.view.readsConsistently === true ||
      hasSettingsToPassOn(transaction.state) ||
      (this.#courseOf(request, statement)?.toPassOn.size ?? 0) > 0;
    const { tables } = this.view.analyst;
    if (RUNS_CODE.test(firstWord(request)))
      refuseOwnCommits(request.text, tables, transaction.isSerializable);
    if (needsBlock && usesRows(request, statement, tables))
      return this.#inBlock(async () => {
        if (isIsolated) await this.#join({ within: lockingFor(request) });
        return this.execute(request, statement);
      });
    if (writes === 'gated') {
      if (mayRunInBlock(request, statement))
        return this.#inBlock(() => this.execute(request, statement));
      // Nothing can precede its own commits, so it passes the gate once, for all of them.
      const { backend } = await transaction.on(GTM);
      await backend
        .run(`begin; ${PROPAGATE} = none; ${await passingGate(backend)} rollback`)
        .catch(async (error: unknown) => {
          await backend.run('rollback').catch(() => backend.close());
          throw error;
        });
    }
    return this.#onGtm(request, statement);
  }

  #courseOf({ text, sample }: Request, statement: Statement): Course | null {
    if (statement.kind === 'cluster' || statement.kind === 'routed') return null;
    const sql = new SqlText(text.slice(0, PARSED_BYTES));
    const word = fillsNewTable(sql) ? 'create table as' : sql.word(0);
    return courseFor(sample ?? text, word, statement, this.view.analyst.tables);
  }

  /** Executes a statement on the gtm. Meanwhile Citus passes on the SET LOCAL commands of its code, if need be. */
  async #onGtm(request: Request, statement: Statement): Promise<Buffer> {
    const course = this.#courseOf(request, statement);
    if (course === null) return this.#checked(request, statement);
    const { text, maxRows } = request;
    const { transaction } = this.context;
    const runsLater =
      /^(?:prepare|declare)$/.test(firstWord(request)) || (maxRows > 0 && /\bfrom\b/i.test(text));
    const names = await settingsToFollow(text, course, runsLater, this.context);
    if (names.length === 0) return this.#checked(request, statement);
    const { backend: gtm } = await transaction.on(GTM);
    await gtm.run(`${PROPAGATE} = local`);
    // The next statement passes these on again, because the code may restore them in another way.
    const { settings } = this.#passedOn ?? transaction.state;
    this.#passedOn = {
      ...transaction.state,
      settings: { ...settings, ...Object.fromEntries(names.map((name) => [name, ''])) },
    };
    const end = await this.#checked(request, statement);
    await gtm.run(`${PROPAGATE} to default`);
    return end;
  }

  async #checked(request: Request, statement: Statement): Promise<Buffer> {
    const { text, sample } = request;
    const definitions = refuseWrongAnswers(sample ?? text, statement, this.view.analyst);
    if (definitions.length === 0) return this.#send(request, statement, definitions);
    const checkAgain = await refuseWrongDefinitions(definitions, firstWord(request), this.context);
    const { transaction } = this.context;
    const isAlter = firstWord(request) === 'alter' && transaction.status !== 'I';
    const timed = isAlter ? await withOneTime(text, definitions[0]!.statement, this.context) : null;
    const sent = timed === null ? request : rewritten(request, timed.text);
    const end = await this.#send(sent, statement, definitions);
    const finish = async (): Promise<void> => {
      await checkAgain();
      for (const sql of timed?.defaults ?? []) await (await transaction.on(GTM)).backend.run(sql);
    };
    await finish().catch(this.#failAfter(() => end));
    return end;
  }

  async #send(
    request: Request,
    statement: Statement,
    definitions: readonly Definition[],
  ): Promise<Buffer> {
    const { context, view } = this;
    const { text } = request;
    const { kind } = statement;
    if (kind === 'routed' && statement.pins.length > 0)
      refuseSettingsOnShards(request.sample ?? text, view.analyst);
    if (kind === 'routed') return this.forward(GTM, request, true);
    if (kind === 'define' && (await skipsExtension(text, context)))
      return Buffer.concat([request.opening(null), commandComplete('CREATE EXTENSION')]);
    if (kind === 'define' || kind === 'cluster' || placesRows(text))
      view.announceAtEnd(
        /\b(?:rename|schema)\b/i.test(text) ? ALL_DEFINITIONS : CHANGED_DEFINITIONS,
      );
    if (kind === 'cluster') return runCitusCommand(request, context);
    // With Citus the gtm stores rows too. Assume a write, so that an unconfirmed commit is
    // reported.
    const end = await (kind === 'gtm'
      ? this.onGtm(request, { ...statement, writes: true })
      : this.forward(GTM, request, true));
    const { transaction } = context;
    if (transaction.has(GTM))
      for (const one of definitions.filter(({ isComputed }) => !isComputed))
        await logSequences((await transaction.reach(GTM)).backend, one.statement, one.text);
    // The statement may be LISTEN or UNLISTEN.
    if (kind === 'gtm' && /listen/i.test(text)) view.changed();
    // The gtm found a table that the cached definitions lack, perhaps created by a function.
    if (kind === 'refused' && statement.error.report('ERROR').code === '42P01')
      view.announceAtEnd(CHANGED_DEFINITIONS);
    if (kind === 'define' && STAYS_ON_GTM.test(text)) context.notice(NOT_DISTRIBUTED);
    return end;
  }
}

/** Whether a refused SET would give the transaction modes or a snapshot that the coordinator has to know. */
function hidesModes(text: string, isReadOnly: boolean): boolean {
  const statement = /^(?:re)?set$/.test(firstWord({ text })) ? tryParse(text) : null;
  if (statement == null || !('VariableSetStmt' in statement)) return false;
  return isReadOnly || statement.VariableSetStmt.name?.toLowerCase() !== 'transaction_read_only';
}

/** The gtm has a copy of each replicated table, too. */
const readsOnlyCopies = (statement: Statement): boolean =>
  statement.kind === 'routed' && statement.pins.length === 0;

/** The triggers of a table on the gtm can change distributed tables. */
const runsCodeOnGtm = (statement: Statement): boolean =>
  statement.kind === 'gtm' && statement.writes && statement.runsCode;

/** Returns the key of a statement that has been routed to a datanode, or null if it has several. */
function onlyKeyOf(statement: Statement, request: Request): string | null {
  const keys = new Set(statement.kind === 'routed' ? keysOf(statement.pins, request) : []);
  return keys.size === 1 ? JSON.stringify([...keys]) : null;
}

/** Parsing a statement locks its tables. A snapshot from before that would miss their rows after TRUNCATE. */
const lockingFor =
  ({ text, types }: Request) =>
  (gtm: Backend): Promise<unknown> =>
    describe(gtm, text, types);

const firstWord = ({ text }: Pick<Request, 'text'>): string =>
  new SqlText(text.slice(0, PARSED_BYTES)).word(0);

/** Whether a statement needs the gtm, but no snapshot. */
function mayPrecedeLock({ text }: Request): boolean {
  const sql = new SqlText(text.slice(0, PARSED_BYTES));
  return /^(?:lock|set|savepoint)$/.test(sql.word(0)) && sql.word(1) !== 'transaction';
}

const traitsIn = (text: string): Traits => traitsOf(text.length > PARSED_BYTES ? null : text);

const placesRows = (text: string): boolean =>
  traitsIn(text).functions.some((name) => PLACES_ROWS.test(name));

/** Whether a write that uses no distributed table can run in a transaction block. */
function mayRunInBlock({ text }: Request, { kind }: Statement): boolean {
  const words = new SqlText(text.slice(0, PARSED_BYTES)).tokens.map(({ word }) => word);
  if (kind === 'cluster' || kind === 'maintain') return false;
  return DEFINES.test(words[0]!)
    ? !words.some((word) => NEEDS_NO_BLOCK.test(word))
    : USES_ROWS.test(words[0]!) && !placesRows(text);
}

const hasQuery = (sql: SqlText): boolean =>
  /^(?:\(|select|with|table|execute)$/.test(sql.word(sql.find(0, 'as') + 1));

const fillsNewTable = (sql: SqlText): boolean =>
  sql.word(0) === 'create' && sql.find(0, 'table', 'materialized') < 4 && hasQuery(sql);

/** Whether a statement may use the rows of distributed tables, and can run in a transaction block. */
function usesRows({ text }: Request, statement: Statement, tables: Tables): boolean {
  const { kind } = statement;
  const isLocal = kind === 'gtm' && !runsCodeOnGtm(statement);
  const sql = new SqlText(text.slice(0, PARSED_BYTES));
  if (RUNS_CODE.test(sql.word(0))) return fitsInBlock(text, tables);
  const words = (): string => sql.tokens.map(({ word }) => word).join(' ');
  if (kind === 'define' && DEFINES_ROWS.test(words())) return true;
  // Citus runs much that the default engine refuses.
  if (kind === 'refused' && /^alter table (?!.*\bconcurrently\b)/.test(words())) return true;
  if (sql.word(0) === 'create') return hasQuery(sql);
  return (
    /^(?:refresh|truncate)$/.test(sql.word(0)) ||
    (!isLocal && kind !== 'cluster' && USES_ROWS.test(sql.word(0)) && !placesRows(text))
  );
}
