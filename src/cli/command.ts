/** Defines how a command is declared with the library commander, and how it is run. */
import { Command as Commander, type ErrorOptions, Help, Option } from 'commander';
import { PgorbitError } from '../system/errors.ts';
import type { Context, CommonOptions } from './context.ts';
import { hintForTask, meantBy } from './suggest.ts';

/**
 * The function that runs a command, with its operands and options as parsed by commander. Missing
 * operands are undefined.
 */
type Work<O> = (context: Context, operands: (string | undefined)[], options: O) => Promise<void>;

/** The type of `define`, which each file in commands/ exports. */
export type Define = (command: Command) => void;

/** The words that lead to a command, beginning with `pgorbit`. */
export const pathOf = (command: Commander): string[] => [
  ...(command.parent === null ? [] : pathOf(command.parent)),
  command.name(),
];

/** The other spelling of a command, which every group of commands accepts. */
const SPELLINGS: ReadonlyMap<string, string> = new Map([
  ['ls', 'list'],
  ['rm', 'remove'],
  ['remove', 'rm'],
]);

const withOneSpelling = (command: Commander, text: string): string =>
  text.replace(`|${SPELLINGS.get(command.name())}`, '');

/** The configuration of commander's help, which would show an alias as `ls|list`. */
export const HELP: Partial<Help> = {
  subcommandTerm: (command) => withOneSpelling(command, new Help().subcommandTerm(command)),
  commandUsage: (command) => withOneSpelling(command, new Help().commandUsage(command)),
};

export class Command extends Commander {
  readonly #begin: (options: CommonOptions) => Context;
  /** The present name of each option that had another one. */
  readonly #renamed = new Map<string, string>();
  #file: (() => Promise<{ define: Define }>) | undefined;

  /** @param begin creates the context when a command is run */
  constructor(name: string | undefined, begin: (options: CommonOptions) => Context) {
    super(name);
    this.#begin = begin;
  }

  override createCommand(name?: string): Command {
    return new Command(name, this.#begin);
  }

  /** Names the file that load() takes the operands, options and subcommands from. */
  definedIn(file: () => Promise<{ define: Define }>): this {
    this.#file = file;
    return this;
  }

  async load(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    (await file?.())?.define(this);
  }

  /** Adds a suggestion. Commander's own ones allow three edits, even in a word of four letters. */
  override error(message: string, options?: ErrorOptions): never {
    const [, kind, word] = /^error: unknown (command|option) '([^=']+)/.exec(message) ?? [];
    if (word === undefined) return super.error(message, options);
    const help = this.createHelp();
    const known =
      kind === 'command'
        ? help
            .visibleCommands(this)
            .flatMap((sub) => [sub.name(), SPELLINGS.get(sub.name()) ?? []].flat())
        : help
            .visibleOptions(this)
            .flatMap(({ long }) => (long === '--db' ? [long, '--database'] : (long ?? [])));
    const [path, meant] = [pathOf(this).join(' '), meantBy(word, known)];
    throw new PgorbitError('usage', message.replace('error: ', ''), {
      hint:
        (this.parent === null ? hintForTask(word) : undefined) ??
        (meant === undefined ? `see \`${path} --help\`` : `did you mean \`${path} ${meant}\`?`),
    });
  }

  /** Adds a subcommand, and returns it. */
  sub(name: string, summary: string): Command {
    const sentence = `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`;
    const command = this.command(name).summary(summary).description(sentence);
    return SPELLINGS.has(name) ? command.alias(SPELLINGS.get(name)!) : command;
  }

  isCalled(word: string): boolean {
    return word === this.name() || this.aliases().includes(word);
  }

  /** Adds examples to the help text, one on each line. */
  example(lines: string): void {
    const title = lines.includes('\n') ? 'Examples' : 'Example';
    this.addHelpText('after', `\n${title}:\n${lines.replace(/^/gm, '  ')}\n`);
  }

  /** Accepts `--former` for the option that was added last. The help does not show it. */
  formerly(former: string): this {
    const name = this.options.at(-1)!.name();
    this.#renamed.set(former, name);
    // The manual takes the present name from the description.
    return this.addOption(new Option(`--${former} <value>`, `--${name}`).hideHelp());
  }

  /** The options that were given, under their present names. Throws `usage`. */
  #given(): object {
    const options = this.optsWithGlobals<Record<string, unknown>>();
    for (const [former, name] of this.#renamed) {
      if (options[former] === undefined) continue;
      if (options[name] !== undefined)
        throw new PgorbitError(
          'usage',
          `--${former} is the former name of --${name}, and both were given`,
          {
            hint: `leave out --${former}`,
          },
        );
      options[name] = options[former];
      delete options[former];
    }
    return options;
  }

  /** Makes `--database` a hidden alias of `--db`, if the command has that option. */
  #aliasDb(): this {
    const db = this.options.find(({ long }) => long === '--db');
    if (db === undefined) return this;
    const alias = new Option('--database <name>', '--db').hideHelp();
    return this.addOption(
      Object.assign(alias, { attributeName: () => 'db', parseArg: db.parseArg }),
    );
  }

  /** Sets the function that runs the command, and adds the common options. */
  run<O extends object>(work: Work<O>): void {
    this.#aliasDb()
      .commonOptions()
      .action(async () => {
        const options = this.#given() as O & CommonOptions;
        await work(this.#begin(options), this.processedArgs as (string | undefined)[], options);
      });
  }

  commonOptions(): this {
    return this.option(
      '--cluster <name>',
      'the cluster to use (default: PGORBIT_CLUSTER, or the only one)',
    )
      .option('--timeout <span>', 'the time limit of the whole command, such as 90s or 5min')
      .option(
        '--json',
        'print one JSON document on standard output, and messages on standard error',
      );
  }
}

/** Collects the values of an option that can be given several times. */
export const collect = (value: string, before: string[] | undefined): string[] => [
  ...(before ?? []),
  value,
];
