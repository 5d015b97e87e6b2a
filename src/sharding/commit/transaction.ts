/**
 * The transaction of a session, on all nodes that it uses. A transaction that has written on more
 * than one node is committed in two phases: each datanode prepares it, the gtm records the
 * decision, and the datanodes commit.
 */
import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Backend, TransactionStatus } from '../../router/servers/backend.ts';
import { NO_STATE, type SessionState } from '../../router/session/session-state.ts';
import { sleep } from '../../system/lifecycle.ts';
import { parseError, type ServerError } from '../../wire/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import { query } from '../../wire/frontend.ts';
import { ClientError } from '../../wire/server.ts';
import { GTM, isConnectionLost, rolledBack, unknownIfLost } from '../nodes.ts';
import type { Barrier } from './barrier.ts';
import type { Commits, Reader } from './commits.ts';
import { commitDecision, gidOf, type Decisions } from './decisions.ts';
import { Draws } from './draws.ts';
import { passingGate } from './gate.ts';
import { publishMoves, type Move } from './moves.ts';
import { commitPrepared, isDecided, prepareOn } from './prepared.ts';
import { refuseTablesOnGtm, secondNode } from './serializable.ts';
import { quoteIdent } from '../../engine/quote.ts';
import type { OutputStyle } from '../execute/exact-text.ts';
import type { Connections, Nodes } from '../session/connections.ts';
import type { Interrupts } from '../session/interrupts.ts';
import type { Line } from '../session/line.ts';

/** What a transaction uses of its coordinator. */
export interface Surroundings extends Pick<Reader, 'hasCommitted'> {
  connections: Connections;
  barrier: Barrier;
  /** Null with Citus, which commits distributed transactions itself. */
  commits: Commits | null;
  decisions: Decisions;
  /** Whether the agents take marks. */
  hasMarks: () => boolean;
}

const ANY_KEYS: Reader['keys'] = () => null;
/** A transaction that has written more keys than this counts as having written any. */
const KEPT_KEYS = 100;
const ISOLATED = /(?:repeatable|serializable)(?!.*committed)/;
const SERIALIZABLE = /serializable(?!.*(?:committed|repeatable))/;
const READ_ONLY = /read only(?!.*read write)/;
const ADVISORY_LOCK = `
select from pg_catalog.pg_lock_status() where locktype operator(pg_catalog.=) 'advisory'
  and pid operator(pg_catalog.=) pg_catalog.pg_backend_pid() limit 1`;
const HAS_WRITTEN = 'select where pg_catalog.pg_current_xact_id_if_assigned() is not null';
/** SQLSTATEs unique_violation and query_canceled. A cancel can fail a query after its commit. */
const MAY_BE_DECIDED = /^(?:23505|57014)$/;

