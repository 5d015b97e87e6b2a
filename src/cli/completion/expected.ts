/** Finds what may stand at the cursor, from the definitions of the commands. Pure. */
import type { Argument, Command, Option } from 'commander';
import { pathOf } from '../command.ts';
import { type Values, valuesOf } from './values.ts';

export interface Candidate {
  value: string;
  about?: string;
}

interface Expected extends Values {
  /** Commands or options. */
  listed: Candidate[];
  /** What precedes the value in its word, such as `--group=`. */
  prefix: string;
  /** The values of the options before the cursor, by their long names. */
  given: ReadonlyMap<string, string>;
}

/** The text that the patterns of values.ts see. */
export const placeOf = (command: Command, part: Argument | Option): string =>
  [
    ...pathOf(command).slice(1),
    'flags' in part ? part.flags.replace(/^-\w, /, '') : `<${part.name()}>`,
  ].join(' ');

function optionIn(command: Command, word: string): { option: Option; value?: string } | null {
  const [flag, value] = word.split(/=(.*)/s);
  const option = command.options.find(({ long, short }) => flag === long || flag === short);
  return option?.required ? { option, ...(value !== undefined && { value }) } : null;
}

/** @param before the words between the program's name and the current one */
export function expectedAt(program: Command, before: readonly string[], current: string): Expected {
  const given = new Map<string, string>();
  let command = program;
  let operands = 0;
  let open: Option | undefined;
  let takesOptions = true;
  for (const word of before) {
    if (open !== undefined) {
      given.set(open.name(), word);
      open = undefined;
    } else if (word === '--') takesOptions = false;
    else if (takesOptions && /^-./.test(word)) {
      const found = optionIn(command, word);
      if (found?.value === undefined) open = found?.option;
      else given.set(found.option.name(), found.value);
    } else if (word !== 'help' || command.commands.length === 0) {
      const sub = command.commands.find(
        (one) => operands === 0 && [one.name(), ...one.aliases()].includes(word),
      );
      if (sub === undefined) operands += 1;
      else command = sub;
    }
  }
  const expecting = (part: Argument | Option | undefined, rest?: Partial<Expected>): Expected => ({
    ...(part && valuesOf(placeOf(command, part))),
    listed: [],
    prefix: '',
    given,
    ...rest,
  });
  if (open !== undefined) return expecting(open);
  const help = command.createHelp();
  if (takesOptions && current.startsWith('-')) {
    const found = optionIn(command, current);
    if (found?.value !== undefined)
      return expecting(found.option, { prefix: `${found.option.long}=` });
    const listed = help
      .visibleOptions(command)
      .map(({ long, flags, description }) => ({ value: long ?? flags, about: description }));
    return expecting(undefined, { listed });
  }
  const all = command.registeredArguments;
  const subs = operands === 0 ? help.visibleCommands(command) : [];
  return expecting(all[operands] ?? all.find(({ variadic }) => variadic), {
    listed: subs.map((sub) => ({ value: sub.name(), about: sub.summary() })),
  });
}
