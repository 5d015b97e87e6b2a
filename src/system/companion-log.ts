/**
 * The log of a companion process (a logger, an archiver or a router). If the process fails, the
 * last line contains the reason, which the agent reads too.
 */
import { PgorbitError, toReport, type ErrorReport } from './errors.ts';
import { writeOrDrop } from './log-output.ts';

const FATAL = ' fatal ';
const STDERR = 2;

export const logLine = (level: string, text: string): string =>
  `${new Date().toISOString()} ${level} ${text}\n`;

export function log(level: string, text: string): void {
  writeOrDrop(STDERR, logLine(level, text));
}

/** Logs the error and exits. */
export function endWith(error: unknown): never {
  writeOrDrop(STDERR, fatalLine(new Date().toISOString(), toReport(error)));
  process.exit(error instanceof PgorbitError ? error.exitCode : 1);
}

export function fatalLine(time: string, report: ErrorReport): string {
  return `${time}${FATAL}${JSON.stringify(report)}\n`;
}

/** Finds the last error in the end of a log, or returns null. */
export function fatalIn(tail: string): ErrorReport | null {
  const line = tail.split('\n').findLast((one) => one.includes(`${FATAL}{`));
  if (line === undefined) return null;
  try {
    return JSON.parse(line.slice(line.indexOf(FATAL) + FATAL.length)) as ErrorReport;
  } catch {
    return null; // The start of the line is missing.
  }
}
