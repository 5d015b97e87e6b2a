/** Parses the YAML text of a manifest, and rewrites the errors of the parser. */
import {
  isAlias,
  isPair,
  isScalar,
  LineCounter,
  parseDocument,
  visit,
  type Document,
  type ErrorCode,
  type Scalar,
  type YAMLError,
} from 'yaml';
import { parseBounded } from './bounded.ts';
import { withMerged } from './locate.ts';
import { MOST_ERRORS } from './problem.ts';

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
}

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

/** A file is decoded and then loaded, and parsing takes most of the time of both. */
let last: { text: string; parsed: WeakRef<Parsed> } | undefined;

/**
 * Parses the text; merge keys (`<<`) are allowed. Numbers under `settings` are kept as written,
 * because there `0640` is not the same as 640. The result is shared, and must not be changed.
 */
export function parse(text: string): Parsed {
  const known = last?.text === text ? last.parsed.deref() : undefined;
  if (known !== undefined) return known;
  const parsed = parseYaml(text);
  last = { text, parsed: new WeakRef(parsed) };
  if (parsed.usable) keepSettingsAsWritten(parsed.doc);
  return parsed;
}

export function parseYaml(text: string): Parsed {
  // Count the lines here, because the parser's own count skips lines after some errors.
  const lines = new LineCounter();
  lines.addNewLine(0);
  for (const { index } of text.matchAll(/\n/g)) lines.addNewLine(index + 1);
  const doc = parseBounded(text);
  if (typeof doc === 'string') {
    const flaws = [{ start: 0, end: 1, path: [], message: doc, expected: '' }];
    return { doc: parseDocument(''), lines, flaws, usable: false };
  }
  const flaws = repeatedKeys(doc, lines);
  const flawed = new Set<number>();
  let usable = true;
  for (const problem of [...doc.errors, ...doc.warnings]) {
    if (flawed.size >= MOST_ERRORS) break;
    const [start, end] = problem.pos;
    usable = false;
    // One mistake often causes several errors on the same line. Report only the first.
    const line = lines.linePos(start).line;
    if (flawed.has(line)) continue;
    flawed.add(line);
    // Mark the text after the indentation, since the indentation itself is blank.
    const from = start + /^ */.exec(text.slice(start))![0].length;
    flaws.push({ start: from, end: Math.max(end, from + 1), path: [], ...explain(problem) });
  }
  return { doc, lines, flaws: flaws.sort((a, b) => a.start - b.start), usable };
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

function repeatedKeys(doc: Document.Parsed, lines: LineCounter): Flaw[] {
  const flaws: Flaw[] = [];
  visit(doc, {
    Map(_, map, ancestors) {
      const firstAt = new Map<unknown, number>();
      for (const { key } of map.items) {
        if (!isScalar(key)) continue;
        const [start, end] = key.range!;
        const first = firstAt.get(key.value);
        if (first === undefined) firstAt.set(key.value, start);
        else if (flaws.length < MOST_ERRORS)
          flaws.push({
            start,
            end,
            path: [...ancestors.filter(isPair).map((pair) => String(pair.key)), String(key.value)],
            message: `\`${String(key.value)}\` occurs twice: it is already on line ${lines.linePos(first).line}`,
            expected: 'only one of the two',
          });
      }
    },
  });
  return flaws;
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
