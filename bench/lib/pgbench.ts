/** Creates the TPC-B tables and runs the load with pgbench of the installed PostgreSQL. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { PgorbitError } from '../../src/system/errors.ts';
import { mustRun, runProgram, startProgram, type Running } from '../../test/support/program.ts';
import { cleanUpWith } from '../../test/support/cleanup.ts';

/** The major version of Debian's PostgreSQL that the benchmarks use. */
export const VERSION = 15;
const BIN = `/usr/lib/postgresql/${VERSION}/bin`;

/**
 * Returns the path of a PostgreSQL program.
 * @throws PgorbitError `engine-missing`
 */
export function tool(name: string): string {
  const file = join(BIN, name);
  if (existsSync(file)) return file;
  throw new PgorbitError('engine-missing', `the benchmark needs ${file}`, {
    hint: `apt-get install postgresql-${VERSION}`,
  });
}

/**
 * The size of pgbench's tables and indexes in bytes: about 15 MB for each unit of the scale factor,
 * which stands for 100,000 accounts.
 */
export const dataBytes = (scale: number): number => scale * 15.2 * 1024 * 1024;

export async function initialise(uri: string, scale: number): Promise<void> {
  await mustRun(tool('pgbench'), ['-i', '-q', '-s', String(scale), uri]);
}

export interface LoadResult {
  tps: number;
  /** Number of transactions that failed permanently. */
  failed: number;
  /** The error messages of pgbench. */
  errors: string[];
  /** The exit code of pgbench. */
  code: number;
}

/**
 * Runs TPC-B to its end.
 * @param until the option -T or -t with its value
 */
export async function runLoad(uri: string, clients: number, until: string[]): Promise<LoadResult> {
  const args = ['-n', '-c', String(clients), '-j', '2', ...until, uri];
  const { code, stdout, stderr } = await runProgram(tool('pgbench'), args);
  return readLoad(code, stdout, stderr);
}

/** A load that runs in the background. */
export interface Load {
  /**
   * Stops the load and returns its result. pgbench prints no summary in this case, so the progress
   * lines are used.
   */
  stop(): Promise<LoadResult>;
  /** Resolves when the load ends without stop(), for example because the server has crashed. */
  ended: Promise<LoadResult>;
}

/** Runs TPC-B with `clients` clients for up to `forSeconds`. */
export function startLoad(
  uri: string,
  options: { clients?: number; rate?: number; forSeconds: number },
): Load {
  const clients = options.clients ?? 2;
  const running: Running = startProgram(tool('pgbench'), [
    '-n',
    '-c',
    String(clients),
    ...(options.rate === undefined ? [] : [`--rate=${options.rate}`]),
    '-j',
    '1',
    '-T',
    String(options.forSeconds),
    '-P',
    '1',
    uri,
  ]);
  const forget = cleanUpWith(async () => {
    await running.stop('SIGKILL');
  });
  const ended = running.ended.then((end) => {
    void forget();
    return readLoad(end.code, end.stdout, end.stderr);
  });
  return {
    ended,
    stop: async () => {
      await running.stop('SIGTERM');
      return ended;
    },
  };
}

/**
 * Parses the output of pgbench. Progress lines look like `progress: 1.0 s, 512.0 tps, lat 3.9 ms
 * stddev 1.2, 0 failed`.
 */
export function readLoad(code: number, stdout: string, stderr: string): LoadResult {
  const progress = [
    ...stderr.matchAll(/^progress: [\d.]+ s, ([\d.]+) tps,.*?(?:, (\d+) failed)?$/gm),
  ];
  const summary = /^tps = ([\d.]+)/m.exec(stdout)?.[1];
  const rates = progress.map((line) => Number(line[1]));
  const mean = rates.length === 0 ? 0 : rates.reduce((sum, rate) => sum + rate, 0) / rates.length;
  return {
    tps: summary === undefined ? mean : Number(summary),
    failed: progress.reduce((sum, line) => sum + Number(line[2] ?? 0), 0),
    errors: stderr
      .split('\n')
      .filter((line) => /error|aborted|FATAL|PANIC/i.test(line) && !line.startsWith('progress:')),
    code,
  };
}
