/**
 * Runs the jobs of `pgorbit undo` (jobs/undo), and keeps their progress for the caller. An undo goes
 * on if its caller is lost; a search does not. Both end with the agent.
 */
import { randomUUID } from 'node:crypto';
import { clearScratch } from '../../backup/copy/scratch.ts';
import type { Announced, Announcement } from '../../common/announce.ts';
import type { Calls } from '../../common/api/calls.ts';
import { conflictRefusal, undoEvent, unknownOutcome } from '../../decide/cluster/undo.ts';
import { startJob } from '../../jobs/start.ts';
import type { UndoJob } from '../../jobs/undo/tasks.ts';
import type { Begun } from '../../model/operation.ts';
import { isWriting, MERGING, WRITING, type UndoResult } from '../../model/undo.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import type { HostOptions } from './options.ts';

type State = Calls['GET /v1/undo']['answer'];
type Options = Pick<HostOptions, 'home' | 'host' | 'account' | 'log' | 'tell'> & {
  announce: (what: Announced) => Announcement;
};

interface Running {
  state: State;
  ending: AbortController;
  ended: AbortController;
  /** Fires when the caller has not asked for FORGOTTEN_MS. */
  idle: NodeJS.Timeout;
}

const LOOK_MS = 300;
const FORGOTTEN_MS = 120_000;

const failure = (message: string): PgorbitError => new PgorbitError('operation-failed', message);

export class HostUndo {
  readonly #options: Options;
  readonly #life: Lifecycle;
  readonly #tasks = new Map<string, Running>();

  constructor(options: Options) {
    this.#options = options;
    this.#life = new Lifecycle((err, what) => options.log.error({ err, what }, 'an undo failed'));
  }

  async update(): Promise<void> {}

  async nowCurrent(): Promise<void> {}

  /** The jobs are children of this agent, and so of the same build. */
  outdated(): string[] {
    return [];
  }

  stop(): Promise<void> {
    for (const { ending } of this.#tasks.values()) ending.abort(this.#stopping());
    return this.#life.stop();
  }

  begin(job: UndoJob, begun: Begun): string {
    if (this.#life.stopping) throw this.#stopping();
    const { task, group } = job;
    const id = randomUUID();
    const [ending, ended] = [new AbortController(), new AbortController()];
    const idle = setTimeout(() => {
      if (ended.signal.aborted) this.#tasks.delete(id);
      else if (!isWriting(task)) ending.abort(failure('its caller has stopped asking'));
    }, FORGOTTEN_MS).unref();
    const state: State = { lines: [], detail: '', result: null, error: null };
    this.#tasks.set(id, { state, ending, ended, idle });
    const what = { kind: 'undo', group, cancellable: true, ...begun } as const;
    const operation = isWriting(task)
      ? this.#options.announce({ ...what, subject: task.mistake.id })
      : null;
    operation?.canceled.addEventListener('abort', () => ending.abort(operation.canceled.reason));
    this.#life.run('an undo', async () => {
      const outcome = await this.#run(job, state, ending.signal, operation).then(
        (result) => ({ result, error: null }),
        (error: unknown) => ({ error: toReport(error) }),
      );
      const { result } = outcome as { result?: UndoResult };
      const isRefused = result !== undefined && 'merged' in result && !result.merged;
      const event = result && undoEvent(result);
      if (operation && event) this.#options.tell({ ...event, group, operation: operation.id });
      await operation?.end(isRefused ? toReport(conflictRefusal(result)) : outcome.error);
      Object.assign(state, outcome);
      ended.abort();
      idle.refresh();
    });
    return id;
  }

  /** @throws `agent-failed` if an earlier agent has begun it */
  async look(id: string, seen: number): Promise<State> {
    const running = this.#tasks.get(id);
    if (running === undefined)
      throw new PgorbitError('agent-failed', `the agent of ${this.#options.host} was restarted`, {
        hint: 'run the command again',
      });
    const { state, ended, idle } = running;
    idle.refresh();
    await sleep(LOOK_MS, ended.signal);
    return { ...state, lines: state.lines.slice(seen) };
  }

  cancel(id: string, by: string): void {
    this.#tasks.get(id)?.ending.abort(failure(`canceled by ${by}`));
  }

  #stopping(): PgorbitError {
    return failure(`the agent of ${this.#options.host} is stopping`);
  }

  async #run(
    job: UndoJob,
    state: State,
    signal: AbortSignal,
    operation: Announcement | null,
  ): Promise<UndoResult> {
    const { home, account, log } = this.#options;
    const { lines } = state;
    const unchanged = (cause: unknown): PgorbitError =>
      new PgorbitError('operation-failed', `nothing was changed: ${toReport(cause).message}`, {
        hint: 'the command can be run again',
      });
    let step = '';
    const outcome = await startJob('undo', job, signal, (news) => {
      if ('warning' in news) return void lines.push({ kind: 'warn', text: news.warning });
      if (news.doing !== step) lines.push({ kind: 'step', text: (step = news.doing) });
      state.detail = news.detail;
      operation?.show({ step, detail: news.detail });
    }).result.catch(async (death: unknown) => {
      const mayHaveWritten = lines.some(({ text }) => text === WRITING || text === MERGING);
      const remains = (err: unknown): void => log.warn({ err }, 'an undo has left its copy');
      await clearScratch(home, account).catch(remains);
      throw mayHaveWritten ? unknownOutcome(toReport(death).message) : unchanged(death);
    });
    if ('result' in outcome) return outcome.result;
    if (signal.aborted && outcome.error.code !== 'outcome-unknown') throw unchanged(signal.reason);
    throw PgorbitError.fromReport(outcome.error);
  }
}
