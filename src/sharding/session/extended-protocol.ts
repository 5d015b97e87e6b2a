/**
 * Answers the messages of the extended query protocol ("Extended Query" in PostgreSQL's manual).
 * The node for a statement can depend on its parameters, so only Execute reaches a datanode. The
 * gtm checks and describes statements, because it has the definitions of all tables.
 */
import { traitsOf } from '../../router/sql/statement.ts';
import { bindComplete, noData, parseComplete } from '../../wire/backend.ts';
import { int16, int32, message } from '../../wire/buffer.ts';
import { ClientError } from '../../wire/server.ts';
import type { Message } from './client-stream.ts';
import type { Context } from './context.ts';
import { close, describe, SYNC, withFormats, type Description } from './exchange.ts';
import type { Executor } from '../execute/executor.ts';
import {
  asDescribed,
  encode,
  extendedRequest,
  readBind,
  readParse,
  statementNamed,
  type Bound,
  type Prepared,
} from './request.ts';
import { checkColumns, resultChanged } from './result-type.ts';
import { share } from './shared-statements.ts';
import type { Analysis, Analyst } from '../plan/analysis.ts';
import { dependsOnChange } from '../plan/dependencies.ts';
import { readClusterCommand } from '../plan/syntax.ts';
import { LONG_TEXT } from '../plan/turns.ts';
import { GTM, notSupported } from '../nodes.ts';

const PORTAL = 'P'.charCodeAt(0);
const nameAt = ({ payload }: Message, at: number): string =>
  payload[at] === 0 ? '' : payload.toString('utf8', at, payload.indexOf(0, at));

/**
 * Returns the messages from `from` on that can be answered together: Parse, Bind, Describe and
 * Execute for one portal, of which Parse and Describe are optional. Otherwise it is one message.
 */
export function nextStep(batch: readonly Message[], from: number): readonly Message[] {
  const first = batch[from]!;
  let at = first.type === 'P' ? from + 1 : from;
  const bind = batch[at];
  if (bind?.type !== 'B') return [first];
  if (bind !== first && nameAt(bind, bind.payload.indexOf(0) + 1) !== nameAt(first, 0))
    return [first];
  const portal = nameAt(bind, 0);
  let next = batch[(at += 1)];
  if (next?.type === 'D' && next.payload[0] === PORTAL && nameAt(next, 1) === portal)
    next = batch[(at += 1)];
  return next?.type === 'E' && nameAt(next, 0) === portal ? batch.slice(from, at + 1) : [first];
}

const usesUnnamed = ({ type, payload }: Message): boolean =>
  type === 'B'
    ? payload[payload.indexOf(0) + 1] === 0
    : type === 'D' && payload[0] !== PORTAL && payload[1] === 0;

/** An unnamed statement that has run, and the definitions at that time. */
interface Unnamed {
  statement: Prepared;
  analyst: Analyst;
}

export class ExtendedProtocol {
  readonly #context: Context;
  readonly #executor: Executor;
  /** The portals that have been bound, but not executed yet, with Transaction.changes at that time. */
  readonly #bound = new Map<string, Bound & { changes: number }>();
  /** It is rarely used again, so the gtm describes it only then. */
  #unnamed: Unnamed | null = null;

  constructor(context: Context, executor: Executor) {
    this.#context = context;
    this.#executor = executor;
  }

