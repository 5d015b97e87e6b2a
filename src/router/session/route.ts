/**
 * Chooses the kind of server for each request of a session. A transaction stays on its server once
 * it has run something. Until then it consists only of its modes, and can begin anew elsewhere.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lsn } from '../../system/lsn.ts';
import type { Backend, TransactionStatus } from '../servers/backend.ts';
import type { Attempt } from './attempt.ts';
import type { Backends, Loan } from './backends.ts';
import type { Request } from './requests.ts';
import type { AcquireOptions, Need } from '../servers/servers.ts';
import { snapshotIn } from '../servers/snapshots.ts';
import { isLockTimeout, readStamps, RETRY_LOCKED_MS } from './stamps.ts';
import type { StateTracker } from './state-tracker.ts';
import { isNewlyRedefined, suitReplica } from '../sql/read-only.ts';
import type { Effects, Run, StoredCode } from '../sql/stored-code.ts';
import { namesAnything, type Traits } from '../sql/traits.ts';
import type { Step } from './transaction.ts';

/** For how long a session reads on the primary after a replica has failed one of its reads. */
const AVOID_MS = 1_000;
/** For how long a lookup is repeated while DDL locks a table, if the primary is no way out. */
const LOCKED_MS = 10_000;
const NO_MODES: readonly string[] = [];
const ONE_SNAPSHOT = 'isolation level repeatable read';

export class Route {
  /** The statement that ends the transaction on the server that the session leaves. */
  leaveBy: 'commit' | 'rollback' = 'rollback';
  /** The next request, if it only reads and could be repeated on the primary. */
  repeatable: Buffer | null = null;
  /** The modes of the transaction if nothing else has run in it; otherwise null. */
  modes: readonly string[] | null = NO_MODES;
  readonly #backends: Backends;
  /** The statements of `repeatable`. */
  #statements: Traits[] = [];
  /** The statements of the transaction on a replica, whose portals may go on later. */
  readonly #begun = new Map<Traits, Effects | undefined>();
  #need: Need;
  #isCommon = false;
  #snapshot: string | undefined;
  /** Whether the present request has ended a transaction on a replica. */
  #hasEnded = false;
  /** Whether the session has written since it last asked for the end of the WAL. */
  #unseen = false;
  /** The WAL position that a replica must have replayed to serve this session's reads. */
  #after: Lsn | null = null;
  /** Whether #after has been read since the next request arrived. */
  #isPositioned = false;
  /** As `member` and `home` of AcquireOptions. */
  #reader: string | null = null;
  #home: string | null = null;
  /** performance.now() until which replicas are avoided; `next` for the next request at least. */
  #avoids: number | 'next' = 0;

  constructor(backends: Backends) {
    this.#backends = backends;
    this.#need = backends.endpoint === 'read' ? 'read' : 'write';
  }

  /** The statement with which the transaction begins on another server. */
  get beginning(): string {
    const modes = this.modes ?? (this.#isGlobal ? [ONE_SNAPSHOT, 'read only'] : ['read only']);
    return `begin ${modes.join(', ')}`;
  }

  get #isGlobal(): boolean {
    return this.#backends.consistency === 'global';
  }

  /** Whether the session is on a replica, and its client takes that for the primary. */
  isSplitReplica(backend: Backend): boolean {
    return backend.isReplica && this.#backends.endpoint === 'split';
  }

  /** Whether the session's transaction has to stay on such a replica. */
  isPinnedToReplica(backend: Backend): boolean {
    return this.isSplitReplica(backend) && this.modes === null;
  }