export class Transaction {
  status: TransactionStatus = 'I';
  readonly connections: Connections;
  readonly draws: Draws;
  /** The session's output settings if they lose information (exact-text.ts); otherwise null. */
  inexactStyle: OutputStyle | null = null;
  /** Whether the client has begun the transaction. Otherwise the coordinator has. */
  isExplicit = false;
  /** The modes of the transaction in lower case, such as `read only`. Later ones take precedence. */
  modes = '';
  /** The client's portals that are open on a node, with the names that they have there. */
  readonly portals = new Map<string, { node: string; portal: string }>();
  /** SQL to run just before a single-node COMMIT. It must end with a semicolon. */
  beforeCommit = '';
  /** The notices of a failed single-node commit. Citus's executor reads and resets this. */
  failedCommit: ServerError[] | null = null;
  /** The version of the map when the transaction took its snapshots; null if it has none. */
  snapshotMap: number | null = null;
  /** Whether the session has taken advisory locks since it was last found to hold none. */
  mayHoldAdvisoryLocks = false;
  /** performance.now() at its beginning, from which now() is derived. */
  began = 0;
  /** Is called whenever a statement is about to use a node within the transaction. */
  onUse: ((line: Line) => void) | null = null;
  /** The first step of this transaction's commit, if its deferred triggers need one. */
  beforeTriggers: (() => Promise<void>) | null = null;
  /** The last work of each transaction of the session, before it is committed. */
  finish: (() => Promise<void>) | null = null;
  /** Has the last word before each commit of the session. */
  approve: (() => Promise<void> | undefined) | null = null;
  /** How often the session's statements have used a node within a transaction. */
  uses = 0;
  /** How often they may have changed the rows of tables. */
  changes = 0;
  /** The OIDs of the tables that it has created, and the moves of other tables that still stand. */
  readonly createdTables = new Set<string>();
  readonly moves: Move[] = [];
  /** Adds the moves that show only at the end of this transaction. */
  beforeMoves: (() => Promise<void>) | null = null;
  readonly #nodes: Nodes;
  readonly #interrupts: Interrupts;
  readonly #barrier: Barrier;
  readonly #commits: Commits | null;
  readonly #decisions: Decisions;
  readonly #hasMarks: () => boolean;
  readonly #reader: Reader;
  /** The datanodes that have finished the commits that the current statement has to see. */
  #caughtUp: string[] = [];
  #isLocking = false;
  /** The values of the distribution columns in the rows that it has changed; null if unknown. */
  #writtenKeys: Set<string> | null = new Set();
  readonly #joined = new Set<Line>();
  readonly #writers = new Set<Line>();
  /** The nodes on which the client has locked rows or tables explicitly. */
  readonly #lockers = new Set<Line>();
  /** Each savepoint stores the modes that RELEASE or ROLLBACK TO restores, and the number of moves. */
  #savepoints: { name: string; modes: string; moves: number }[] = [];
  #defaultModes = '';
  /** The datanode whose tables a serializable transaction has used. No rollback to a savepoint frees it. */
  #home: string | null = null;
  #isUncounted = false;
  /** The session's settings before the transaction; null if it has not changed them. */
  #stateBefore: SessionState | null = null;
  /** Whether settings have been applied within the transaction, so that a rollback undoes them. */
  #hasApplied = false;
  #isCommitting = false;
  #hasRunCode = false;

  constructor({ connections, barrier, commits, decisions, hasCommitted, hasMarks }: Surroundings) {
    this.#hasMarks = hasMarks;
    this.#decisions = decisions;
    this.#commits = commits;
    this.#reader = { keys: ANY_KEYS, hasCommitted, pause: (ms) => this.pause(ms) };
    this.connections = connections;
    this.draws = new Draws(connections);
    this.#nodes = connections.nodes;
    this.#interrupts = connections.interrupts;
    this.#barrier = barrier;
  }

  get lines(): Iterable<Line> {
    return this.connections.lines;
  }

  /** The session's settings, as the datanodes get them. */
  get state(): SessionState {
    return this.connections.state;
  }

  get isCommitting(): boolean {
    return this.#isCommitting;
  }

  get hasMarks(): boolean {
    return this.#hasMarks();
  }

  /** Whether commit() passes the gate of marks (gate.ts). With Citus, the executor sees to that. */
  get isGated(): boolean {
    return this.#commits !== null && this.#hasMarks();
  }

  get isImplicit(): boolean {
    return this.status !== 'I' && !this.isExplicit;
  }

  /** Whether all statements of the transaction use the same snapshot. */
  get isolated(): boolean {
    return this.status === 'T' && ISOLATED.test(`${this.#defaultModes} ${this.modes}`);
  }

  /** Whether it is isolated, and has not taken its snapshots yet. */
  get awaitsSnapshot(): boolean {
    return this.snapshotMap === null && this.isolated;
  }

