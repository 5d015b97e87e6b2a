/** All output passes through here, so that only pgorbit's own escape sequences reach a terminal. */

export interface Sink {
  write(text: string): unknown;
  isTTY?: boolean | undefined;
  columns?: number | undefined;
}

/**
 * Begins an escape sequence of pgorbit. It has random parameters, which nobody's text can contain, and
 * which guarded() removes. Code that measures a text still recognizes the sequence.
 */
export const CSI = `\u001b[${Array.from({ length: 6 }, () => `${Math.floor(Math.random() * 1e4)};`).join('')}`;

/** Control characters other than tabs and the ends of lines, and those that reverse text. */
const CONTROLS = /(?!\t|\r?\n)[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu;

export const escapeControls = (text: string): string =>
  text.replaceAll(CONTROLS, (one) => `\\u{${one.charCodeAt(0).toString(16)}}`);

/** @param escapes whether control characters that do not begin with CSI are shown as text */
export const guarded = (sink: Sink, escapes: boolean): Sink => ({
  isTTY: sink.isTTY,
  get columns() {
    return sink.columns;
  },
  write: (text) =>
    sink.write(
      text
        .split(CSI)
        .map((part) => (escapes ? escapeControls(part) : part))
        .join('\u001b['),
    ),
});

/** Replaces the screen line by line, which flickers less than clearing it first. */
export const redraw = (text: string): string =>
  `${CSI}H${text.replaceAll('\n', `${CSI}K\n`)}${CSI}J`;
