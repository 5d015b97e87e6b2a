/** The names that a release states itself: commands, error codes, manifest keys and API fields. */
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type * as commander from 'commander';
import type { runCommandLine } from '../../src/cli/program.ts';
import type { Name } from './surface.ts';

/** The commands and their options, from a help that also shows the hidden ones. */
export async function commands(root: string): Promise<Name[]> {
  const program = (await import(join(root, 'src/cli/program.ts'))) as {
    runCommandLine: typeof runCommandLine;
  };
  async function below(words: string[]): Promise<Name[]> {
    let help = '';
    const sink = { write: (text: string) => (help += text) };
    await program.runCommandLine([...words, '--help'], {
      env: {},
      cwd: '/',
      stdin: process.stdin,
      stdout: sink,
      stderr: sink,
      signal: new AbortController().signal,
    });
    const place = ['command pgorbit', ...words].join(' ');
    const names: Name[] = [];
    for (const section of help.split('\n\n')) {
      const [title = '', ...lines] = section.split('\n');
      if (/^(Usage|Arguments|Examples?|Begin with):/.test(title) || !title.endsWith(':')) continue;
      // A term ends at the two spaces before its description.
      for (const term of lines.flatMap((line) => /^ {2}(\S+(?: \S+)*)/.exec(line)?.[1] ?? []))
        for (const name of term.match(/(?<![\w<[-])--?[\w-]+|(?<=^|\|)[a-z][\w-]*/g) ?? []) {
          names.push([place, name]);
          if (!name.startsWith('-') && name !== 'help')
            names.push(...(await below([...words, name])));
        }
    }
    return names;
  }
  const { Command, Option } = createRequire(join(root, 'package.json'))(
    'commander',
  ) as typeof commander;
  const { hideHelp } = Option.prototype;
  const { configureHelp } = Command.prototype;
  function unchanged(this: unknown): unknown {
    return this;
  }
  Object.assign(Option.prototype, { hideHelp: unchanged });
  Object.assign(Command.prototype, { configureHelp: unchanged });
  return below([]).finally(() => {
    Object.assign(Option.prototype, { hideHelp });
    Object.assign(Command.prototype, { configureHelp });
  });
}

export async function errorCodes(root: string): Promise<Name[]> {
  const places = ['src/system/errors.ts', 'src/errors.ts'].map((file) => join(root, file));
  const { ERROR_CODES } = (await import(places.find(existsSync)!)) as {
    ERROR_CODES: Record<string, number>;
  };
  return Object.entries(ERROR_CODES).map(([code, exit]) => [`error with exit code ${exit}`, code]);
}

export const manifestKeys = (root: string): Name[] =>
  namesInSchema('manifest $', readJson(join(root, 'schema/pgorbit.schema.json')));

/** The parameters and fields of the documented routes. */
export function apiFields(root: string): Name[] {
  const file = join(root, 'schema/openapi.json');
  if (!existsSync(file)) return [];
  const body = (part: unknown): unknown => at(part, 'content', 'application/json', 'schema');
  return entries(at(readJson(file), 'paths')).flatMap(([path, methods]) =>
    entries(methods).flatMap(([method, call]) => {
      const place = `api ${method.toUpperCase()} ${path}`;
      return [
        ...entries(at(call, 'parameters')).map(([, parameter]): Name => [
          `${place} query`,
          String(at(parameter, 'name')),
        ]),
        ...namesInSchema(`${place} request $`, body(at(call, 'requestBody'))),
        ...namesInSchema(`${place} answer $`, body(at(call, 'responses', '200'))),
      ];
    }),
  );
}

/** The keys of a JSON Schema, and its keywords with `=` before them. */
function namesInSchema(place: string, schema: unknown): Name[] {
  if (typeof schema !== 'object' || schema === null) return [];
  const list = (key: string): unknown[] => entries(at(schema, key)).map(([, one]) => one);
  return [
    ...[...list('enum'), at(schema, 'const')]
      .filter((word) => typeof word === 'string')
      .map((word): Name => [place, `=${word}`]),
    ...[...list('anyOf'), ...list('oneOf'), ...list('allOf')].flatMap((variant) =>
      namesInSchema(place, variant),
    ),
    ...namesInSchema(`${place}[]`, at(schema, 'items')),
    ...namesInSchema(`${place}.*`, at(schema, 'additionalProperties')),
    ...entries(at(schema, 'properties')).flatMap(([key, value]): Name[] => [
      [place, key],
      ...namesInSchema(`${place}.${key}`, value),
    ]),
  ];
}

const readJson = (file: string): unknown => JSON.parse(readFileSync(file, 'utf8'));
const entries = (value: unknown): [string, unknown][] => Object.entries(value ?? {});
const at = (value: unknown, ...keys: string[]): unknown =>
  keys.reduce((inner, key) => (inner as Record<string, unknown> | undefined)?.[key], value);
