/** Parses the YAML text of a manifest, and rewrites the errors of the parser. */
import {
  isAlias,
  isMap,
  isScalar,
  LineCounter,
  parseDocument,
  visit,
  type Document,
  type ErrorCode,
  type Pair,
  type Scalar,
  type YAMLError,
} from 'yaml';
import { withMerged } from './locate.ts';

/** An error at a range of the text. */
export interface Flaw {
  /** UTF-16 offsets; `end` is exclusive. */
  start: number;
  end: number;
  /** The keys that lead to the place. */
  path: string[];
  message: string;
  expected: string;
}

export interface Parsed {
  doc: Document.Parsed;
  lines: LineCounter;
  flaws: Flaw[];
  /** False if the text is not valid YAML. Further checks would only report follow-on errors. */
  usable: boolean;
  /** True if the text is nested so deeply that `doc` must not be walked. */
  tooDeep: boolean;
}

/** A manifest has six levels. The limit keeps recursive code far from the end of the stack. */
const DEEPEST = 32;

/** What is expected instead, by error code of the `yaml` package. */
const EXPECTED: Partial<Record<ErrorCode, string>> = {
  TAB_AS_INDENT: 'spaces: YAML does not indent with tabs',
  BAD_INDENT: 'the same indentation as the lines beside it',
  BAD_SCALAR_START: 'quotes around text that starts with this character',
  BAD_DQ_ESCAPE: 'single quotes, or a double backslash',
  BLOCK_AS_IMPLICIT_KEY: 'one `key: value` a line',
  BLOCK_IN_FLOW: 'the closing bracket before the next line of the outer mapping',
  MULTILINE_IMPLICIT_KEY: 'a colon and a space after the key, and both on one line',
  MULTIPLE_DOCS: 'a single document without `---`, since a manifest describes one cluster',
  BAD_ALIAS: 'an anchor with that name before it',
  TAG_RESOLVE_FAILED: 'no tag: plain text, numbers, true and false',
};

/**
 * Parses the text; merge keys (`<<`) are allowed. Numbers under `settings` are kept as written,
 * because there `0640` is not the same as 640.
 */
export function parse(text: string): Parsed {
  // Count the lines here, because the parser's own count skips lines after some errors.
  const lines = new LineCounter();
  lines.addNewLine(0);
  for (const { index } of text.matchAll(/\n/g)) lines.addNewLine(index + 1);
  const doc = parseShallow(text);
  if (doc === null) {
    const message = `the manifest is nested more than ${DEEPEST} levels deep`;
    const flaws = [{ start: 0, end: 1, path: [], message, expected: '' }];
    return { doc: parseDocument(''), lines, flaws, usable: false, tooDeep: true };
  }
  const flaws: Flaw[] = [];
  const flawed = new Set<number>();
  let usable = true;
  for (const problem of [...doc.errors, ...doc.warnings]) {
    const [start, end] = problem.pos;
    if (problem.code === 'DUPLICATE_KEY') {
      flaws.push(duplicate(doc, lines, start));
      continue;
    }
    usable = false;
    // One mistake often causes several errors on the same line. Report only the first.
    const line = lines.linePos(start).line;
    if (flawed.has(line)) continue;
    flawed.add(line);
    // Mark the text after the indentation, since the indentation itself is blank.
    const from = start + /^ */.exec(text.slice(start))![0].length;
    flaws.push({ start: from, end: Math.max(end, from + 1), path: [], ...explain(problem) });
  }
  if (usable) keepSettingsAsWritten(doc);
  return { doc, lines, flaws, usable, tooDeep: false };
}

/** Returns null if the document has more than DEEPEST levels. */
function parseShallow(text: string): Document.Parsed | null {
  let doc: Document.Parsed;
  try {
    doc = parseDocument(text, { prettyErrors: false, merge: true, logLevel: 'error' });
  } catch (error) {
    if (error instanceof RangeError) return null;
    throw error;
  }
  let tooDeep = doc.errors.some(({ code }) => code === 'RESOURCE_EXHAUSTION');
  visit(doc, {
    Collection(_, __, ancestors) {
      tooDeep ||= ancestors.filter((node) => !('key' in node)).length > DEEPEST;
      return tooDeep ? visit.BREAK : undefined;
    },
  });
  return tooDeep ? null : doc;
}

function explain({ code, message }: YAMLError): { message: string; expected: string } {
  if (code === 'MULTIPLE_DOCS')
    return { message: 'a second YAML document starts here', expected: EXPECTED[code]! };
  const plain = `invalid YAML: ${message.replace(/\s+/g, ' ').replace(/\.$/, '')}`;
  if (/^(Unexpected alias|Alias cannot be an empty)/.test(message))
    return {
      message: plain,
      expected: 'quotes around text that starts with `*`, such as a schedule',
    };
  const bracket = /^Flow (?:map|sequence).* end with a (\S)/.exec(message)?.[1];
  return {
    message: plain,
    expected:
      bracket === undefined
        ? (EXPECTED[code] ?? '')
        : `a \`${bracket}\` that closes the one opened above`,
  };
}

function duplicate(doc: Document.Parsed, lines: LineCounter, start: number): Flaw {
  let flaw: Flaw = {
    start,
    end: start + 1,
    path: [],
    message: 'the key occurs twice',
    expected: 'only one of the two',
  };
  visit(doc, {
    Pair(_, pair, ancestors) {
      const key = pair.key as Scalar.Parsed | null;
      if (!isScalar(key) || key.range?.[0] !== start) return undefined;
      const siblings = ancestors.at(-1);
      const first = isMap(siblings)
        ? siblings.items.find((p) => isScalar(p.key) && p.key.value === key.value)
        : undefined;
      const at = (first?.key as Scalar.Parsed | undefined)?.range?.[0];
      const path = [
        ...ancestors.filter((a): a is Pair => 'key' in a).map((p) => String(p.key)),
        String(key.value),
      ];
      flaw = {
        start,
        end: key.range[1],
        path,
        message: `\`${String(key.value)}\` occurs twice${at === undefined ? '' : `: it is already on line ${lines.linePos(at).line}`}`,
        expected: 'only one of the two',
      };
      return visit.BREAK;
    },
  });
  return flaw;
}

function keepSettingsAsWritten(doc: Document.Parsed): void {
  visit(doc, {
    Pair(_, pair) {
      if (!isScalar(pair.key) || pair.key.value !== 'settings') return;
      for (const { items } of withMerged(doc, pair.value))
        for (const { value } of items) {
          const scalar = isAlias(value) ? value.resolve(doc) : value;
          if (isScalar(scalar)) scalar.value = asWritten(scalar);
        }
    },
  });
}

/**
 * Converts numbers and booleans that YAML has recognised to the form that postgresql.conf accepts.
 * Other values are returned unchanged.
 */
export function asWritten(scalar: Scalar): unknown {
  if (typeof scalar.value === 'boolean') return scalar.value ? 'on' : 'off';
  if (typeof scalar.value !== 'number' && typeof scalar.value !== 'bigint') return scalar.value;
  // PostgreSQL only accepts octal numbers with a leading zero.
  return (scalar.source ?? String(scalar.value)).replace(/^0o/, '0');
}
