/** Loads a manifest. Returns either the cluster that it describes or its errors. */
import { mayHaveSecret, withoutUrls } from '../model/conceal.ts';
import type { ClusterSpec } from '../model/spec.ts';
import { messageOf } from '../system/errors.ts';
import { checkConsistency } from './check.ts';
import { locate } from './locate.ts';
import { normalise } from './normalise.ts';
import { type Flaw, parse, type Parsed } from './parse.ts';
import { MOST_ERRORS, type ManifestError, type Problem } from './problem.ts';
import type { Manifest } from './schema.ts';
import { ENGINE_CHECK } from './settings.ts';
import type { CheckSetting } from './check-input.ts';
import { canonical } from './spelling.ts';
import { checkStructure } from './structure.ts';

export type { ManifestError } from './problem.ts';
export type { CheckSetting };

export interface LoadOptions {
  /** The name of the file in messages. */
  file: string;
  /** The absolute path to which relative paths in the manifest refer. */
  baseDir: string;
  /**
   * Checks PostgreSQL settings. By default the engine's own rules apply; tests may replace them.
   */
  checkSetting?: CheckSetting;
}

export type Loaded =
  | { ok: true; spec: ClusterSpec; manifest: Manifest }
  | { ok: false; errors: ManifestError[] };

/** Loads the text of a manifest. It opens no files, and never throws. */
export function loadManifest(text: string, options: LoadOptions): Loaded {
  const parsed = parse(text);
  const errors = errorsOf(text, parsed, options.file, parsed.flaws);
  if (!parsed.usable || errors.length >= MOST_ERRORS) return { ok: false, errors };
  const data = plainData(parsed);
  if ('message' in data) {
    errors.push(errorAt(text, parsed, options.file, { start: 0, end: 1, path: [], ...data }));
    return { ok: false, errors };
  }

  const structure = checkStructure(data.raw);
  const spec = normalise(data.raw, options.baseDir);
  const consistency =
    structure.length >= MOST_ERRORS || structure.some((p) => p.path.length === 0)
      ? []
      : checkConsistency({
          spec,
          raw: data.raw,
          isValid: validityOf(structure),
          checkSetting: options.checkSetting ?? ENGINE_CHECK,
        });
  for (const p of [...structure, ...consistency].slice(0, MOST_ERRORS - errors.length))
    errors.push(
      errorAt(text, parsed, options.file, {
        ...p,
        path: p.path.map(String),
        ...locate(parsed.doc, p.path, p.at),
      }),
    );
  if (errors.length === 0) return { ok: true, spec, manifest: data.raw as Manifest };
  return { ok: false, errors: errors.sort((a, b) => a.line - b.line || a.column - b.column) };
}

/**
 * Converts the document to plain data. The `yaml` package refuses aliases that refer to themselves
 * or expand too much.
 */
function plainData({ doc }: Parsed): { raw: unknown } | Pick<Flaw, 'message' | 'expected'> {
  if (doc.contents === null)
    return {
      message: 'the manifest is empty',
      expected: 'at least `cluster`, `hosts` and `groups`',
    };
  try {
    return { raw: canonical(doc.toJS()) };
  } catch (error) {
    const message = `the anchors and aliases cannot be resolved: ${messageOf(error)}`;
    return { message, expected: '' };
  }
}

/**
 * Returns a function that says whether a path is valid. A path is invalid if it or one of its
 * parents has an error, or appears to be misspelt in the manifest.
 */
function validityOf(structure: readonly Problem[]): (...path: string[]) => boolean {
  const bad = structure.flatMap((p) =>
    p.meant === undefined ? [p.path] : [p.path, [...p.path.slice(0, -1), p.meant]],
  );
  return (...path) => !bad.some((b) => b.every((step, i) => String(step) === path[i]));
}

export const errorsOf = (
  text: string,
  parsed: Parsed,
  file: string,
  flaws: readonly Flaw[],
): ManifestError[] => flaws.slice(0, MOST_ERRORS).map((flaw) => errorAt(text, parsed, file, flaw));

/** Secrets, such as the URL of a webhook, are hidden also if they are mistyped or in the wrong place. */
const concealed = (message: string, path: readonly string[]): string =>
  withoutUrls(
    (path[0] === 'notify' && !['format', 'heartbeat'].includes(path.at(-1)!)) ||
      mayHaveSecret(`${path.at(-1)}: ${message}`)
      ? message.replace(/ cannot be ".*/s, ' cannot be this text')
      : message,
  );

/** A message may quote a key of any length, or list thousands of names. */
const LONGEST = 1_000;
const shortened = (text: string): string =>
  text.length > LONGEST ? `${text.slice(0, LONGEST)}...` : text;

function errorAt(
  text: string,
  { lines }: Parsed,
  file: string,
  { path, message, expected, ...range }: Flaw,
): ManifestError {
  // For an error at the end of the text, use the last line that is not blank.
  const start = Math.min(range.start, Math.max(text.trimEnd().length, 0));
  const { line, col } = text === '' ? { line: 1, col: 1 } : lines.linePos(start);
  const rest = text
    .slice(start, Math.max(range.end, start + 1))
    .split(/\r?\n/, 1)[0]!
    .trimEnd();
  return {
    file,
    line: Math.max(line, 1),
    column: Math.max(col, 1),
    length: Math.max(rest.length, 1),
    key: withoutUrls(shortened(path.join('.'))),
    message: concealed(shortened(message), path),
    expected: shortened(expected),
  };
}
