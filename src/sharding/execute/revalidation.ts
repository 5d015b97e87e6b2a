/**
 * PostgreSQL takes a statement's locks, and then looks at the catalog. A coordinator has to plan first,
 * so it looks again when the statement has its locks: before the client gets a row or an error, and
 * before the commit. That costs nothing unless DDL has committed meanwhile, or is about to
 * (catalog/database.ts).
 */
import { isDeepStrictEqual } from 'node:util';
import { ClientError } from '../../wire/server.ts';
import type { Database } from '../catalog/database.ts';
import type { Tables } from '../catalog/tables.ts';
import type { Transaction } from '../commit/transaction.ts';
import type { Analysis, Analyst } from '../plan/analysis.ts';
import { dependsOnChange } from '../plan/dependencies.ts';
import type { SessionView } from '../session/session-view.ts';
import { setsMore, sourcesBehind } from '../session/setting-names.ts';
import { countBeforeRows, isNotice } from './old-map.ts';

export class OutdatedPlan extends ClientError {
  /** Whether the statement has done nothing in its transaction, so that it can simply begin again. */
  readonly isEarly: boolean;

  constructor(isEarly: boolean) {
    super('40001', 'could not serialize access due to a concurrent change of definitions', {
      hint: 'Run the transaction again.',
    });
    this.isEarly = isEarly;
  }
}

interface Planned {
  text: string;
  analysis: Analysis;
  analyst: Analyst;
  /** The committed definitions when it was planned, and the latest for which it is known to be valid. */
  from: Tables;
  until: Tables;
  /** Whether one node gets the statement as it is, so that only the analysis has to stay the same. */
  isForwarded: boolean;
  /** Transaction.uses when it was planned. */
  uses: number;
}

export class Revalidation {
  readonly #database: Database;
  readonly #transaction: Transaction;
  readonly #view: SessionView;
  readonly #send: (bytes: Buffer) => boolean;
  /** The running statement, until its plan is confirmed. */
  #planned: Planned | null = null;
  /** The part of its answer that waits for that. */
  #held: Buffer[] = [];
  #confirming: Promise<void> | undefined;
  #hasFailed = false;

  /** @param send sends messages to the client */
  constructor(
    database: Database,
    transaction: Transaction,
    view: SessionView,
    send: (bytes: Buffer) => boolean,
  ) {
    this.#database = database;
    this.#transaction = transaction;
    this.#view = view;
    this.#send = send;
  }

  /** To be called as soon as a statement has been analysed. DDL takes its locks on the gtm first. */
  begin(text: string, analysis: Analysis): void {
    const { analyst, committed: from } = this.#view;
    const { uses } = this.#transaction;
    const isForwarded = analysis.kind !== 'planned';
    // The gtm commits such a statement by itself. It uses neither views nor stored code.
    const isFinal = analysis.kind === 'gtm' && analysis.writes && !analysis.runsCode;
    this.#planned =
      'time' in analysis && !isFinal
        ? { text, analysis, analyst, from, until: from, isForwarded, uses }
        : null;
  }

  /** Declares that the statement relies on the columns of its tables, and not only on its route. */
  usesColumns(): void {
    const planned = this.#planned;
    if (planned?.analysis.kind === 'routed')
      [planned.isForwarded, planned.until] = [false, planned.from];
  }

  /** Like Context.write(). */
  write(bytes: Buffer): boolean {
    if (this.#planned === null || bytes.length === 0) return this.#send(bytes);
    if (this.#hasFailed) return true;
    // A notice, like the messages before the rows, can come before the locks.
    if (isNotice(bytes) && this.#confirming === undefined) return this.#send(bytes);
    this.#held.push(Buffer.from(bytes));
    if (countBeforeRows(bytes) !== null) return true;
    // The statement gets the error when it calls confirm() itself.
    return this.confirm()?.catch(() => undefined) === undefined;
  }

  /**
   * Checks the plan of a statement that may not have all its locks yet.
   * @returns undefined if there is nothing to wait for
   * @throws OutdatedPlan
   */
  check(): Promise<void> | undefined {
    const planned = this.#planned;
    if (planned === null) return undefined;
    const reading = this.#view.confirmDefinitions();
    if (reading === undefined && planned.until === this.#database.tables) return undefined;
    return Promise.resolve(reading).then(() => {
      if (!this.#isValid(planned)) throw new OutdatedPlan(planned.uses === this.#transaction.uses);
      planned.until = this.#database.tables;
    });
  }

  /** Like check(), but for the last time. It lets the answer through. */
  confirm(): Promise<void> | undefined {
    this.#confirming ??= this.check()
      ?.then(
        () => this.#release(),
        (error: unknown) => {
          this.#hasFailed = true;
          throw error;
        },
      )
      .finally(() => {
        for (const { backend } of this.#transaction.lines) backend.resume();
      });
    if (this.#confirming === undefined) this.#release();
    return this.#confirming;
  }

  /** For a statement that has its locks on the gtm, and can't begin again if a datanode refuses its map. */
  async confirmWithMap(): Promise<void> {
    await this.confirm();
    if (this.#view.isStale) await this.#view.refresh();
  }

  /** Ends a statement that has failed. Returns OutdatedPlan if that may be the reason, or else the error. */
  async explain(cause: unknown): Promise<unknown> {
    const found = await this.confirm()?.catch((other: unknown) => other);
    if (found !== undefined) this.#held = [];
    this.#release();
    const isInterrupted = this.#transaction.connections.interrupts.reason !== null;
    if (cause instanceof OutdatedPlan || isInterrupted) return cause;
    return found instanceof OutdatedPlan ? new OutdatedPlan(false) : cause;
  }

  #release(): void {
    this.#planned = null;
    this.#confirming = undefined;
    this.#hasFailed = false;
    if (this.#held.length > 0) for (const bytes of this.#held.splice(0)) this.#send(bytes);
  }

  #isValid({ text, analysis, analyst, from, until, isForwarded }: Planned): boolean {
    const { tables } = this.#database;
    if (tables === until) return true;
    const former = sourcesBehind(text, from, analyst.path);
    const present = sourcesBehind(text, tables, analyst.path);
    if (!present.isSubsetOf(former)) this.#transaction.connections.doubt();
    // The settings to watch were chosen before the statement began.
    if (setsMore(former, present)) return false;
    if (isForwarded) {
      const now = this.#database.analyst(analyst.path).analyse(text);
      if (analysis.kind === 'gtm' ? now.kind === 'gtm' : isDeepStrictEqual(now, analysis))
        return true;
    }
    return !dependsOnChange(text, analyst, from, tables);
  }
}
