/**
 * Runs code inside folders that belong to PostgreSQL's operating system account.
 *
 * A database superuser controls that account (with COPY ... TO PROGRAM, for example) and can
 * therefore change everything below a data directory. At any time, a name there may become a
 * symbolic link to any file of this machine. Root must therefore never open a path inside such a
 * folder. Work in there is done by a task instead: a function that runs in a process with
 * PostgreSQL's account, for which such a link leads only to files that the account can access
 * anyway.
 *
 * That process is no more trustworthy than the account. Its results must be checked before root
 * uses them.
 */
import type { ChildProcess } from 'node:child_process';
import { accountVariable } from './give-up-root.ts';
import { cleanEnvironment } from './environment.ts';
import { errnoOf, messageOf, PgorbitError, toReport, type ErrorReport } from './errors.ts';
import { postgresOsUser, type OsUser } from './os-user.ts';
import { programFile } from './programs.ts';
import { bookVariable } from './addresses.ts';
import { forkBehind } from './priority.ts';

/** What a task can ask of its caller. */
export interface TaskContext {
  signal: AbortSignal;
  /** Reports progress to the caller. `value` must be plain JSON. */
  progress(value: unknown): void;
  /**
   * Asks the caller to do something that the account must not be able to do itself, such as running
   * a query on the agent's connection.
   */
  ask(question: string, input: unknown): Promise<unknown>;
}

/** Input and output must be plain JSON, because they are sent between processes. */
export interface Task<I, O> {
  readonly name: string;
  readonly run: (input: I, context: TaskContext) => Promise<O>;
  readonly isBulk?: true;
}

export interface TaskOptions {
  signal?: AbortSignal | undefined;
  onProgress?: (value: never) => void;
  answer?: (question: string, input: never) => Promise<unknown>;
}

/** Runs tasks as the account that runs PostgreSQL. */
export interface Account {
  /** Null for the account of this process. */
  readonly user: OsUser | null;
  /**
   * @throws the error of the task, the reason of the signal, or `operation-failed` if the process
   * that runs the task has exited
   */
  run<I, O>(task: Task<I, O>, input: I, options?: TaskOptions): Promise<O>;
  /** Terminates the process that runs the tasks, if there is one. A later task starts a new one. */
  close(): Promise<void>;
}

export const tasks = new Map<string, Task<never, unknown>>();

/** Defines a task. members/tasks.ts must import the module, so that the task process knows it. */
export function task<I, O>(name: string, run: Task<I, O>['run']): Task<I, O> {
  if (tasks.has(name)) throw new Error(`there are two tasks ${name}`);
  const defined = { name, run };
  tasks.set(name, defined);
  return defined;
}

/** Defines a task whose memory grows with the number of files. See openAgentsAccount(). */
export const bulkTask = <I, O>(name: string, run: Task<I, O>['run']): Task<I, O> => ({
  ...task(name, run),
  isBulk: true,
});

/** @param user the result of postgresOsUser(), or null for the account of this process */
export const openAccount = (user: OsUser | null): Account =>
  user === null ? ownAccount : new TaskProcess(user);

/** Longer than the usual pause between measurements of a volume, which remember extents. */
const BULK_IDLE_MS = 90_000;

/**
 * Like openAccount(), but bulk tasks run in a second process, which ends when it is idle. They would
 * otherwise delay the tasks of an election, or fill the heap of an ordinary user's agent.
 */
export function openAgentsAccount(user: OsUser | null): Account {
  const small = user === null ? ownAccount : new TaskProcess(user, ['--max-old-space-size=256']);
  let bulk: Account | null = null;
  let running = 0;
  let idle: NodeJS.Timeout | undefined;
  const endBulk = async (): Promise<void> => {
    const ending = bulk;
    bulk = null;
    await ending?.close();
  };
  return {
    user,
    async run(one, input, options) {
      if (one.isBulk !== true) return small.run(one, input, options);
      clearTimeout(idle);
      running += 1;
      try {
        return await (bulk ??= new TaskProcess(user)).run(one, input, options);
      } finally {
        running -= 1;
        if (running === 0) idle = setTimeout(() => void endBulk(), BULK_IDLE_MS).unref();
      }
    },
    close: async () => void (await Promise.all([small.close(), endBulk()])),
  };
}

let postgres: Promise<Account> | undefined;

/**
 * The account that runs PostgreSQL, for use by a command. The process that runs its tasks exits
 * when the command does.
 * @throws like postgresOsUser()
 */
export const postgresAccount = (): Promise<Account> =>
  (postgres ??= postgresOsUser().then(openAccount));

const nothing = task('nothing', async () => null);

/**
 * Has a program switch to PostgreSQL's account, as those of an agent will.
 * @throws like postgresOsUser() and giveUpRoot()
 */
export async function tryPostgresAccount(): Promise<void> {
  const account = openAccount(await postgresOsUser());
  await account.run(nothing, null).finally(() => account.close());
}

const ownAccount: Account = {
  user: null,
  run: ({ run }, input, options = {}) => run(input, contextOf(options)),
  close: async () => undefined,
};

function contextOf({ signal, onProgress, answer }: TaskOptions): TaskContext {
  return {
    signal: signal ?? new AbortController().signal,
    progress: (value) => onProgress?.(value as never),
    ask: async (question, input) => {
      if (answer === undefined) throw new Error(`no answer is defined for ${question}`);
      return answer(question, input as never);
    },
  };
}

export type Order =
  | { kind: 'run'; id: number; task: string; input: unknown }
  | { kind: 'abort'; id: number }
  | { kind: 'answer'; id: number; question: number; value?: unknown; error?: Failure };
