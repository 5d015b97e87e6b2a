/** Defines how a command is declared in commander, and how it is run. */
import type { Command } from 'commander';
import { Context, type CommonOptions, type Surroundings } from './context.ts';

/**
 * The function that runs a command, with its operands and options as parsed by commander. Missing
 * operands are undefined.
 */
export type Work<O> = (
  context: Context,
  operands: (string | undefined)[],
  options: O,
) => Promise<void>;

export interface Declare {
  /** Adds the common options, an example for the help text, and the function to `command`. */
  <O extends object>(command: Command, example: string, work: Work<O>): void;
}

/** The type of `define`, which each file in commands/ exports. */
export type Define = (command: Command, declare: Declare) => void;

/** The context of the running command, which the message after Ctrl-C needs. */
export interface Running {
  context: Context | undefined;
}

export function declareWith(surroundings: Surroundings, running: Running): Declare {
  return <O extends object>(command: Command, example: string, work: Work<O>): void => {
    withCommonOptions(command);
    command.addHelpText(
      'after',
      `\nExample${example.includes('\n') ? 's' : ''}:\n${example
        .split('\n')
        .map((line) => `  ${line}`)
        .join('\n')}\n`,
    );
    command.action(async () => {
      const options = command.optsWithGlobals<O & CommonOptions>();
      const context = new Context(surroundings, options);
      running.context = context;
      await work(context, command.processedArgs as (string | undefined)[], options);
    });
  };
}

export function withCommonOptions(command: Command): Command {
  return command
    .option('--cluster <name>', 'the cluster to use (default: PGORBIT_CLUSTER, or the only one)')
    .option('--timeout <span>', 'how long to wait, such as 90s or 5min')
    .option('--json', 'one JSON document on standard output; messages go to standard error');
}

/** Adds a subcommand. */
export const sub = (parent: Command, name: string, summary: string): Command =>
  parent.command(name).summary(summary).description(sentence(summary));

export const sentence = (text: string): string =>
  `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

/** Collects the values of an option that can be given several times. */
export const collect = (value: string, before: string[] | undefined): string[] => [
  ...(before ?? []),
  value,
];
