/**
 * Parses and runs the command line. Only the file of the given command is loaded, so that the
 * program starts quickly.
 */
import { isUtf8 } from 'node:buffer';
import { CommanderError } from 'commander';
import { onFirstGap } from '../backup/gaps.ts';
import { readFileSync } from '../system/paths/fs.ts';
import { PgorbitError, toReport, hasCode } from '../system/errors.ts';
import { Command, HELP } from './command.ts';
import { COMMANDS } from './commands/index.ts';
import { Interrupted } from '../common/control.ts';
import { type Surroundings, Context, type CommonOptions } from './context.ts';
import { Output, renderError } from './output.ts';
import { styleFor } from './print/style.ts';
import { Watchdog } from './watchdog.ts';
import { RELEASE } from '../contract/release.ts';

/** The exit code after Ctrl-C: 128 plus the number of SIGINT, as in shells. */
export const INTERRUPTED = 130;
const WITH_VALUE = new Set(['--cluster', '--timeout']);

/** Returns the name of the command in the arguments, or undefined. Pure. */
export function commandIn(argv: readonly string[]): string | undefined {
  for (let i = 0; i < argv.length; i += 1) {
    const word = argv[i] as string;
    if (WITH_VALUE.has(word)) i += 1;
    else if (word === 'help') continue;
    else if (!word.startsWith('-')) return word;
  }
  return undefined;
}

/** Returns whether `--json` is among the options. Arguments after `--` are operands. Pure. */
export function wantsJson(argv: readonly string[]): boolean {
  const end = argv.indexOf('--');
  return argv.slice(0, end === -1 ? argv.length : end).includes('--json');
}

/** Runs the command line and returns its exit code. Prints every error. */
export async function runCommandLine(
  argv: readonly string[],
  surroundings: Surroundings,
): Promise<number> {
  let context: Context | undefined;
  const watchdog = new Watchdog(surroundings.signal);
  const begin = (options: CommonOptions): Context =>
    (context = new Context(surroundings, options, watchdog));
  const reports: Promise<void>[] = [];
  const stopReports = onFirstGap((gap) => {
    const loading = import('../control/backup/gaps.ts');
    reports.push(loading.then(({ reportGap }) => reportGap(context!, gap)));
  });
  try {
    refuseUndecodable(argv);
    await watchdog.watch(
      buildProgram(argv, surroundings, begin).then((program) =>
        program.parseAsync([...argv], { from: 'user' }),
      ),
    );
    return surroundings.signal.aborted ? INTERRUPTED : 0;
  } catch (error) {
    return report(error, argv, surroundings, context);
  } finally {
    stopReports();
    await Promise.all(reports);
  }
}

/** Node replaces bytes of an argument that are not UTF-8. The kernel still has the original ones. */
function refuseUndecodable(argv: readonly string[]): void {
  const suspect = argv.findIndex((word) => word.includes('\uFFFD'));
  if (suspect !== -1 && !isUtf8(readFileSync('/proc/self/cmdline')))
    throw new PgorbitError('usage', `argument ${suspect + 1} is not valid UTF-8`, {
      hint: 'set the terminal, or the script that runs this command, to UTF-8',
    });
}

async function buildProgram(
  argv: readonly string[],
  surroundings: Surroundings,
  begin: (options: CommonOptions) => Context,
): Promise<Command> {
  const help = (): Command =>
    new Command('help', begin)
      .argument('[command]')
      .summary('the help of a command')
      .description('The help of a command.');
  const program = new Command('pgorbit', begin)
    .description('Clusters of unpatched PostgreSQL, with failover, pooling, backups and sharding.')
    .usage('COMMAND [options]')
    .version(RELEASE, '-V, --version', 'the version of pgorbit')
    .helpOption('-h, --help', 'this help')
    .addHelpCommand(help())
    .exitOverride()
    .enablePositionalOptions()
    .showSuggestionAfterError(false)
    .configureHelp(HELP)
    .configureOutput({
      writeOut: (text) => void surroundings.stdout.write(text),
      // Errors are printed by report(), so that all have the same format.
      outputError: () => undefined,
      writeErr: (text) => void surroundings.stderr.write(text),
    });
  program.commonOptions();
  const wanted = commandIn(argv);
  for (const entry of COMMANDS) {
    const command = program
      .sub(entry.name, entry.summary)
      .helpGroup(entry.group)
      .definedIn(entry.load);
    if (command.isCalled(wanted ?? '')) await command.load();
  }
  // The commands have inherited the first `help`, which has no heading of its own.
  program.addHelpCommand(help().helpGroup('This machine:'));
  program.addHelpText(
    'after',
    `
PGORBIT_HOME (default ~/.pgorbit) says where pgorbit keeps its clusters.
With the .deb or the tarball, root's default is /var/lib/pgorbit, unless ~/.pgorbit has clusters.
Exit codes: 0 done, 1 failed, 2 wrong use, 3 refused because it would be unsafe, 4 timed out.

Begin with:
  pgorbit up        a demo cluster: one primary and two replicas on a shared volume
  pgorbit status    its members, their roles and their lag`,
  );
  return program;
}

function report(
  error: unknown,
  argv: readonly string[],
  surroundings: Surroundings,
  context: Context | undefined,
): number {
  const { stderr, stdout, env } = surroundings;
  const style = styleFor(stderr, env);
  context?.progress.fail();
  if (surroundings.signal.aborted || error instanceof Interrupted) {
    stderr.write(
      `\nInterrupted by a signal. ${context?.progress.background ?? 'No operation is still running.'}\n`,
    );
    return INTERRUPTED;
  }
  if (
    error instanceof CommanderError &&
    (error.exitCode === 0 || (error.code === 'commander.help' && argv.length === 0))
  )
    return 0;
  const known = withHelp(error, argv);
  const shape = toReport(known);
  if (env['PGORBIT_DEBUG'] && error instanceof Error)
    stderr.write(
      `${error.stack}\n${error.cause instanceof Error ? `caused by ${error.cause.stack}\n` : ''}`,
    );
  stderr.write(renderError(shape, style));
  (context?.out ?? new Output(stdout, wantsJson(argv))).failure(shape);
  return known instanceof PgorbitError ? known.exitCode : 1;
}

/**
 * Converts commander's errors to PgorbitErrors, and adds a hint with the help command to `usage`
 * errors.
 */
function withHelp(error: unknown, argv: readonly string[]): unknown {
  const command = commandIn(argv);
  const named = COMMANDS.some((entry) => entry.name === command) ? ` ${command}` : '';
  const hint = `see \`pgorbit${named} --help\``;
  if (error instanceof CommanderError) {
    return new PgorbitError(
      'usage',
      error.code === 'commander.help'
        ? `\`pgorbit${named}\` needs more arguments`
        : error.message.replace(/^error: /, ''),
      { hint },
    );
  }
  // node-postgres reports this without a code.
  if (error instanceof Error && error.message === 'timeout expired')
    return new PgorbitError('host-unreachable', 'a server did not accept a connection in time', {
      hint: 'see `pgorbit status`, and try again',
      cause: error,
    });
  return hasCode(error, 'usage') && error.hint === undefined
    ? new PgorbitError('usage', error.message, { hint, cause: error })
    : error;
}
