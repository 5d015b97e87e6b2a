/** A client that records each of its operations in a history. */
import { createHash } from 'node:crypto';
import { Client, DatabaseError } from 'pg';
import { drop } from '../support/connect.ts';
import { LOST, SILENCE, type Operation, type Span } from './history.ts';

/** A statement that takes longer has hung: a failover takes seconds. */
const ANSWER_MS = 60_000;
const ADMIN_SHUTDOWN = '57P01';

let clock = 0;
/** All sessions are in this process, so a counter orders their requests and answers exactly. */
export const now = (): number => (clock += 1);

/** A connection that is opened again after it was lost. */
export class Connection {
  onNotification: (payload: string) => void = () => undefined;
  /** How often the connection has ended. */
  losses = 0;
  readonly #uri: string;
  #client: Client | null = null;
  /** Whether it sets pgorbit.consistent_reads, with which Citus runs all transactions at REPEATABLE READ. */
  readonly isRepeatable: boolean;

  constructor(uri: string, isRepeatable = false) {
    this.#uri = uri;
    this.isRepeatable = isRepeatable;
  }

  /** With `values`, the statement is prepared. */
  async rows<Row = unknown[]>(text: string, values?: unknown[]): Promise<Row[]> {
    try {
      const client = this.#client ?? (await this.#open());
      const name = values && createHash('md5').update(text).digest('hex');
      const query = { text, rowMode: 'array' as const, ...(values && name && { values, name }) };
      return (await client.query(query)).rows as Row[];
    } catch (error) {
      if (!(error instanceof DatabaseError && error.severity === 'ERROR')) this.close();
      throw error;
    }
  }

  async column<Value = number>(text: string): Promise<Value[]> {
    return (await this.rows<[Value]>(text)).map(([value]) => value);
  }

  get isOpen(): boolean {
    return this.#client !== null;
  }

  async #open(): Promise<Client> {
    const client = new Client({
      connectionString: this.#uri,
      ...(this.isRepeatable && { options: '-c pgorbit.consistent_reads=on' }),
      query_timeout: ANSWER_MS,
      connectionTimeoutMillis: ANSWER_MS,
    });
    // The next statement reports a lost connection.
    client.on('error', () => undefined);
    client.on('notification', ({ payload = '' }) => this.onNotification(payload));
    this.#client = client;
    await client.connect();
    return client;
  }

  close(): void {
    if (this.#client === null) return;
    drop(this.#client);
    this.#client = null;
    this.losses += 1;
  }
}

type Plan<Facts> = Facts & Pick<Operation, 'kind' | 'mayFail'>;
type Level = 'repeatable read' | 'serializable';
type Body<Facts> = (operation: Operation & Facts) => Promise<unknown>;

export class Session<Facts> {
  readonly number: number;
  readonly connection: Connection;
  /** It is shared by the sessions of a workload. */
  readonly history: (Operation & Facts)[];
  readonly random: (limit: number) => number;
  /** In a transaction that has one snapshot: the time of its first statement, once that has run. */
  snapshot: Span | null = null;
  #takesSnapshot = false;

  constructor(parts: Pick<Session<Facts>, 'number' | 'connection' | 'history' | 'random'>) {
    this.number = parts.number;
    this.connection = parts.connection;
    this.history = parts.history;
    this.random = parts.random;
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.random(choices.length)]!;
  }

  /** Sends the values as parameters or as literals, since a coordinator plans these differently. */
  async ask<Row = unknown[]>(text: string, ...values: (number | number[])[]): Promise<Row[]> {
    const start = now();
    const literals = values.map((value) => (Array.isArray(value) ? `'{${value}}'` : `${value}`));
    const rows = await (this.random(2) === 0
      ? this.connection.rows<Row>(text, values)
      : this.connection.rows<Row>(text.replaceAll(/\$(\d)/g, (_, n: string) => literals[+n - 1]!)));
    if (this.#takesSnapshot) this.snapshot ??= { start, end: now() };
    return rows;
  }

  /** Records statements outside a transaction block, of which at most one writes. */
  async statement(plan: Plan<Facts>, body: Body<Facts>): Promise<void> {
    const start = now();
    const times = { start, commit: start, end: Infinity };
    const operation: Operation & Facts = {
      ...plan,
      ...times,
      id: start,
      session: this.number,
      outcome: 'committed',
    };
    try {
      await body(operation);
    } catch (error) {
      const { message } = error as Error;
      const isLost = !this.connection.isOpen;
      if (!isLost && !(error instanceof DatabaseError)) throw error;
      const other = message.includes('timeout') ? SILENCE : LOST;
      const state = error instanceof DatabaseError ? error.code! : other;
      // A server that is killed may say so first, and a session that listens ends with it.
      const code = isLost && state === ADMIN_SHUTDOWN ? LOST : state;
      operation.error = { code, message };
      if (operation.outcome === 'committed')
        operation.outcome = isLost || code === '08007' ? 'unknown' : 'failed';
      // An error here has closed the connection, or shows in the next operation.
      if (!isLost) await this.connection.rows('rollback').catch(() => undefined);
    }
    [this.snapshot, this.#takesSnapshot] = [null, false];
    operation.end = now();
    this.history.push(operation);
  }

  /** Records a transaction block. One in eight is rolled back. */
  transaction(plan: Plan<Facts>, body: Body<Facts>, level?: Level): Promise<void> {
    return this.statement(plan, async (operation) => {
      operation.outcome = 'failed';
      this.#takesSnapshot = level !== undefined || this.connection.isRepeatable;
      await this.connection.rows(level ? `begin isolation level ${level}` : 'begin');
      await body(operation);
      const commits = this.random(8) > 0;
      if (commits) operation.outcome = 'committed';
      operation.commit = now();
      await this.connection.rows(commits ? 'commit' : 'rollback');
    });
  }

  /** Records one statement, inside or outside a transaction block. */
  either(plan: Plan<Facts>, body: Body<Facts>): Promise<void> {
    return this.random(2) === 0 ? this.statement(plan, body) : this.transaction(plan, body);
  }
}