export type News =
  | { kind: 'ready' }
  | { kind: 'failed'; error: Failure }
  | { kind: 'done'; id: number; value?: unknown; error?: Failure }
  | { kind: 'progress'; id: number; value: unknown }
  | { kind: 'ask'; id: number; question: number; name: string; input: unknown };

/** An error in the form in which it is sent between processes. */
export type Failure = { report: ErrorReport } | { message: string; code: string | undefined };

export const failureOf = (error: unknown): Failure =>
  error instanceof PgorbitError
    ? { report: toReport(error) }
    : { message: messageOf(error), code: errnoOf(error) };

export function errorOf(failure: Failure): Error {
  if ('report' in failure) return PgorbitError.fromReport(failure.report);
  return Object.assign(new Error(failure.message), { code: failure.code });
}

interface Running {
  options: TaskOptions;
  resolve: (value: never) => void;
  reject: (error: unknown) => void;
}

/** Otherwise glibc would take a copy's buffers from its heap, which hardly ever shrinks (mallopt(3)). */
const LARGE_BUFFERS = { MALLOC_MMAP_THRESHOLD_: String(256 * 1024) };

/** Runs tasks in a separate process, which switches to the account if there is one. */
class TaskProcess implements Account {
  readonly user: OsUser | null;
  readonly #flags: readonly string[];
  readonly #running = new Map<number, Running>();
  #process: Promise<ChildProcess> | null = null;
  #last = 0;

  constructor(user: OsUser | null, flags: readonly string[] = []) {
    this.user = user;
    this.#flags = flags;
  }

  async run<I, O>({ name }: Task<I, O>, input: I, options: TaskOptions = {}): Promise<O> {
    const { signal } = options;
    signal?.throwIfAborted();
    const child = await (this.#process ??= this.#start().catch((error: unknown) => {
      this.#process = null;
      throw error;
    }));
    signal?.throwIfAborted();
    this.#last += 1;
    const id = this.#last;
    child.channel?.ref();
    const abort = (): void => void child.send({ kind: 'abort', id } satisfies Order, () => {});
    signal?.addEventListener('abort', abort, { once: true });
    try {
      return await new Promise<O>((resolve, reject) => {
        this.#running.set(id, { options, resolve, reject });
        child.send({ kind: 'run', id, task: name, input } satisfies Order, (error) => {
          if (error !== null) reject(ended(this.user));
        });
      });
    } catch (error) {
      // The child process does not know the signal's abort reason, so the reason is thrown here.
      throw signal?.reason instanceof PgorbitError ? signal.reason : error;
    } finally {
      signal?.removeEventListener('abort', abort);
      this.#running.delete(id);
      // An idle child process must not keep this process from exiting.
      if (this.#running.size === 0) child.channel?.unref();
    }
  }

  async close(): Promise<void> {
    const child = await this.#process?.catch(() => null);
    if (child == null || child.exitCode !== null || child.signalCode !== null) return;
    await new Promise<void>((resolve) => {
      child.once('exit', () => resolve());
      child.ref();
      child.kill('SIGKILL');
    });
  }

  /**
   * Starts the process as root, because the account may not be allowed to read pgorbit's own files.
   */
  async #start(): Promise<ChildProcess> {
    const child = forkBehind(programFile('tasks'), [], {
      cwd: '/',
      env: {
        ...(this.user === null ? process.env : cleanEnvironment()),
        ...bookVariable(),
        ...accountVariable(this.user),
        ...LARGE_BUFFERS,
      },
      // The last two flags avoid delays during a failover, as in NODE_FLAGS of common/process/launch.ts.
      execArgv: [...this.#flags, '--expose-gc', '--no-flush-bytecode', '--single-threaded-gc'],
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    const gone = (): void => {
      this.#process = null;
      for (const { reject } of this.#running.values()) reject(ended(this.user));
    };
    child.once('exit', gone);
    await new Promise<void>((resolve, reject) => {
      // The code `agent-failed` tells the decider that a member's data are not at fault.
      const fail = (cause: unknown): void =>
        reject(
          new PgorbitError('agent-failed', `could not start ${programFile('tasks')}`, {
            hint: "see the agent's log, or the command's standard error",
            cause,
          }),
        );
      child.once('error', fail);
      child.once('exit', fail);
      child.once('message', (news: News) => {
        if (news.kind !== 'failed') return resolve();
        child.off('exit', gone).kill('SIGKILL');
        reject(errorOf(news.error));
      });
    });
    child.on('message', (news) => this.#hear(child, news as News));
    // The child exits by itself when this process does, and must not keep this process alive.
    child.unref();
    child.channel?.unref();
    return child;
  }

  #hear(child: ChildProcess, news: News): void {
    const running = 'id' in news ? this.#running.get(news.id) : undefined;
    if (running === undefined) return;
    if (news.kind === 'progress') running.options.onProgress?.(news.value as never);
    else if (news.kind === 'done') {
      if (news.error === undefined) running.resolve(news.value as never);
      else running.reject(errorOf(news.error));
    } else if (news.kind === 'ask') {
      const { id, question, name, input } = news;
      const reply = (rest: { value?: unknown; error?: Failure }): void =>
        void child.send({ kind: 'answer', id, question, ...rest } satisfies Order, () => {});
      contextOf(running.options)
        .ask(name, input)
        .then(
          (value) => reply({ value }),
          (error: unknown) => reply({ error: failureOf(error) }),
        );
    }
  }
}

const ended = (user: OsUser | null): PgorbitError =>
  new PgorbitError(
    'operation-failed',
    `the process that accesses files${user === null ? '' : ` as the account "${user.name}"`} has exited`,
    {
      hint: "pgorbit starts it again when needed; see the agent's log, or the command's standard error",
    },
  );
