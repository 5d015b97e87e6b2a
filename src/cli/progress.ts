/**
 * Shows progress on standard error. On a terminal, the current step is an animated line; when the
 * step is done, the line shows its duration. Otherwise a line is written when a step begins.
 */
import type { News, Progress } from '../common/control.ts';
import { PLAIN, type Style } from './print/style.ts';
import { CSI, type Sink } from './terminal.ts';
import { formatMs } from '../common/units.ts';

export interface ProgressOptions {
  sink: Sink;
  style?: Style;
  /** Returns the time of a monotonic clock in milliseconds. */
  now: () => number;
  /**
   * Calls `draw` at regular intervals until the returned function is called. If absent, the
   * progress line is not animated.
   */
  tick?: ((draw: () => void) => () => void) | undefined;
  /** Prints results that are available before the command ends. */
  report?: (news: News) => void;
}

/** The minimum interval between two lines from detail() if the output is not a terminal. */
const DETAIL_MS = 10_000;

const ERASE_LINE = `${CSI}1G${CSI}2K`;
const FRAMES = ['⠋', '⠙', '⠹', '⠸', '⠼', '⠴', '⠦', '⠧', '⠇', '⠏'];

export class TerminalProgress implements Progress {
  readonly #options: ProgressOptions;
  readonly style: Style;
  readonly #start: number;
  readonly #live: boolean;
  /** `said` is the last detail that was written to an output that is not a terminal, at `told`. */
  #step: { text: string; detail: string; said: string; from: number; told: number } | undefined;
  #stop: (() => void) | undefined;
  #frame = 0;
  #drawn = false;
  background: string | undefined;

  constructor(options: ProgressOptions) {
    this.#options = options;
    this.style = options.style ?? PLAIN;
    this.#start = options.now();
    this.#live = options.sink.isTTY === true && options.tick !== undefined;
  }

  /** The current step, with what it is waiting for. */
  get doing(): string | undefined {
    const step = this.#step;
    return step && (step.detail === '' ? step.text : `${step.text}: ${step.detail}`);
  }

  step(text: string): void {
    this.done();
    this.#step = {
      text,
      detail: '',
      said: '',
      from: this.#options.now(),
      told: this.#options.now(),
    };
    if (!this.#live) return this.#say(`${this.#elapsed()}${text}`);
    this.#stop = this.#options.tick?.(() => this.#draw());
    this.#draw();
  }

  /** A detail is shown at once on a terminal, and otherwise at most every DETAIL_MS. */
  detail(text: string): void {
    const step = this.#step;
    if (step === undefined) return;
    step.detail = text;
    if (this.#live || text === step.said || this.#options.now() - step.told < DETAIL_MS) return;
    step.said = text;
    step.told = this.#options.now();
    this.#say(`${this.#elapsed()}  ${text}`);
  }

  done(result?: string): void {
    const step = this.#step;
    if (step === undefined) return;
    this.#end();
    const took = this.#options.now() - step.from;
    if (this.#live)
      this.#say(
        `${this.style.green('✓')} ${step.text}${result === undefined ? '' : `: ${result}`}${took >= 100 ? this.style.dim(` (${formatMs(took)})`) : ''}`,
      );
    else if (result !== undefined) this.#say(`${this.#elapsed()}  ${result}`);
  }

  /** Marks the current step as failed. The caller prints the error. */
  fail(): void {
    const step = this.#step;
    if (step === undefined) return;
    this.#end();
    if (this.#live) this.#say(`${this.style.red('✗')} ${step.text}`);
  }

  note(text: string): void {
    this.#erase();
    this.#say(`${this.#live ? '  ' : this.#elapsed()}${text}`);
    if (this.#step !== undefined && this.#live) this.#draw();
  }

  warn(text: string): void {
    this.#erase();
    this.#options.sink.write(`${this.style.yellow('warning:')} ${text}\n`);
    if (this.#step !== undefined && this.#live) this.#draw();
  }

  report(news: News): void {
    this.#options.report?.(news);
  }

  #elapsed(): string {
    return `${this.style.dim(`[${((this.#options.now() - this.#start) / 1000).toFixed(1).padStart(5)} s]`)} `;
  }

  #say(line: string): void {
    this.#options.sink.write(`${line}\n`);
  }

  #draw(): void {
    const step = this.#step;
    if (step === undefined) return;
    this.#frame += 1;
    const text = `${FRAMES[this.#frame % FRAMES.length]} ${step.text}${step.detail === '' ? ' …' : `: ${step.detail}`}`;
    const width = (this.#options.sink.columns ?? 80) - 10;
    const took = this.#options.now() - step.from;
    this.#options.sink.write(
      `${ERASE_LINE}${text.slice(0, Math.max(20, width))} ${this.style.dim(took >= 1000 ? formatMs(took) : '')}`,
    );
    this.#drawn = true;
  }

  #erase(): void {
    if (this.#drawn) this.#options.sink.write(ERASE_LINE);
    this.#drawn = false;
  }

  #end(): void {
    this.#stop?.();
    this.#stop = undefined;
    this.#step = undefined;
    this.#erase();
  }
}

/** Redraws ten times per second, without keeping the process alive. */
export function everyTenth(draw: () => void): () => void {
  const timer = setInterval(draw, 100);
  timer.unref();
  return () => clearInterval(timer);
}
