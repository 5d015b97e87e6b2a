/**
 * Long work in a child process, where it never delays a heartbeat of the agent. The parent calls
 * runJob(), and the child serveJob(). A job that is asked to end does end, even if it hangs.
 */
import type { ForkOptions } from 'node:child_process';
import { PgorbitError, toReport, type ErrorReport } from './errors.ts';
import { exit } from './exit.ts';
import { forkBehind } from './priority.ts';
import { programFile, type Program } from './programs.ts';

/** How long a job has for removing what it has begun. */
const GRACE_MS = 10_000;
/** A killed process that has not exited by then is stuck in the kernel, and runs no more code. */
const KILLED_MS = 5_000;

type Outcome<Result> = { result: Result } | { error: ErrorReport };

export interface JobOptions<News> {
  program: Program;
  input: object;
  /** The name of the process and a hint, for the error if it dies. */
  name: string;
  hint: string;
  /** Ends the process by SIGTERM, and after `graceMs` by SIGKILL. */
  signal: AbortSignal;
  graceMs?: number;
  onNews: (news: News) => void;
  fork?: ForkOptions;
}

export interface Job<Result> {
  /**
   * Settles only when the process has ended, so that its files can be removed. An aborted job that
   * has no result throws the reason of the signal.
   */
  result: Promise<Result>;
  send: (message: object) => void;
}

export function runJob<Result, News>(options: JobOptions<News>): Job<Result> {
  const { name, hint, signal, graceMs = GRACE_MS } = options;
  signal.throwIfAborted();
  const child = forkBehind(programFile(options.program), [], { ...options.fork, execArgv: [] });
  let outcome: Outcome<Result> | undefined;
  let timer: NodeJS.Timeout | undefined;
  let onEnd: (how: unknown) => void;
  const killLater = (): void => {
    timer ??= setTimeout(() => {
      child.kill('SIGKILL');
      timer = setTimeout(onEnd, KILLED_MS, 'SIGKILL');
    }, graceMs);
  };
  const abort = (): void => {
    child.kill();
    killLater();
  };
  const result = new Promise((resolve) => (onEnd = resolve)).then((how) => {
    clearTimeout(timer);
    signal.removeEventListener('abort', abort);
    if (outcome !== undefined && 'result' in outcome) return outcome.result;
    signal.throwIfAborted();
    if (outcome !== undefined) throw PgorbitError.fromReport(outcome.error);
    throw new PgorbitError('operation-failed', `${name} has ended (${String(how)})`, { hint });
  });
  signal.addEventListener('abort', abort);
  child.on('error', (error) => onEnd(error));
  child.once('close', (code, killedBy) => onEnd(killedBy ?? `exit code ${code}`));
  child.on('message', (message: { news: News } | Outcome<Result>) => {
    if ('news' in message) return options.onNews(message.news);
    outcome = message;
    // Node does not exit while one of its threads waits for a file.
    killLater();
  });
  // If the process has exited or could not be started, `result` tells that.
  const send = (message: object): void => void (child.connected && child.send(message, () => {}));
  send(options.input);
  return { result, send };
}

/** Passes news from a job to the `onNews` of its parent. */
export const tellParent = (news: object): void => void process.send?.({ news }, () => {});

/** Does the job that the parent sends, and exits. The signal also aborts if the parent exits. */
export function serveJob<Input>(
  work: (input: Input, signal: AbortSignal) => Promise<unknown>,
): void {
  const ending = new AbortController();
  process.on('SIGTERM', () => ending.abort());
  process.on('disconnect', () => {
    ending.abort();
    setTimeout(() => process.kill(process.pid, 'SIGKILL'), GRACE_MS).unref();
  });
  const end = (outcome: Outcome<unknown>): unknown => process.send?.(outcome, () => exit(0));
  process.once('message', (input: Input) => {
    work(input, ending.signal).then(
      (result = null) => end({ result }),
      (error: unknown) => end({ error: toReport(error) }),
    );
  });
}