  /**
   * @param step a result of nextStep()
   * @returns the end of the answer, which the caller sends
   * @throws like Executor.run()
   */
  answer(step: readonly Message[]): Promise<Buffer> {
    const first = step[0]!;
    if (this.#unnamed !== null && usesUnnamed(first))
      return this.#describeUnnamed(this.#unnamed).then(() => this.answer(step));
    if (step.length === 1) return this.#answerOne(first);
    if (first.type !== 'P') return this.#execute(first, step);
    const statement = readParse(first);
    if (statement.name !== '' && this.#kindOf(statement) !== 'cluster')
      return this.#prepare(statement).then(() => {
        this.#context.write(parseComplete());
        return this.answer(step.slice(1));
      });
    this.#executor.prepared.set(statement.name, statement);
    const end = this.#execute(step[1]!, step);
    const remember = (): void =>
      void (this.#unnamed = { statement, analyst: this.#context.analyst() });
    if (statement.name === '') void end.then(remember, remember);
    return end;
  }

  /** @throws UpstreamError if the gtm may now infer other types than the client has seen */
  async #describeUnnamed({ statement, analyst }: Unnamed): Promise<void> {
    const { prepared } = this.#executor;
    if (prepared.get('') === statement) {
      const description = await this.#describe(statement);
      await this.#context.database.acceptInvalidations(true);
      const [before, after] = [analyst.tables, this.#context.analyst().tables];
      const mayDiffer = before !== after && 'time' in analyst.analyse(statement.text);
      if (mayDiffer && dependsOnChange(statement.text, analyst, before, after))
        throw resultChanged();
      prepared.set('', asDescribed(statement, description));
    }
    this.#unnamed = null;
  }

  #execute(bind: Message, step: readonly Message[]): Promise<Buffer> {
    const bound = readBind(bind, this.#executor.prepared);
    this.#bound.delete(bound.portal);
    return this.#executor.run(extendedRequest(bound, step));
  }

  async #prepare(statement: Prepared): Promise<void> {
    const { name } = statement;
    const { prepared } = this.#executor;
    if (name === '') prepared.delete(name);
    this.#refuseIfFailed(statement);
    await this.#takeSnapshot(statement);
    const description = await this.#describe(statement);
    if (prepared.has(name))
      throw new ClientError('42P05', `prepared statement "${name}" already exists`);
    prepared.set(name, share(asDescribed(statement, description), this.#context.analyst()));
  }

  async #answerOne(one: Message): Promise<Buffer> {
    const { prepared } = this.#executor;
    if (one.type === 'P') {
      await this.#prepare(readParse(one));
      return parseComplete();
    }
    if (one.type === 'B') {
      const bound = readBind(one, prepared);
      this.#refuseIfFailed(bound.statement);
      await this.#takeSnapshot(bound.statement);
      this.#bound.set(nameAt(one, 0), { ...bound, changes: this.#context.transaction.changes });
      return bindComplete();
    }
    if (one.type === 'E' || one.payload[0] === PORTAL) return this.#onPortal(one);
    const name = nameAt(one, 1);
    if (one.type === 'C') {
      await this.#executor.deallocate(name);
      return message('3');
    }
    const { parameters, message: rows } = await this.#describe(statementNamed(name, prepared));
    const types = Buffer.concat(parameters.map((type) => int32(type | 0)));
    return Buffer.concat([
      message('t', int16((parameters.length << 16) >> 16), types),
      rows ?? noData(),
    ]);
  }

  /** Answers Describe, Execute or Close for a portal. */
  async #onPortal(one: Message): Promise<Buffer> {
    const name = nameAt(one, one.type === 'E' ? 0 : 1);
    const bound = this.#bound.get(name);
    if (bound !== undefined && one.type === 'D')
      return withFormats(await this.#describe(bound.statement), bound.formats) ?? noData();
    this.#bound.delete(name);
    const { transaction } = this.#context;
    if (bound !== undefined) {
      if (one.type !== 'E') return message('3');
      // PostgreSQL takes the snapshot of a query at Bind, and a coordinator can do that only now.
      if (bound.changes !== transaction.changes && this.#readsRows(bound.statement))
        throw notSupported(
          'a transaction cannot change rows between the Bind and the first Execute of a query',
          'Fetch the first row before the change, or use DECLARE.',
        );
      return this.#executor.run(extendedRequest(bound, [one]));
    }
    // A portal that Execute has not left open can only be a cursor, and cursors are on the gtm.
    const { node, portal } = transaction.portals.get(name) ?? { node: GTM, portal: name };
    const line = await transaction.reach(node);
    if (one.type === 'C')
      return line.pass({
        bytes: Buffer.concat([close('P', portal), SYNC]),
        dues: ['close', 'sync'],
      });
    if (one.type === 'E' && node === GTM) transaction.draws.use(line.backend);
    const payload =
      one.type === 'D'
        ? Buffer.from(`P${portal}\0`)
        : Buffer.concat([Buffer.from(portal), one.payload.subarray(-5)]);
    const bytes = Buffer.concat([encode({ ...one, payload }), SYNC]);
    const run = (): Promise<Buffer> => line.pass({ bytes, dues: ['sync'] });
    return one.type === 'E' ? this.#executor.continuePortal(line, run) : run();
  }

  /** In PostgreSQL, Parse and Bind take the snapshot of an isolated transaction, too. */
  async #takeSnapshot({ text }: Prepared): Promise<void> {
    const { transaction } = this.#context;
    if (!transaction.awaitsSnapshot) return;
    transaction.beginStatement();
    await this.#executor.takeSnapshot(text);
  }

  #readsRows({ text }: Prepared): boolean {
    const { reads, relations } = traitsOf(text);
    return reads && relations.length > 0 && this.#context.transaction.status === 'T';
  }

  #refuseIfFailed(statement: Prepared): void {
    const kind = this.#kindOf(statement);
    if (kind !== 'transaction' && kind !== 'empty') this.#context.transaction.refuseIfFailed();
  }

  #kindOf({ text }: Prepared): Analysis['kind'] | null {
    return /^\s*(?:insert|select|update|delete)\b/i.test(text) && text.length > LONG_TEXT
      ? null
      : this.#context.analyst().analyse(text).kind;
  }

  async #describe(statement: Prepared): Promise<Description> {
    const { text, types } = statement;
    const kind = this.#kindOf(statement);
    // Waiting for a connection could deadlock: pgbench blocks its other sessions until it has
    // prepared BEGIN, and their transactions may hold all connections.
    if (kind === 'transaction' && types.length === 0)
      return { parameters: [], columns: [], message: null };
    if (statement.columns !== undefined) this.#context.transaction.refuseIfFailed();
    const command = kind === 'cluster' ? readClusterCommand(text) : null;
    const sql = command === null ? text : 'sql' in command ? command.sql : '';
    const { backend: gtm } = await this.#context.transaction.reach(GTM);
    const description = await describe(gtm, sql, types);
    checkColumns(statement, description.columns);
    return description;
  }
}
