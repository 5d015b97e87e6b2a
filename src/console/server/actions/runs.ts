/** The actions that this console has started. They go on whether or not anybody watches. */
import { isDeepStrictEqual } from 'node:util';
import type { Progress } from '../../../common/control.ts';
import { conflictRefusal } from '../../../decide/cluster/undo.ts';
import type { Merged, Undone } from '../../../model/mistake.ts';
import { PgorbitError, toReport } from '../../../system/errors.ts';
import {
  isStepOf,
  type ActionRequest,
  type Order,
  type Run,
  type RunStep,
} from '../../api/actions.ts';

const ENDED_KEPT = 20;
const MOST_RUNNING = 8;
/** For the steps of a run, and for its warnings. The newest are kept. */
const MOST_LINES = 50;

/** An order that has passed its checks. */
export interface Admitted {
  request: ActionRequest;
  command: string;
  work: (progress: Progress) => Promise<unknown>;
}

export class Runs {
  /** The newest first. */
  #runs: Run[] = [];
  /** The orders that are being checked, by id. */
  readonly #admitting = new Map<string, Promise<Run>>();
  /** The ids of orders that were answered with a run of another id. */
  readonly #aliases = new WeakMap<Run, string[]>();

  get all(): readonly Run[] {
    return this.#runs;
  }

  /** Starts an order, unless it or an equal one has been started. Throws what `admit` throws. */
  async start(order: Order, admit: () => Promise<Admitted>): Promise<Run> {
    const known = this.#admitting.get(order.id) ?? this.#answerTo(order);
    if (known !== undefined) return known;
    const started = admit()
      .then((admitted) => this.#answerTo(order) ?? this.#begin(order.id, admitted))
      .finally(() => this.#admitting.delete(order.id));
    this.#admitting.set(order.id, started);
    return started;
  }

  /** Two operators who ask for the same at once both get the one run. */
  #answerTo({ id, request }: Order): Run | undefined {
    const isEqual = (run: Run): boolean => isDeepStrictEqual(run.request, request);
    const own = this.#runs.find((run) => run.id === id || this.#aliases.get(run)?.includes(id));
    if (own !== undefined && !isEqual(own))
      throw new PgorbitError('usage', `the id ${id} belongs to another action`, {
        hint: 'send the order of a new preview, unchanged',
      });
    if (own !== undefined) return own;
    const other = this.#runs.find((run) => run.state === 'running' && isEqual(run));
    if (other !== undefined)
      this.#aliases.set(other, [...(this.#aliases.get(other) ?? []), id].slice(-MOST_LINES));
    return other;
  }

  #begin(id: string, { request, command, work }: Admitted): Run {
    if (this.#runs.filter(({ state }) => state === 'running').length >= MOST_RUNNING)
      throw new PgorbitError('state-conflict', `${MOST_RUNNING} actions are running already`, {
        hint: 'try again when one of them has ended',
      });
    const began = performance.now();
    const run: Run = {
      id,
      request,
      command,
      startedAt: new Date().toISOString(),
      state: 'running',
      ms: null,
      steps: [],
      warnings: [],
      error: null,
    };
    let ended = 0;
    this.#runs = [run, ...this.#runs].filter(
      ({ state }) => state === 'running' || (ended += 1) <= ENDED_KEPT,
    );
    const progress = progressOf(run);
    const end = (error: Run['error']): void => {
      if (error === null) progress.done();
      Object.assign(run, { state: error === null ? 'done' : 'failed', error, ms: since(began) });
    };
    work(progress).then(
      (result) => {
        if (request.kind === 'undo' && request.merge) run.merged = result as Merged;
        else if (request.kind === 'undo') run.undone = result as Undone;
        end(run.merged?.merged === false ? conflictRefusal(run.merged).toReport() : null);
        const left = leftBy(run, this.#runs);
        if (left !== undefined) run.left = left;
      },
      (error: unknown) => end(toReport(error)),
    );
    return run;
  }
}

/** A merge does not make up for what its first step, which is among `runs`, could not bring back. */
function leftBy({ request, state, undone, merged }: Run, runs: readonly Run[]): Run['left'] {
  if (request.kind !== 'undo' || state !== 'done') return undefined;
  if (undone?.merge || undone?.beside.length) return 'merge';
  if (merged?.conflictTables.length) return 'conflicts';
  const first = runs.find((one) => one.undone && isStepOf(one, request));
  return first?.undone?.missing.length ? 'missing' : undefined;
}

const since = (began: number): number => Math.round(performance.now() - began);

function progressOf(run: Run): Progress {
  let open: { step: RunStep; began: number } | null = null;
  const done = (result?: string): void => {
    if (open !== null) Object.assign(open.step, { detail: result ?? null, ms: since(open.began) });
    open = null;
  };
  const warn = (text: string): void => {
    run.warnings = [...new Set([...run.warnings, text])].slice(-MOST_LINES);
  };
  return {
    step(text) {
      done();
      open = { step: { text, detail: null, ms: null }, began: performance.now() };
      run.steps = [...run.steps, open.step].slice(-MOST_LINES);
    },
    detail(text) {
      if (open !== null) open.step.detail = text;
    },
    done,
    note: () => undefined,
    warn,
    report: () => undefined,
    background: undefined,
  };
}
