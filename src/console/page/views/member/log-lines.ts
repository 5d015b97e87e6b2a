/** Prepares a log for display. Clients choose much of its text. Pure. */

export interface LogLine {
  text: string;
  level: 'warn' | 'bad' | '';
}

/** Longer lines are cut. */
const CHARACTERS = 2_000;
/** Control characters except the tab, and those that hide text or change its direction. */
const INVISIBLE = /(?!\t)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;
/** Only the first word of this form is the level: later ones are part of the message. */
const LEVEL = /\b([A-Z]{3,9}\d?): /;
/** A logger writes the level after the time. */
const LOGGER_LEVEL = /^\S+Z (\w+) /;
const LEVELS: Record<string, LogLine['level']> = {
  warn: 'warn',
  error: 'bad',
  WARNING: 'warn',
  ERROR: 'warn',
  FATAL: 'bad',
  PANIC: 'bad',
};

export function linesOf(text: string): LogLine[] {
  const lines = text.split('\n');
  if (lines.at(-1) === '') lines.pop();
  return lines.map((line) => ({
    text: (line.length > CHARACTERS ? `${line.slice(0, CHARACTERS)}…` : line).replace(
      INVISIBLE,
      (sign) => `\\u{${sign.codePointAt(0)!.toString(16)}}`,
    ),
    // A line that begins with a tab continues a statement.
    level:
      (!line.startsWith('\t') &&
        LEVELS[(LOGGER_LEVEL.exec(line) ?? LEVEL.exec(line))?.[1] ?? '']) ||
      '',
  }));
}
