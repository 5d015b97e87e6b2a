/** Generates the tables of docs/cli.md from the definitions of the commands. */
import type { Argument, Command as Commander, Option } from 'commander';
import { repositoryOptions } from '../../src/cli/backup-options.ts';
import { Command, pathOf } from '../../src/cli/command.ts';
import { COMMANDS } from '../../src/cli/commands/index.ts';

interface Row {
  term: string;
  meaning: string;
  /** The default, or the word `required`. */
  otherwise: string;
}

/** A generated part of the page, with its name in the first line. */
export const BLOCK = /^<!-- generated: (.+) -->\n[\s\S]*?^<!-- end -->$/gm;

const newProgram = (): Command =>
  new Command('pgorbit', () => {
    throw new Error('no command is run');
  }).enablePositionalOptions();

const COMMON = newProgram().commonOptions().options;
/** `--repo` stays with each command, because its default differs. */
const REPOSITORY = repositoryOptions(newProgram(), null).options.filter(
  ({ long }) => long !== '--repo',
);

export const nameOf = (command: Commander): string => pathOf(command).slice(1).join(' ');

/** All commands and subcommands, in the order of the help. */
export async function allCommands(): Promise<Commander[]> {
  const program = newProgram();
  for (const { name, summary, load } of COMMANDS) (await load()).define(program.sub(name, summary));
  const below = ({ commands }: Commander): Commander[] =>
    commands.flatMap((command) => [command, ...below(command)]);
  return below(program);
}

/** The content of each generated part, by its name. It is empty for a command without options. */
export function blocksOf(commands: readonly Commander[]): Map<string, string> {
  const own = commands.map((command) => [nameOf(command), describe(command)] as const);
  return new Map([
    ['common options', tableOf(COMMON.map(ofOption))],
    ['repository options', tableOf(REPOSITORY.map(ofOption))],
    ['former names', formerNames(commands)],
    ...own,
  ]);
}

/** Replaces the generated parts of the page. Throws if one has an unknown name. */
export const withBlocks = (page: string, blocks: ReadonlyMap<string, string>): string =>
  page.replaceAll(BLOCK, (_, name: string) => {
    if (!blocks.has(name)) throw new Error(`nothing is generated for "${name}"`);
    const text = blocks.get(name) === '' ? '' : `\n${blocks.get(name)}\n\n`;
    return `<!-- generated: ${name} -->\n${text}<!-- end -->`;
  });

function describe({ registeredArguments, options }: Commander): string {
  const isIn = (shared: readonly Option[], { flags, description }: Option): boolean =>
    shared.some((one) => one.flags === flags && one.description === description);
  const hasRepository = REPOSITORY.every((option) => isIn(options, option));
  const own = options.filter(
    (one) => !one.hidden && !isIn(COMMON, one) && !(hasRepository && isIn(REPOSITORY, one)),
  );
  const rows = [...registeredArguments.map(ofArgument), ...own.map(ofOption)];
  if (rows.length === 0) return '';
  const more = '\n\nThe command also takes the [repository options](#repository-options).';
  return `${tableOf(rows)}${hasRepository ? more : ''}`;
}

function ofArgument(argument: Argument): Row {
  const term = `${argument.name().toUpperCase()}${argument.variadic ? '…' : ''}`;
  return rowOf(argument.required ? term : `[${term}]`, argument, argument.required);
}

const ofOption = (option: Option): Row =>
  rowOf(
    option.flags.replace(/<(.+)>/, (_, value: string) => value.toUpperCase()),
    option,
    option.mandatory,
  );

/** A help text ends with `(default: …)` if the parser itself does not fill in the default. */
function rowOf(term: string, part: Argument | Option, isRequired: boolean): Row {
  const [, meaning = '', stated] = /^(.*?)(?: \(default: (.*)\))?$/s.exec(part.description)!;
  const otherwise = stated ?? (isRequired ? 'required' : String(part.defaultValue ?? ''));
  return { term, meaning, otherwise };
}

/** Sets options, variables, settings and paths in backticks, unless they already are. */
const marked = (text: string): string =>
  text
    .replaceAll(
      /`[^`]*`|(--[a-z][a-z\d-]*|[\w.~:]*[/_@][\w.~:/@]*[\w/]|\b\w+\.(?:yaml|img)\b)/g,
      (all, word?: string) => (word === undefined ? all : `\`${word}\``),
    )
    .replaceAll('|', '\\|');

const markdown = (head: string[], rows: string[][]): string =>
  [head, head.map(() => '---'), ...rows]
    .map((cells) => `|${cells.map((cell) => (cell === '' ? ' ' : ` ${cell} `)).join('|')}|`)
    .join('\n');

function tableOf(rows: readonly Row[]): string {
  const kinds = new Set(rows.map(({ term }) => (term.startsWith('-') ? 'option' : 'argument')));
  const columns = rows.some(({ otherwise }) => otherwise !== '') ? 3 : 2;
  return markdown(
    [[...kinds].join(' or '), 'meaning', 'default'].slice(0, columns),
    rows.map(({ term, meaning, otherwise }) =>
      [`\`${term}\``, marked(meaning), marked(otherwise)].slice(0, columns),
    ),
  );
}

/** The description of a hidden option is its present name. */
function formerNames(commands: readonly Commander[]): string {
  const rows = commands.flatMap((command) => [
    ...command.aliases().map((alias) => [nameOf(command.parent!), alias, command.name()]),
    ...command.options
      .filter(({ hidden }) => hidden)
      .map(({ long, description }) => {
        if (command.options.some((one) => one.long === description))
          return [nameOf(command), long!, description];
        throw new Error(`${long} of ${nameOf(command)} is hidden, but is no former name`);
      }),
  ]);
  return markdown(
    ['command', 'also accepted', 'name'],
    // The page names the spellings that all commands share in a sentence.
    rows
      .filter(([, , name]) => !['ls', 'rm', 'remove', '--db'].includes(name!))
      .map((cells) => cells.map((cell) => `\`${cell}\``)),
  );
}
