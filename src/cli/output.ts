/** Writes standard output: text for people, or with `--json` exactly one JSON document. */
import { type ErrorReport, PgorbitError } from '../system/errors.ts';
import type { Style } from './print/style.ts';
import type { Sink } from './terminal.ts';

export class Output {
  readonly json: boolean;
  readonly #sink: Sink;
  #written = false;

  constructor(sink: Sink, json: boolean) {
    this.#sink = sink;
    this.json = json;
  }

  /** Whether text is shown on a terminal. */
  get isTerminal(): boolean {
    return this.#sink.isTTY === true && !this.json;
  }

  refuseFollowingAsJson(): void {
    if (!this.json) return;
    throw new PgorbitError('usage', '--follow has no end, and --json prints a single document', {
      hint: 'leave one of the two out',
    });
  }

  /** Writes text for people. Does nothing with `--json`. */
  text(text: string): void {
    if (!this.json) this.#sink.write(text);
  }

  /** Writes the JSON document of the command. Throws if there was one already. */
  document(value: unknown): void {
    if (!this.json) return;
    if (this.#written) throw new Error('a second JSON document was about to be written');
    this.#written = true;
    // JSON allows these control characters as they are, but terminals act on them.
    const text = JSON.stringify(value, null, 2).replaceAll(
      /[\u007f-\u009f\u202a-\u202e\u2066-\u2069]/g,
      (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
    );
    this.#sink.write(`${text}\n`);
  }

  /** Writes the error as JSON document, unless the command had already written its document. */
  failure(error: ErrorReport): void {
    if (this.json && !this.#written) this.document({ error });
  }
}

/** Formats an error as text: the message, followed by a hint on how to solve the problem. */
export function renderError(error: ErrorReport, style: Style): string {
  const [first, ...rest] = error.message.trimEnd().split('\n');
  const lines = [`${style.red('error:')} ${first}`, ...rest];
  const hint =
    error.hint === undefined
      ? []
      : error.hint
          .trimEnd()
          .split('\n')
          .map((line, i) => `${i === 0 ? style.bold('hint: ') : '      '}${line}`);
  const unforeseen =
    error.code === 'internal'
      ? [
          `${style.bold('hint: ')}this is a defect of pgorbit; set PGORBIT_DEBUG=1 to see where, and report it`,
        ]
      : [];
  return `${[...lines, ...(hint.length > 0 ? hint : unforeseen)].join('\n')}\n`;
}