  get isIsolatedByDefault(): boolean {
    return ISOLATED.test(this.#defaultModes);
  }

  /** Outside a transaction, this is the session's default. */
  get isSerializable(): boolean {
    return SERIALIZABLE.test(`${this.#defaultModes} ${this.modes}`);
  }

  get isReadOnly(): boolean {
    return READ_ONLY.test(`${this.#defaultModes} ${this.modes}`);
  }

  /** Chooses one of several nodes that have the same rows: one that is in use, or one that is up. */
  anyOf(nodes: readonly string[]): string {
    if (this.#home !== null && nodes.includes(this.#home)) return this.#home;
    const up = nodes.filter((node) => this.#nodes.isUp(node));
    return (
      nodes.find((node) => this.has(node)) ?? up[Math.floor(Math.random() * up.length)] ?? nodes[0]!
    );
  }

  /** Whether restart() would lose nothing. */
  get isEmpty(): boolean {
    return this.#joined.size === 0;
  }

  /** Whether the transaction has used the node. */
  has(node: string): boolean {
    const line = this.connections.lineTo(node);
    return line !== undefined && this.#joined.has(line);
  }

  /** The connections to the datanodes on which it has written. */
  get writtenDatanodes(): Line[] {
    return [...this.#writers].filter(({ node }) => node !== GTM);
  }

  /** The nodes on which the running statement may have locks. */
  get usedNodes(): string[] {
    const used = [...this.lines]
      .filter((line) => this.#joined.has(line) || this.#caughtUp.includes(line.node))
      .filter(({ backend }) => !backend.closed)
      .map(({ node }) => node);
    return used.length === 0 && this.connections.gtm !== null ? [GTM] : used;
  }

  /** Sets what the gtm has reported about the session. */
  useSession(settings: Record<string, string>, defaultModes: string): void {
    if (this.status === 'I') this.#defaultModes = defaultModes;
    this.connections.hasLostGtm = false;
    if (isDeepStrictEqual(settings, this.state.settings)) return;
    if (this.status !== 'I') this.#stateBefore ??= this.state;
    this.connections.state = { settings, tie: null };
  }

  // ------------------------------------------------------------------ statements

  /** To be called before each statement. It will see all commits that have been shown so far. */
  beginStatement(): void {
    this.#caughtUp = [];
    this.#isLocking = false;
    this.#reader.keys = ANY_KEYS;
  }

  /** Declares that the statement uses only rows with these keys, and replicated tables. */
  limitStatement(keys: Reader['keys']): void {
    this.#reader.keys = keys;
  }

  /** Declares that the statement locks rows or tables on the nodes that it uses. */
  noteLocking(): void {
    this.#isLocking = true;
  }

  /** Declares that the statement runs code, of which only the gtm can tell whether it writes there. */
  noteCode(): void {
    this.#hasRunCode ||= !this.isReadOnly;
  }

  /** The next steps of the statement will also see the commits that have been shown since it began. */
  catchUpAgain(): void {
    this.#caughtUp = [];
  }

  /** Waits for the datanode as commits.ts describes, once in each statement. */
  catchUp(node: string, backend: Backend): Promise<void> | undefined {
    if (this.#caughtUp.includes(node)) return undefined;
    this.#caughtUp.push(node);
    return this.#commits?.catchUp(node, backend, this.#reader);
  }

  /** @throws ClientError 57014 if the statement has been canceled */
  async pause(ms: number): Promise<void> {
    await sleep(ms);
    this.#interrupts.check();
  }

  /**
   * Runs a statement that may have to begin again.
   * @param isNew whether the transaction consists of this statement, and so needs no savepoint
   * @param work gets a function that undoes all that it has done
   */
  async undoable<T>(isNew: boolean, work: (undo: () => Promise<void>) => Promise<T>): Promise<T> {
    const name = 'pgorbit_statement';
    const undo = (): Promise<void> => {
      if (isNew) return this.restart();
      this.#caughtUp = [];
      return this.rollBackTo(name);
    };
    if (isNew) return work(undo);
    const { length } = this.#savepoints;
    await this.savepoint(name);
    try {
      const result = await work(undo);
      await this.release(name);
      return result;
    } finally {
      // After an error, fail() has to return to the client's own savepoint.
      this.#savepoints.length = length;
    }
  }

  /** Raises a transaction that has done nothing yet to REPEATABLE READ, unless `work` fails. */
  async isolate<T>(work: () => Promise<T>): Promise<T> {
    const { modes } = this;
    this.modes += ' isolation level repeatable read';
    try {
      return await work();
    } catch (error) {
      this.modes = modes;
      throw error;
    }
  }

  /** Runs `work`, whose nodes do not count for serializable.ts: it uses no rows that could conflict. */
  async uncounted<T>(work: () => Promise<T>): Promise<T> {
    const before = this.#isUncounted;
    this.#isUncounted = true;
    try {
      return await work();
    } finally {
      this.#isUncounted = before;
    }
  }

  /** @throws ClientError 0A000 if the transaction is serializable, and has used another datanode */
  #count(node: string): void {
    if (this.status === 'I' || node === GTM || this.#isUncounted || !this.isSerializable) return;
    if ((this.#home ??= node) !== node) throw secondNode(this.#home, node);
  }

  // ------------------------------------------------------------------ connections

  /** Returns a connection to a node, but does not make the node a part of the transaction. */
  async reach(node: string): Promise<Line> {
    const { connections } = this;
    this.#interrupts.check();
    let line = connections.lineTo(node);
    if (line !== undefined && this.#joined.has(line)) {
      if (line.backend.closed) throw rolledBack();
    } else if (line === undefined || line.backend.closed || line.backend.retired)
      line = await connections.open(node, this.#joined.size > 0);
    line.isOffered = false;
    if (node === GTM || connections.hasSettings(line.backend)) return line;
    // The query that applies the settings would take the snapshot on this datanode alone.
    if (this.#commits !== null && this.#joined.has(line) && this.awaitsSnapshot)
      throw new ClientError(
        '0A000',
        'settings cannot change between the LOCK statements that begin a REPEATABLE READ or SERIALIZABLE transaction',
        { hint: 'Run SET before the first LOCK or SET CONSTRAINTS.' },
      );
    this.#hasApplied ||= this.#joined.has(line);
    return connections.applySettings(line);
  }

  /** Runs `work` with a further connection to each of the nodes, outside the transaction. */
  async withSpares(
    nodes: readonly string[],
    work: (spares: readonly Pick<Line, 'node' | 'backend'>[]) => Promise<void>,
  ): Promise<void> {
    const spares: Pick<Line, 'node' | 'backend'>[] = [];
    try {
      // In one order, so that sessions cannot deadlock over the last connections.
      for (const node of nodes.toSorted())
        spares.push({ node, backend: await this.#nodes.acquire(node, { state: NO_STATE }) });
      await work(spares);
    } finally {
      for (const { node, backend } of spares) this.#nodes.release(node, backend, true);
    }
  }

  /**
   * Returns a connection to a node, on which the statement sees every commit that has been shown
   * before it began. If a transaction is open, the node becomes a part of it.
   * @param writes whether the caller may write there
   */
  async on(node: string, writes = false): Promise<Line> {
    this.#count(node);
    const line = await this.reach(node);
    await this.#catchUpOn(line);
    if (node === GTM) this.draws.use(line.backend);
    return this.status === 'I' ? line : this.#join(line, writes);
  }

  /**
   * Writes on a node with one query, which begins the transaction there if that is necessary.
   * @param line a result of reach(), which nothing else uses meanwhile
   * @param send has to send the query at once, with `begin` before its statements
   */
  async writeOn<T>(line: Line, send: (begin: string) => Promise<T>): Promise<T> {
    this.#count(line.node);
    await this.#catchUpOn(line);
    const begins = !this.#joined.has(line) && this.#savepoints.length === 0 && this.onUse === null;
    if (begins) this.#joined.add(line);
    this.#join(line, true);
    return await send(begins ? `${this.#opening()};` : '');
  }

  #catchUpOn(line: Line): Promise<void> | undefined {
    const isExempt = line.node === GTM || (this.#joined.has(line) && this.isolated);
    return isExempt ? undefined : this.catchUp(line.node, line.backend);
  }

  #join(line: Line, writes: boolean): Line {
    if (!this.#joined.has(line)) {
      this.#joined.add(line);
      const { backend } = line;
      backend.cork();
      // The server executes this before the caller's statements. If it fails, they must not run.
      backend.run(this.#opening()).catch(() => backend.close());
    }
    this.uses += 1;
    this.onUse?.(line);
    if (this.#isLocking) this.#lockers.add(line);
    if (writes && !this.isReadOnly) {
      this.#writers.add(line);
      if (line.node !== GTM) {
        this.changes += 1;
        this.#noteKeys();
      }
    }
    return line;
  }

  /** Like on(), but outside a transaction it returns the connection itself if that needs no waiting. */
  onAtOnce(node: string, writes: boolean): Line | Promise<Line> {
    const { connections } = this;
    const line = this.status === 'I' && node !== GTM ? connections.lineTo(node) : undefined;
    const isOpen = line !== undefined && !line.backend.closed && !line.backend.retired;
    if (!isOpen || !connections.hasSettings(line.backend)) return this.on(node, writes);
    this.#interrupts.check();
    line.isOffered = false;
    return this.catchUp(node, line.backend)?.then(() => line) ?? line;
  }

  #noteKeys(): void {
    const written = this.#writtenKeys;
    if (written === null) return;
    const keys = this.#reader.keys();
    if (keys === null || written.size >= KEPT_KEYS) this.#writtenKeys = null;
    else for (const key of keys) written.add(key);
  }

  /** Returns the statements with which a node joins the transaction. */
  #opening(): string {
    const savepoints = this.#savepoints;
    const modes = [...savepoints.map((one) => one.modes), this.modes];
    // A datanode's configuration may have another default than the gtm's.
    const [level] = /^(?:repeatable read|serializable)/.exec(this.#defaultModes) ?? [];
    return savepoints.reduce(
      (sql, { name }, i) =>
        `${sql}; savepoint ${quoteIdent(name)}` +
        (modes[i + 1] === modes[i] ? '' : `; set transaction ${modes[i + 1]}`),
      `begin ${level === undefined ? '' : `isolation level ${level} `}${modes[0]}`,
    );
  }

  /** Cancels the running statements, unless the transaction is committing. */
  cancel(): Promise<void> {
    return this.#interrupts.raise();
  }

  // ------------------------------------------------------------------ beginning and end

  /** @param statement `begin` with the transaction's modes, in lower case */
  begin(statement: string, isExplicit = false): void {
    this.isExplicit = isExplicit;
    this.#interrupts.allow();
    this.status = 'T';
    this.began = performance.now();
    this.modes = statement.slice('begin '.length);
  }

  /** Runs `work` in the open transaction, or in a new one if there is none. */
  async within<T>(work: (isNew: boolean) => Promise<T>, statement = 'begin'): Promise<T> {
    if (this.status !== 'I') return work(false);
    this.begin(statement);
    const result = await work(true);
    await this.commit();
    return result;
  }

  /** SET TRANSACTION. */
  async setModes(modes: string): Promise<void> {
    // A server has to refuse the modes that a subtransaction can't have.
    if (this.isEmpty && this.#savepoints.length > 0) await this.on(GTM);
    await this.runOnJoined(`set transaction ${modes}`);
    this.modes += ` ${modes}`;
  }

  /** @throws ClientError if the transaction has failed */
  refuseIfFailed(): void {
    if (this.status === 'E')
      throw new ClientError(
        '25P02',
        'current transaction is aborted, commands ignored until end of transaction block',
      );
  }

  /**
   * Rolls the transaction back on all nodes, but does not end it: each of them begins it again when
   * it is used, with a new snapshot.
   */
  async restart(): Promise<void> {
    this.#forgetStates();
    await Promise.all(
      [...this.#joined].map(({ backend }) => backend.run('rollback').catch(() => backend.close())),
    );
    this.#joined.clear();
    this.#writers.clear();
    this.#lockers.clear();
    this.#caughtUp = [];
    this.draws.rolledBack();
    this.moves.length = 0;
    this.snapshotMap = this.#home = null;
  }

  /** Marks the connections' settings as unknown if a rollback is about to undo changes to them. */
  #forgetStates(): void {
    if (this.#hasApplied) for (const { backend } of this.#joined) backend.state = null;
  }

  /**
   * To be called when a statement of the client's transaction has failed. Releases the locks that
   * the transaction has taken since its last savepoint, as PostgreSQL does.
   */
  async fail(): Promise<void> {
    this.status = 'E';
    const savepoint = this.#savepoints.at(-1);
    if (savepoint === undefined) return this.restart();
    await Promise.all(
      [...this.#joined].map(({ backend }) =>
        backend.run(`rollback to ${quoteIdent(savepoint.name)}`).catch(() => backend.close()),
      ),
    );
  }

  /** The statement that lets a node run queries after an error, and undoes no more than fail(). */
  get afterError(): string {
    const savepoint = this.#savepoints.at(-1);
    return savepoint ? `rollback to ${quoteIdent(savepoint.name)}` : 'rollback and chain';
  }

  /** Makes the error of the current statement end the whole transaction. */
  dropSavepoints(): void {
    this.#savepoints = [];
  }

  async runOnJoined(statement: string): Promise<void> {
    await Promise.all([...this.#joined].map(({ backend }) => backend.run(statement)));
  }

  async savepoint(name: string): Promise<void> {
    await this.runOnJoined(`savepoint ${quoteIdent(name)}`);
    this.#savepoints.push({ name, modes: this.modes, moves: this.moves.length });
  }

  async release(name: string): Promise<void> {
    await this.#leaveSavepoint('release savepoint', name);
    this.#savepoints.pop();
  }

  async rollBackTo(name: string): Promise<void> {
    this.#forgetStates();
    await this.#leaveSavepoint('rollback to savepoint', name);
    this.moves.length = this.#savepoints.at(-1)!.moves;
    this.status = 'T';
  }

  async #leaveSavepoint(command: string, name: string): Promise<void> {
    const at = this.#savepoints.findLastIndex((one) => one.name === name);
    if (at < 0) throw new ClientError('3B001', `savepoint "${name}" does not exist`);
    await this.runOnJoined(`${command} ${quoteIdent(name)}`);
    this.#savepoints.length = at + 1;
    this.modes = this.#savepoints[at]!.modes;
  }

  async rollback(): Promise<void> {
    await this.restart();
    this.#end();
  }

  /**
   * @throws the error of the node that could not commit, after the transaction was rolled back
   * @throws ClientError 08007 if the outcome is not known
   */
  async commit(): Promise<void> {
    try {
      if (this.beforeTriggers !== null) await this.beforeTriggers();
      const comparing = this.connections.datanodeSettings.beforeCommit();
      if (comparing !== undefined) await comparing;
      if (this.finish !== null) await this.finish();
      if (this.#home !== null && this.has(GTM))
        await refuseTablesOnGtm((await this.reach(GTM)).backend, this.#home);
      if (this.#hasRunCode) await this.#noteWritesOfCode();
      const writers = [...this.#writers];
      const [only] = writers;
      if (this.beforeMoves !== null) await this.uncounted(this.beforeMoves);
      if (this.moves.length > 0) await this.uncounted(() => publishMoves(this));
      // Otherwise the gtm commits a decision before any datanode commits, which covers its sequences.
      const hasGtm = this.#commits === null || writers.some(({ node }) => node === GTM);
      const securing = only === undefined || hasGtm ? undefined : this.draws.secure();
      if (securing !== undefined) await securing;
      await this.approve?.();
      this.#isCommitting = true;
      this.#interrupts.check();
      // No cancel request is on its way, since the statement has not been interrupted.
      void this.#interrupts.shield();
      // Check nodes that were only read, too, because the transaction may rely on its locks there.
      for (const { backend } of this.#joined)
        if (backend.status === 'E' || (backend.closed && only !== undefined)) throw rolledBack();
      // If the coordinator stopped during the commit, any other node would release its locks at
      // once, before the changes are visible. Two phases keep them until the outcome is decided.
      if (only !== undefined && this.#commits !== null) {
        writers.push(...[...this.#lockers].filter((line) => !this.#writers.has(line)));
        if (this.mayHoldAdvisoryLocks && writers.length === 1 && only.node !== GTM)
          writers.push(...(await this.#withAdvisoryLocks()));
      }
      if (writers.length > 1) {
        await this.#commitInTwoPhases(writers);
        this.draws.forget();
      } else if (only !== undefined) {
        if (this.isGated) this.beforeCommit += await passingGate(only.backend);
        await this.#barrier.run('commit', () => this.#commitOn(only.backend));
      }
      // The nodes that have only been read keep their locks until the changes are visible.
      const readers = [...this.#joined].filter(({ backend }) => backend.status !== 'I');
      if (readers.length > 0)
        await Promise.all(
          readers.map(({ backend }) =>
            backend.run('commit').catch((error: unknown) => {
              if (only === undefined && !isConnectionLost(error)) throw error;
            }),
          ),
        );
    } catch (error) {
      await this.#interrupts.shield();
      await this.rollback();
      throw error;
    }
    this.draws.committed();
    this.#end();
  }

  /** A function can write the tables whose rows are on the gtm, such as those of extensions. */
  async #noteWritesOfCode(): Promise<void> {
    const gtm = this.connections.lineTo(GTM);
    if (gtm === undefined || !this.#joined.has(gtm) || this.#writers.has(gtm)) return;
    const written = await gtm.backend.run(HAS_WRITTEN).catch((error: unknown) => {
      throw isConnectionLost(error) || gtm.backend.status === 'E' ? rolledBack() : error;
    });
    if (written.length > 0) this.#writers.add(gtm);
  }

  /** Returns the connection to the gtm if it holds advisory locks. */
  async #withAdvisoryLocks(): Promise<Line[]> {
    const gtm = this.connections.lineTo(GTM);
    const held =
      gtm === undefined || gtm.backend.closed ? [] : await gtm.backend.run(ADVISORY_LOCK);
    this.mayHoldAdvisoryLocks = held.length > 0;
    return this.mayHoldAdvisoryLocks ? [gtm!] : [];
  }

  async #commitOn(backend: Backend): Promise<void> {
    const notices: ServerError[] = [];
    try {
      await backend.exchange(query(`${this.beforeCommit}commit`), (type, bytes) => {
        if (type === 'N') notices.push(parseError(bytes.subarray(5)));
      });
    } catch (error) {
      this.failedCommit = notices;
      unknownIfLost(error);
    }
  }

  #end(): void {
    this.status = 'I';
    this.modes = this.beforeCommit = '';
    this.isExplicit = this.#isCommitting = this.#hasApplied = this.#hasRunCode = false;
    // Revert to the earlier settings. The session rereads any committed changes from the gtm.
    this.connections.state = this.#stateBefore ?? this.state;
    this.#stateBefore = null;
    this.#joined.clear();
    this.#writers.clear();
    if (this.#lockers.size > 0) this.#lockers.clear();
    if (this.portals.size > 0) this.portals.clear();
    if (this.createdTables.size > 0) this.createdTables.clear();
    this.moves.length = 0;
    this.beforeMoves = this.beforeTriggers = null;
    this.#savepoints = [];
    this.snapshotMap = this.#home = null;
    if (this.#writtenKeys?.size !== 0) this.#writtenKeys = new Set();
  }

  async #commitInTwoPhases(writers: readonly Line[]): Promise<void> {
    const secret = randomUUID();
    const gid = gidOf(secret);
    const datanodes = writers.filter(({ node }) => node !== GTM);
    const { backend: gtm } = await this.reach(GTM);
    const nodes = datanodes.map(({ node }) => node);
    const progress = this.#commits!.begin(gid, nodes, this.#writtenKeys);
    try {
      const preparing = prepareOn(datanodes, gid);
      await (this.has(GTM) ? preparing : this.#decisions.gather(preparing));
      await this.#barrier.runDistributed(async () => {
        progress.deciding();
        await this.#decide(secret, gtm, datanodes);
        await Promise.all(
          datanodes.map((line) => commitPrepared(this.#nodes, line, gid, progress)),
        );
      });
    } finally {
      progress.end();
    }
  }

  /** Records on the gtm that the transaction is committed. This decides its outcome. */
  async #decide(secret: string, gtm: Backend, datanodes: readonly Line[]): Promise<void> {
    let refusal: UpstreamError | null = null;
    let decision = this.has(GTM) ? 'alone' : await this.#decisions.record(secret, gtm);
    if (decision === 'alone')
      try {
        const begin = this.has(GTM) ? '' : 'begin read write; ';
        if (await commitDecision(gtm, begin, `select pg_catalog.pgxc_commit('${secret}')`)) return;
        decision = 'unknown';
      } catch (error) {
        await gtm.run('rollback').catch(() => gtm.close());
        if (error instanceof UpstreamError && !MAY_BE_DECIDED.test(error.state)) refusal = error;
        decision = refusal === null ? 'unknown' : 'rollback';
      }
    // The gtm may have recorded the decision before it stopped. Its new primary then has the record.
    if (decision === 'commit' || (decision === 'unknown' && (await isDecided(this.#nodes, secret))))
      return;
    await Promise.all(
      datanodes.map((line) =>
        line.backend.run(`rollback prepared '${gidOf(secret)}'`).catch(() => undefined),
      ),
    );
    throw refusal ?? rolledBack();
  }
}
