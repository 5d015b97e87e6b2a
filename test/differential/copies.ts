/**
 * One generated session, which runs three times in step: directly, through `rw` and through `split`,
 * or through two coordinators.
 * Answers, reported parameters and written rows must be equal, except for what the router's guide
 * lists under "Differences from a direct connection". Each such exception is marked here.
 */
import { SYNC, type RawSession } from '../../src/router/testing/raw-session.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { UpstreamError } from '../../src/wire/client.ts';
import {
  extended,
  FIRST,
  pick,
  SHOW_STATE,
  simple,
  WRITE,
  type Random,
  type Rule,
  type Turn,
} from './requests.ts';
import type { Stage } from './stage.ts';

export class Difference extends Error {
  readonly rule: Rule;

  constructor(rule: Rule, story: readonly string[]) {
    super(`${rule}\n${story.join('\n')}`);
    this.rule = rule;
  }
}

/** Exception: a coordinator may send an error or notice at another message of the same statement. */
export const withoutPrelude = (answer: string): string =>
  answer
    .replaceAll(/(?<!\S)((?:(?:[12n]|T:\S*) )+)((?:notice:\w+ )+)/g, '$2$1')
    .replaceAll(/(?<!\S)(?:(?:[12n]|[tT]:\S*) )+(?=\d\w{4})/g, '');

const ANSWER_MS = 30_000;
const NEEDS_PRIMARY = '25006';

export class Copies {
  /** The transaction status of the direct session. */
  status = 'I';
  /** Whether the session has ended, or has had a difference that is allowed. */
  isOver = false;
  /** Whether a lost server may end the session, whatever it does next. */
  mayEnd = false;
  readonly mayTie: boolean;
  /** How many more turns the session takes. Most sessions are short. */
  turns: number;
  /** A first turn that only a new process is sure to accept; null if none is due. */
  first: Turn | null;
  readonly #stage: Stage;
  readonly #number: number;
  readonly #encoding: 'UTF8' | 'LATIN1';
  readonly #leaves: Parameters<Stage['logOut']>[1];
  readonly #story: string[] = [];
  #sessions: RawSession[] = [];
  #setsInTransaction = false;
  #isReadOnly = false;
  #hasParsed = false;
  #hasSameRows = true;
  /** This is reported last, because it would hide all other differences. */
  #sawStandby = false;

  constructor(stage: Stage, number: number, random: Random, calm: number) {
    this.#stage = stage;
    this.#number = number;
    this.turns = random(Math.min(1 + calm, 6)) === 0 ? 4 + random(10) : 1 + random(2);
    this.#encoding = random(30 * calm) === 0 && stage.engine === null ? 'LATIN1' : 'UTF8';
    this.first =
      random(30 * calm) === 0 ? pick(random, [simple, extended])(pick(random, FIRST)) : null;
    this.mayTie = random(7 * Math.ceil(calm / 4)) === 0;
    this.#leaves = this.mayTie ? 'nothing' : random(2 * calm) === 0 ? 'transaction' : 'settings';
  }

  note(text: string): void {
    this.#story.push(`  ${text}`);
  }

