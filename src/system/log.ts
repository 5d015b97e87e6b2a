/** The agent's log: one JSON object per line. */
import { pino, type Logger } from 'pino';
import { BackgroundOutput, writeOrDrop } from './log-output.ts';

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'silent';

/**
 * Writes log lines. The first parameter of each method contains additional fields; errors are in
 * the field `err`.
 */
export interface Log {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
  /** Creates a Log that adds `fields` to every line, such as `{ member }`. */
  child(fields: Record<string, unknown>): Log;
}

/** Fields that may contain a secret. Their values are masked in the top three levels of nesting. */
const SECRET_FIELDS = ['password', 'conninfo', 'primary_conninfo', 'secrets', 'passphrase'];

/**
 * Creates a Log that writes to `fd` (by default 1, standard output). With `background`, no call
 * waits for the disk, which may hang; lines that are not written yet are written at the exit.
 */
export function createLog(
  options: {
    level?: LogLevel;
    fd?: number;
    fields?: Record<string, unknown>;
    background?: boolean;
  } = {},
): Log {
  const { fd = 1, background = false } = options;
  const destination = background
    ? new BackgroundOutput(fd)
    : { write: (line: string): void => writeOrDrop(fd, line) };
  const logger: Logger = pino(
    {
      level: options.level ?? 'info',
      base: options.fields ?? null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      redact: {
        paths: SECRET_FIELDS.flatMap((name) => [name, `*.${name}`, `*.*.${name}`]),
        censor: '***',
      },
      hooks: { streamWrite: scrub },
    },
    destination,
  );
  return logger;
}

// A value in a connection string may be quoted and contain backslash escapes, which JSON doubles.
// An unescaped double quote ends the JSON string.
const CONNINFO_PASSWORD = /(password\s*=\s*)('(?:[^'"\\]|\\\\[^"]|\\.)*'?|[^\s'"\\&,;]+)/gi;
const URI_PASSWORD = /(postgres(?:ql)?:\/\/[^\s:@/"]*:)[^\s@/"]+@/gi;

const PRIVATE_KEY = /-----BEGIN ([A-Z ]*PRIVATE KEY)-----[^"]*?(-----END \1-----|(?="))/g;

/**
 * Removes the passwords of connection strings and private keys from a line before it is written.
 */
export function scrub(line: string): string {
  return line
    .replace(CONNINFO_PASSWORD, '$1***')
    .replace(URI_PASSWORD, '$1***@')
    .replace(PRIVATE_KEY, '***');
}
