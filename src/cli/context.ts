/** The context of a command: its terminal, and the `Control` interface for operations. */
import type { Control, News } from '../common/control.ts';
import { formatChanges } from '../manifest/diff.ts';
import { homeDir } from '../system/home.ts';
import { Output } from './output.ts';
import { renderEventLine } from './print/events.ts';
import { renderInvitation } from './print/hosts.ts';
import { PLAIN, styleFor, type Style } from './print/style.ts';
import { everyTenth, TerminalProgress } from './progress.ts';
import { parseSpan } from './quantities.ts';
import type { Sink } from './terminal.ts';
import type { Watchdog } from './watchdog.ts';

export interface CommonOptions {
  json?: boolean;
  cluster?: string;
  timeout?: string;
}

export interface Surroundings {
  env: NodeJS.ProcessEnv;
  cwd: string;
  stdin: NodeJS.ReadStream;
  stdout: Sink;
  stderr: Sink;
  /** Aborted by Ctrl-C and SIGTERM. */
  signal: AbortSignal;
}

export class Context implements Control {
  readonly env: NodeJS.ProcessEnv;
  readonly cwd: string;
  readonly home: string;
  readonly stdin: NodeJS.ReadStream;
  readonly out: Output;
  readonly progress: TerminalProgress;
  /** The style of standard output. */
  readonly style: Style;
  /** The stream for warnings and questions. */
  readonly stderr: Sink;
  readonly watchdog: Watchdog;
  /** Aborted by Ctrl-C, by SIGTERM, and when the time of `--timeout` is up. */
  readonly signal: AbortSignal;
  /** The value of `--cluster`, else PGORBIT_CLUSTER. */
  readonly wantedCluster: string | undefined;
  /** The value of `--timeout` in milliseconds. */
  readonly timeoutMs: number | undefined;

  constructor(surroundings: Surroundings, options: CommonOptions, watchdog: Watchdog) {
    const { env, stdout, stderr } = surroundings;
    this.env = env;
    this.cwd = surroundings.cwd;
    this.home = homeDir(env);
    this.stdin = surroundings.stdin;
    this.stderr = stderr;
    this.watchdog = watchdog;
    this.signal = watchdog.signal;
    this.out = new Output(stdout, options.json === true);
    this.style = options.json === true ? PLAIN : styleFor(stdout, env);
    this.progress = new TerminalProgress({
      sink: stderr,
      style: styleFor(stderr, env),
      now: () => performance.now(),
      tick: env['TERM'] === 'dumb' || env['CI'] ? undefined : everyTenth,
      report: (news) => this.#print(news),
    });
    this.wantedCluster = options.cluster || env['PGORBIT_CLUSTER'] || undefined;
    this.timeoutMs =
      options.timeout === undefined ? undefined : parseSpan(options.timeout, '--timeout');
    if (this.timeoutMs !== undefined) watchdog.limit(this.timeoutMs, () => this.progress);
  }

  /** Whether the user can be asked a question: only at a terminal, and not with `--json`. */
  get interactive(): boolean {
    return this.stdin.isTTY === true && this.stderr.isTTY === true && !this.out.json;
  }

  #print(news: News): void {
    if (news.kind === 'changes') this.out.text(formatChanges(news.changes));
    else if (news.kind === 'event')
      this.progress.note(renderEventLine(news.event, this.progress.style));
    else if (!this.out.json) this.out.text(renderInvitation(news.invitation));
    else {
      // The command is waiting for the host. The user must see this message before the command
      // ends, so it is also printed with `--json`.
      const { host, expires, command } = news.invitation;
      this.progress.note(`on the machine of host ${host}, before ${expires}: ${command}`);
    }
  }
}