  /**
   * Chooses the server for the next request, when all earlier ones are answered. The endpoint is
   * not `write`.
   * @param isFree whether the session's state lets it leave the primary
   * @returns whether the session's connection will do
   */
  choose(
    status: TransactionStatus,
    backend: Backend | null,
    isFree: boolean,
    read: () => Request,
  ): boolean {
    const isSplit = this.#backends.endpoint === 'split';
    if (status === 'I') this.modes = NO_MODES;
    if (this.modes !== null && this.#begun.size > 0) this.#begun.clear();
    this.leaveBy = 'rollback';
    this.repeatable = null;
    this.#isCommon = this.#hasEnded = this.#isPositioned = false;
    if (isSplit) this.#need = 'write';
    if (status !== 'I' && (backend === null || (isSplit && !backend.isReplica)))
      return backend !== null;
    if (status === 'E' || this.modes === null) return !isSplit || !this.#outlives(status, read());
    const request = read();
    if (!isSplit) this.#isCommon = request.statements.some(({ sharesSnapshot }) => sharesSnapshot);
    else if (isFree && this.#onlyReads(request, status, backend)) this.#need = 'read';
    if (this.#isCommon) this.#snapshot = snapshotIn(request.bytes);
    if (backend === null || this.#isCommon) return false;
    if (!isSplit && status === 'T') return true;
    if (backend.retired) return false;
    if (this.#need === 'write') return !backend.isReplica;
    return backend.isReplica && !this.#isGlobal && !this.needsLook(backend);
  }

  /** Whether the request ends the replica's transaction, and goes on with something else. */
  #outlives(status: TransactionStatus, { statements }: Request): boolean {
    const [first, second] = statements.flatMap(({ steps }) => steps);
    // The modes of a failed transaction are not passed on, so the next one may write.
    if (status === 'E' && first?.endsWith('-chain') === true) return true;
    // The next transaction has to see what the replica may lack.
    if (this.#isGlobal && first?.endsWith('-chain') === true) return true;
    if (second === undefined || !isEnd(first)) return false;
    this.leaveBy = status === 'T' ? first : 'rollback';
    return true;
  }

  #onlyReads(
    { statements, bytes }: Request,
    status: TransactionStatus,
    backend: Backend | null,
  ): boolean {
    const backends = this.#backends;
    if (!backends.hasReplicas()) return false;
    const { readOnly } = backends;
    for (const traits of statements)
      if (readOnly.isDue(traits))
        void readOnly.check(
          traits,
          runOn(
            backends.borrow(isNewlyRedefined() && backends.expectsPrimary() ? 'write' : 'read'),
          ),
        );
    if (this.#avoids !== 0 && this.#isAvoiding()) return false;
    let modes = this.modes!;
    let isBlock = status === 'T';
    for (const [i, traits] of statements.entries()) {
      const { steps } = traits;
      if (traits.modes !== null) {
        isBlock ||= steps[0] === 'begin';
        modes = [...modes, ...traits.modes];
        if (!isBlock || !suitsReplica(modes, this.#isGlobal)) return false;
      } else if (!readOnly.mayRunOnReplica(traits)) {
        const ends = steps.length === 1 && isEnd(steps[0]);
        const isLast = ends && i === statements.length - 1;
        if (!isBlock || (!isLast && backends.expectsPrimary())) return false;
      }
    }
    if (bytes === null) return isBlock && !backends.expectsPrimary();
    if (statements.length === 0) return backend?.isReplica === true;
    this.repeatable = bytes;
    this.#statements = statements;
    return true;
  }

  #isAvoiding(): boolean {
    const now = performance.now();
    if (this.#avoids === 'next') this.#avoids = now + AVOID_MS;
    if (this.#avoids < now) this.#avoids = 0;
    return this.#avoids !== 0;
  }

  /** Sends the request to the primary instead. Returns false if there is no such choice. */
  leavesReplica(backend: Backend): boolean {
    if (!this.isSplitReplica(backend) || !this.#backends.expectsPrimary()) return false;
    this.#avoidReplicas();
    return true;
  }

  #avoidReplicas(): void {
    this.#need = 'write';
    this.#avoids = 'next';
    // The primary may show the session what the replica lacks.
    this.#unseen = true;
  }

  /**
   * Whether the replica has to be asked about the next request's code before it runs, so that
   * confirms() has something to compare with. A long read could not be repeated after an old change.
   */
  needsLook({ code, isReplica }: Backend): boolean {
    if (!isReplica || this.repeatable === null) return false;
    const { long } = this.#backends.readOnly;
    return this.#statements.filter(namesAnything).some((traits) => {
      const effects = code.effectsOf(traits);
      return effects === undefined || !suitReplica(effects) || long.has(traits);
    });
  }

  /** Asks that. After a failure, confirms() has the request repeated. */
  look(backend: Backend): Promise<unknown> {
    return effectsNow(backend.code, this.#statements, this.#loanAt(backend)).catch(() => undefined);
  }

  #loanAt(backend: Backend): Loan {
    // The transaction's own snapshot may show older catalogs than those that its statements use.
    return backend.status === 'I' ? (work) => work(backend) : this.#backends.borrow(backend);
  }

  /** For a transaction that can't leave its replica. If that has no connection to spare, the primary answers. */
  #effectsBeside(backend: Backend, statements: Traits[], loan: Loan): Promise<Effects[]> {
    const backends = this.#backends;
    return effectsNow(backend.code, statements, loan).catch((error: unknown) => {
      if (isLockTimeout(error)) throw error;
      const other = backends.borrow(backends.expectsPrimary() ? 'write' : 'read');
      return effectsNow(backends.readOnly.code, statements, other);
    });
  }

  /**
   * Whether the statements of an answered attempt have only read. A question before them would miss
   * the DDL for whose lock they have waited, and one after them the code that has been replaced again.
   * If not, the request is undone, and the next one goes to the primary.
   */
  async confirms(attempt: Attempt): Promise<boolean> {
    const { backend, assumed, isRepeatable } = attempt;
    const backends = this.#backends;
    const { readOnly } = backends;
    const statements = [...assumed.keys()];
    const isIdle = backend.status === 'I';
    const isPinned = attempt.request === null;
    const loan = this.#loanAt(backend);
    const mustWait = !isRepeatable || !backends.expectsPrimary();
    if (attempt.isPartlyPassed) for (const traits of statements) readOnly.long.add(traits);
    const ask = async (): Promise<boolean> => {
      const found = await (isPinned
        ? this.#effectsBeside(backend, statements, loan)
        : effectsNow(backend.code, statements, loan));
      let mayHaveLocked = false;
      for (const [i, effects] of found.entries()) {
        const traits = statements[i]!;
        if (!isPinned && !(await readOnly.confirm(traits, effects, runOn(loan)))) return false;
        const before = assumed.get(traits);
        if (effects.version === before?.version) continue;
        // Any change is a reason to repeat a read, but a migration is no reason to end a session.
        if (!mustWait || effects.needsPrimary || before?.needsPrimary === true) return false;
        mayHaveLocked = true;
      }
      return !mayHaveLocked || !(await hasAdvisoryLock(backend, loan));
    };
    backend.resume();
    if (await (mustWait ? outwaitLocks(ask) : ask()).catch(() => false)) return true;
    this.#avoidReplicas();
    // The session had no lock before, or else it could not have come here.
    await backend
      .run(`${isIdle ? '' : 'rollback; '}select pg_catalog.pg_advisory_unlock_all()`)
      .catch(() => backend.cut());
    return false;
  }

  /** A statement is about to run. */
  note(traits: Traits, backend: Backend): void {
    const { endpoint, readOnly } = this.#backends;
    if (endpoint === 'write') return;
    this.modes = traits.modes && this.modes && [...this.modes, ...traits.modes];
    this.#hasEnded ||= backend.isReplica && traits.steps.some(isEnd);
    if (backend.isReplica) this.#home ??= backend.member;
    if (backend.isReplica || endpoint === 'read') this.#reader = backend.member;
    else this.#unseen ||= !readOnly.mayRunOnReplica(traits);
  }

  /**
   * Whether a statement must not run on the replica that has its transaction. A promise means that
   * its stored code is being looked up.
   * @param attempt that of the statement's request, for which confirms() is going to be called
   */
  forbids(traits: Traits, backend: Backend, attempt: Attempt | null): boolean | Promise<boolean> {
    const backends = this.#backends;
    const { readOnly } = backends;
    if (traits.needsPrimary) return true;
    // Outside the transaction, only what provably reads may run on the replica, and it may be stale.
    const isOutside = this.#hasEnded || traits.steps.slice(0, -1).some(isEnd);
    if (isOutside && (this.#isGlobal || !readOnly.mayRunOnReplica(traits))) return true;
    if (!namesAnything(traits)) return false;
    if (attempt?.request != null && readOnly.mayRunOnReplica(traits)) {
      const effects = backend.code.lastEffectsOf(traits);
      if (!backends.isRelaxed || !readOnly.wasJustPlain(effects))
        attempt.assumed.set(traits, effects);
      this.#begun.set(traits, effects);
      return false;
    }
    return outwaitLocks(() =>
      this.#effectsBeside(backend, [traits], backends.borrow(backend)),
    ).then(
      ([effects]) => {
        if (!effects!.needsPrimary) this.#begun.set(traits, effects);
        return effects!.needsPrimary;
      },
      () => true,
    );
  }

  /**
   * The statements of the transaction whose code a message runs, each with the effects that it had.
   * @param traits undefined for a cursor
   */
  runBy(traits: Traits | undefined): Iterable<[Traits, Effects | undefined]> {
    if (traits === undefined || traits.borrowsRows) return this.#begun;
    return this.#begun.has(traits) ? [[traits, this.#begun.get(traits)]] : [];
  }

  /** Whether the next read may be able to stay on this replica, although choose() can't tell. */
  mayStay(backend: Backend): boolean {
    return (
      this.#need === 'read' && this.#isGlobal && this.isSplitReplica(backend) && !backend.retired
    );
  }

  /**
   * Finds that out, which is cheaper than giving the connection up.
   * @param isWanted as for acquire()
   */
  async stays(backend: Backend, tracker: StateTracker, isWanted: () => boolean): Promise<boolean> {
    return this.#backends.suits(backend, await this.#positioned(tracker, isWanted));
  }

  /** @param isWanted false once the wait was canceled. The session may have written since. */
  acquire(tracker: StateTracker, isWanted: () => boolean): Promise<Backend> {
    const backends = this.#backends;
    const { consistency } = backends;
    const catchesUp = consistency === 'global' || (consistency === 'session' && this.#unseen);
    if (this.#need === 'write' || !catchesUp || this.#isPositioned)
      return backends.acquire(this.#optionsFor(tracker));
    return this.#positioned(tracker, isWanted).then((options) => backends.acquire(options));
  }

  async #positioned(tracker: StateTracker, isWanted: () => boolean): Promise<AcquireOptions> {
    const options = this.#optionsFor(tracker);
    const after = await this.#backends.position();
    if (isWanted()) [this.#after, this.#unseen, this.#isPositioned] = [after, false, true];
    return { ...options, after };
  }

  #optionsFor({ state, traces, needsNewProcess }: StateTracker): AcquireOptions {
    return {
      need: this.#need,
      state,
      traces,
      needsNewProcess,
      after: this.#after,
      member: this.#reader,
      home: this.#home,
      isCommon: this.#isCommon,
      snapshot: this.#isCommon ? this.#snapshot : undefined,
    };
  }
}

const runOn =
  (loan: Loan): Run =>
  (sql) =>
    loan((backend) => backend.runPlainly(sql));

/** Includes all DDL that the server has at this moment. */
const effectsNow = (code: StoredCode, statements: Traits[], loan: Loan): Promise<Effects[]> =>
  code.lookUp(statements, runOn(loan), {
    asOf: performance.now(),
    readStamps: (names) => loan((backend) => readStamps(backend, names)),
  });

/** Such a lock is the only trace of code that has come and gone between two questions. */
const hasAdvisoryLock = ({ connection }: Backend, loan: Loan): Promise<boolean> =>
  runOn(loan)(`select 1 from pg_catalog.pg_locks
    where locktype operator(pg_catalog.=) 'advisory' and pid operator(pg_catalog.=) ${connection.pid}`).then(
    (rows) => rows.length > 0,
  );

async function outwaitLocks<T>(ask: () => Promise<T>): Promise<T> {
  for (const until = performance.now() + LOCKED_MS; ; await sleep(RETRY_LOCKED_MS))
    try {
      return await ask();
    } catch (error) {
      if (!isLockTimeout(error) || performance.now() > until) throw error;
    }
}

const isEnd = (step: Step | undefined): step is 'commit' | 'rollback' =>
  step === 'commit' || step === 'rollback';

/**
 * A replica refuses the isolation level SERIALIZABLE. With READ COMMITTED, each statement has to see
 * the latest commits, but the transaction can't leave a replica that falls behind. Of each kind of
 * mode, the last one counts.
 */
function suitsReplica(modes: readonly string[], isGlobal: boolean): boolean {
  if (modes.findLast((mode) => mode.startsWith('read ')) !== 'read only') return false;
  const isolation = modes.findLast((mode) => mode.startsWith('isolation '));
  return isGlobal ? isolation === ONE_SNAPSHOT : isolation !== 'isolation level serializable';
}
