/** The names that only the compiler can list completely: JSON fields, event kinds and API routes. */
import { basename, dirname, join, resolve } from 'node:path';
import type { CallExpression, Node, SourceFile } from 'typescript/ast';
import * as is from 'typescript/ast/is';
import { API, type Checker, type Type, TypeFlags } from 'typescript/sync';
import { PROBLEM_CODES } from '../../src/system/event-kinds.ts';
import type { Name } from './surface.ts';

/** Stands for the fields of a value of the type `object`, which the compiler can't list. */
export const UNTYPED = '(untyped)';

/** An object literal with a `level`: the values that its name and its level can have. */
export interface Leveled {
  names: string[];
  levels: string[];
}

/** @param root the checkout of a release, with its packages installed */
export const namesInTypes = (root: string): Name[] =>
  withSources(root, (files, checker) => {
    const { events, problems } = leveled(files, checker);
    return [
      ...jsonFields(files, checker),
      ...events.flatMap(({ names }) => names.map((kind): Name => ['event', kind])),
      ...problems.flatMap(({ names }) => names.map((code): Name => ['problem', code])),
      ...routes(files, checker),
    ];
  });

/** The places at which the code makes an event, or a problem of a member. */
export const eventsInTypes = (root: string): ReturnType<typeof leveled> =>
  withSources(root, leveled);

function leveled(files: SourceFile[], checker: Checker): Record<'events' | 'problems', Leveled[]> {
  // The codes of notifications become no events.
  const ofMembers = files.filter(({ fileName }) => !fileName.includes('/decide/notify/'));
  return {
    events: withLevel('kind', files, checker),
    problems: withLevel('code', ofMembers, checker),
  };
}

function withSources<T>(root: string, work: (files: SourceFile[], checker: Checker) => T): T {
  const api = new API({ cwd: root });
  try {
    const config = join(root, 'tsconfig.json');
    const { program, checker } = api
      .createSnapshot({ openProjects: [config] })
      .getConfiguredProject(config)!;
    const files = program
      .getSourceFileNames()
      .filter(
        (file) => file.startsWith(`${root}/src/`) && !/\.test\.ts$|\/(testing|page)\//.test(file),
      )
      .map((file) => program.getSourceFile(file)!);
    return work(files, checker);
  } finally {
    api.close();
  }
}

function find<T extends Node>(node: Node, test: (node: Node) => node is T, found: T[] = []): T[] {
  if (test(node)) found.push(node);
  node.forEachChild((child) => void find(child, test, found));
  return found;
}

/** The name of a function, or of a property that holds one. */
function nameOf(node: Node): string | undefined {
  if (is.isIdentifier(node) || is.isPrivateIdentifier(node)) return node.text;
  const { name } = node as { name?: Node };
  return name === undefined ? undefined : nameOf(name);
}

const callsOf = (file: SourceFile, name: string): CallExpression[] =>
  find(file, is.isCallExpression).filter((call) => nameOf(call.expression) === name);

const variants = (type: Type): readonly Type[] => (type.isUnionType() ? type.getTypes() : [type]);

/** What each command passes to `out.document`, in its own file or in one that it imports. */
function jsonFields(files: SourceFile[], checker: Checker): Name[] {
  function fields(place: string, whole: Type, above: readonly Type[]): Name[] {
    return variants(whole).flatMap((type): Name[] => {
      if (type.flags & TypeFlags.NonPrimitive) return [[place, UNTYPED]];
      if (above.includes(type) || !(type.isObjectType() || type.isIntersectionType())) return [];
      const below = (step: string, inner: Type) => fields(place + step, inner, [...above, type]);
      if (type.isTypeReference() && checker.isArrayLikeType(type))
        return checker.getTypeArguments(type).flatMap((item) => below('[]', item));
      return [
        ...checker.getIndexInfosOfType(type).flatMap(({ valueType }) => below('.*', valueType)),
        ...checker
          .getPropertiesOfType(type)
          .flatMap((field): Name[] => [
            [place, field.name],
            ...below(`.${field.name}`, checker.getTypeOfSymbol(field)!),
          ]),
      ];
    });
  }
  const cli = files.filter(({ fileName }) => fileName.includes('/src/cli/'));
  return cli
    .filter(({ fileName }) => fileName.includes('/commands/'))
    .flatMap((command) => {
      const imported = new Set(
        find(command, is.isImportDeclaration)
          .flatMap((declaration) => find(declaration, is.isStringLiteral))
          .map(({ text }) => resolve(dirname(command.fileName), text)),
      );
      return cli
        .filter((file) => file === command || imported.has(file.fileName))
        .flatMap((file) => callsOf(file, 'document'))
        .flatMap((call) => call.arguments.slice(0, 1))
        .flatMap((value) =>
          fields(
            `json ${basename(command.fileName, '.ts')} $`,
            checker.getTypeAtLocation(value)!,
            [],
          ),
        );
    });
}

/** This field of each object with a `level`, and the arguments that reach it through a parameter. */
function withLevel(field: string, files: SourceFile[], checker: Checker): Leveled[] {
  function values(node: Node): string[] {
    const literals = variants(checker.getTypeAtLocation(node)!).flatMap((type) =>
      type.isStringLiteralType() ? [type.value] : [],
    );
    // A value that can be any kind, or any problem, is only passed on here.
    const isPassedOn = PROBLEM_CODES.every((code) => literals.includes(code));
    if (literals.length > 0 && !isPassedOn) return literals;
    if (!is.isIdentifier(node)) return [];
    for (let owner = node.parent; !is.isSourceFile(owner); owner = owner.parent) {
      const { parameters = [] } = owner as { parameters?: readonly Node[] };
      const index = parameters.findIndex((parameter) => nameOf(parameter) === node.text);
      const name = nameOf(owner) ?? nameOf(owner.parent);
      if (index === -1 || name === undefined) continue;
      // Other functions may have the same name. Only that of an event has a level, or a message.
      return files
        .filter(({ text }) => text.includes(`${name}(`))
        .flatMap((file) => callsOf(file, name))
        .filter((call) => call.arguments.length > Math.max(index, 1))
        .map((call) => call.arguments[index]!)
        .flatMap((argument) => (is.isIdentifier(argument) ? [] : values(argument)));
    }
    return [];
  }
  const valuesOf = (property: Node): string[] =>
    values(
      is.isPropertyAssignment(property)
        ? property.initializer
        : (property as Node & { name: Node }).name,
    );
  return files
    .filter(({ text }) => text.includes('level'))
    .flatMap((file) => find(file, is.isObjectLiteralExpression))
    .flatMap(({ properties }) => {
      const [name, level] = [field, 'level'].map((key) =>
        properties.find((property) => nameOf(property) === key),
      );
      return name && level ? { names: valuesOf(name), levels: valuesOf(level) } : [];
    });
}

/** The keys of the type `Calls`, which the agents' server and their clients are checked against. */
function routes(files: SourceFile[], checker: Checker): Name[] {
  return files
    .flatMap(({ statements }) => statements.filter((statement) => nameOf(statement) === 'Calls'))
    .flatMap((calls) => checker.getPropertiesOfType(checker.getTypeAtLocation(calls)!))
    .flatMap(({ name }): Name[] => {
      const [method, path] = name.split(' ');
      return path === undefined ? [] : [[`route ${method}`, path]];
    });
}