  async logIn(password?: string): Promise<void> {
    const results = await Promise.allSettled(
      this.#stage.endpoints.map((endpoint) =>
        this.#stage.logIn(endpoint, this.#encoding, password, this.first !== null),
      ),
    );
    this.#sessions = results.flatMap((one) => (one.status === 'fulfilled' ? one.value : []));
    this.isOver = this.#sessions.length < results.length;
    this.note(`session ${this.#number} logs in with ${this.#encoding}`);
    this.#compare(
      'login',
      results.map((one) => {
        if (one.status === 'fulfilled') return 'admitted';
        return one.reason instanceof UpstreamError ? one.reason.state : String(one.reason);
      }),
    );
    if (!this.isOver) this.#compareParameters('login');
  }

  /** @param rule overrides that of the statements */
  async take(turn: Turn, random: Random, rule?: Rule): Promise<void> {
    const { statements } = turn;
    this.first = null;
    this.turns -= 1;
    const before = this.status;
    this.mayEnd ||= statements.some(({ effect }) => effect === 'ties');
    this.#setsInTransaction ||= statements.some(({ effect }) => effect === 'sets');
    this.#isReadOnly ||= statements.some(({ text }) => text.endsWith('read only'));
    const answers = await this.#ask(turn);
    const [direct = '', rw, split = ''] = answers;
    this.status = direct.at(-2)!;
    if (direct.includes('LOST0')) return this.#afterLoss(answers, random);
    // Exception: a read-only transaction on a replica refuses what needs the primary, also behind
    // its end within the same request.
    const leavesBlock =
      statements.length > 1 && statements.some(({ text }) => /^(?:commit|rollback)/.test(text));
    const mayRefuse = leavesBlock || statements.some(({ needsPrimary }) => needsPrimary);
    const isInBlock = before !== 'I' || statements.length > 1;
    if (
      this.#isReadOnly &&
      isInBlock &&
      mayRefuse &&
      rw === direct &&
      split !== direct &&
      split.includes(NEEDS_PRIMARY)
    ) {
      [this.isOver, this.#hasSameRows] = [true, false];
      return;
    }
    this.#hasParsed ||= statements.some((one) => one.rule === 'prepared statement');
    if (this.#stage.engine !== null && this.#mayPart(turn, direct, split)) {
      [this.isOver, this.#hasSameRows] = [true, false];
      return;
    }
    const named = rule ?? statements.find((one) => one.rule !== undefined)?.rule;
    this.#compare(named ?? (rw === direct ? 'split' : 'state'), answers);
    this.#compareParameters('state');
    if (this.status === 'I') this.#setsInTransaction = this.#isReadOnly = this.#hasParsed = false;
  }

  /** The exceptions after which a coordinator's session is no longer compared. */
  #mayPart({ statements }: Turn, direct: string, sharded: string): boolean {
    // AND CHAIN after an error keeps the transaction's modes, which PostgreSQL forgets.
    if (statements.some(({ text }) => text.endsWith('and chain')) && direct.includes('ROLLBACK'))
      return true;
    const [expected, got] = [direct.split(' '), sharded.split(' ')];
    const at = expected.findIndex((word, i) => word !== got[i]);
    // Parse alone does not fix the isolation level.
    if (expected[at] === '25001') return this.#hasParsed && sharded.includes('START_TRANSACTION');
    // A changed result type is found before an invalid parameter.
    return expected[at] === '22P03' && got[at] === '0A000';
  }

  /** Waits until the router has read the session's state, which it does behind the last answer. */
  async settle(): Promise<void> {
    await Promise.all(this.#sessions.map((session) => session.ask(SYNC)));
  }

  /** The router's servers were lost while the session sent nothing. */
  async lost(random: Random): Promise<void> {
    this.note('the servers are lost');
    if (this.status !== 'I') return this.#staysFailed(random);
    const answers = await this.#ask(simple(SHOW_STATE));
    if (!this.#hasEnded(answers)) this.#compare('state', answers);
  }

  /** Exception: a statement whose server is lost fails with 40001 or 08007. */
  async #afterLoss(answers: string[], random: Random): Promise<void> {
    if (this.#hasEnded(answers)) return;
    this.#compare(
      'lost transaction',
      answers.map((one) => one.replace(/40001|08007/, 'LOST0')),
    );
    await (this.status === 'I' ? this.lost(random) : this.#staysFailed(random));
  }

  /** Exception: a lost transaction has no savepoints, and its first error is 40001. */
  async #staysFailed(random: Random): Promise<void> {
    const statements = [
      WRITE,
      { text: 'select 1' },
      { text: 'call add(WHO)' },
      { text: 'rollback to a' },
    ];
    const form = (): typeof simple => pick(random, [simple, extended]);
    const turns = Array.from({ length: random(3) }, () => form()(pick(random, statements)));
    const end = form()({ text: pick(random, ['commit', 'rollback']) });
    await this.#ask(simple({ text: 'rollback' }), [0]);
    this.status = 'I';
    for (const turn of [...turns, end]) {
      const answers = await this.#ask(turn, [1, 2]);
      if (this.#hasEnded(answers)) return;
      const expected = turn === end ? /(?:ROLLBACK|40001) \[I]$/ : /(?:40001|25P02) \[E]$/;
      if (!answers.every((answer) => expected.test(answer)))
        this.#differs('lost transaction', answers);
    }
    await this.lost(random);
    this.#setsInTransaction = this.#isReadOnly = false;
  }

  /** Exception: a session ends with its server if its state can't be restored. */
  #hasEnded(answers: string[]): boolean {
    this.isOver = answers.some((answer) => answer.endsWith('closed'));
    if (this.isOver && !this.mayEnd && !this.#setsInTransaction) this.#differs('state', answers);
    return this.isOver;
  }

  async #ask(turn: Turn, copies = [0, 1, 2]): Promise<string[]> {
    const fill =
      (copy: number) =>
      (text: string): Buffer =>
        Buffer.from(
          text.replaceAll('WHO', String(this.#who(copy))).replaceAll('KEY', String(copy)),
          this.#encoding === 'UTF8' ? 'utf8' : 'latin1',
        );
    const shown = turn
      .messages(fill(0))
      .map((one) => `${one.toString('latin1', 0, 1)} ${one.toString('latin1', 5, 75)}`);
    this.note(`> ${shown.join(' | ').replaceAll(/[^ -~]+/g, ' ')}`);
    const done = new AbortController();
    const late = sleep(ANSWER_MS, done.signal).then(() => 'no answer');
    const answers = await Promise.all(
      copies.map((copy) =>
        Promise.race([this.#sessions[copy]!.ask(...turn.messages(fill(copy))), late]),
      ),
    ).finally(() => done.abort());
    this.note(`< ${answers[0]}`);
    // PostgreSQL describes the parameters even if the rest of the description fails.
    // Exception: a library warns of a setting with its prefix that another session has left.
    // Exception: a coordinator does not warn of SET LOCAL at the beginning of a pipeline.
    return (
      this.#stage.engine === null
        ? answers
        : answers.map((one) => withoutPrelude(one.replaceAll('notice:25P01 SET', 'SET')))
    ).map((answer) => answer.replaceAll('notice:42602 ', '').replaceAll(/t:\S* (?=\d\w{4})/g, ''));
  }

  #who(copy: number): number {
    return 3 * this.#number + copy;
  }

  #compareParameters(rule: Rule): void {
    const { engine } = this.#stage;
    // Exception: a coordinator reports the values that a rollback restores when the transaction ends.
    if (engine !== null && this.status !== 'I') return;
    const lists = this.#sessions.map(({ parameters }) =>
      [...parameters]
        .filter(([name]) => name !== 'application_name' && name !== 'in_hot_standby')
        // Citus has PostgreSQL report it.
        .filter(([name]) => engine !== 'citus' || name !== 'search_path')
        .map((one) => one.join('='))
        .sort(),
    );
    const own = lists.map((list) =>
      list.filter((one) => !lists.every((other) => other.includes(one))),
    );
    this.#compare(rule, own.map(String));
    this.#sawStandby ||= this.#sessions.some(
      (one) => one.parameters.get('in_hot_standby') === 'on',
    );
  }

  #compare(rule: Rule, answers: string[]): void {
    if (answers.some((answer) => answer !== answers[0])) this.#differs(rule, answers);
  }

  #differs(rule: Rule, answers: string[]): never {
    this.#hasSameRows = false;
    const names = this.#stage.endpoints.slice(-answers.length);
    throw new Difference(rule, [...this.#story, ...answers.map((one, i) => `${names[i]}: ${one}`)]);
  }

  /** Ends the session, and compares what its copies have committed. */
  async logOut(): Promise<void> {
    const sessions = this.#sessions.splice(0);
    await Promise.all(sessions.map((session) => this.#stage.logOut(session, this.#leaves)));
    const rows: unknown[][] = [];
    for (const [copy, endpoint] of this.#stage.endpoints.entries()) {
      const own = `where who = ${this.#who(copy)}`;
      const sql = `select array(select n from log ${own} order by 1)::text, array(select a from shape ${own} order by 1)::text`;
      rows.push(...(await this.#stage.rows(sql, endpoint)));
      await this.#stage.rows(`delete from shape ${own}`, endpoint);
    }
    this.note('the committed rows');
    if (!this.#hasSameRows) return;
    const hasSameLog = rows.every(([log]) => log === rows[0]![0]);
    this.#compare(hasSameLog ? 'prepared statement' : 'lost transaction', rows.map(String));
    if (this.#sawStandby) this.#differs('split', ['in_hot_standby=on']);
  }
}
