/** Finds the traits of a statement's text, and keeps them for texts of the same shape. */
import { loadModule, parseSync } from 'libpg-query';
import { ANYTHING, traitsByWords, traitsIn, type Node, type Traits } from './traits.ts';

/** Longer texts are not parsed. */
export const PARSED_BYTES = 64 * 1024;
const KEPT_SHAPES = 5_000;
const KEPT_CHARACTERS = 4_000_000;
let knownCharacters = 0;
const known = new Map<string, Traits | null>();

/** The last result of traitsAt(), which is asked several times about a message. */
const last = { bytes: null as Buffer | null, from: 0, traits: ANYTHING };

/** Loads the parser, which traitsOf() needs. */
export const loadParser = loadModule;

/**
 * Returns the traits of the statement from `from` to `end`, which may not have arrived completely.
 * @param hasNonstandardBackslash whether the server may read a backslash otherwise than the parser does
 */
export function traitsAt(
  bytes: Buffer,
  from: number,
  end: number,
  hasNonstandardBackslash = false,
): Traits {
  if (from > end || end >= bytes.length) return ANYTHING;
  if (last.bytes === bytes && last.from === from) return last.traits;
  const text = bytes.toString('utf8', from, end);
  const isReadable =
    text.length <= PARSED_BYTES && !(hasNonstandardBackslash && text.includes('\\'));
  last.traits = isReadable ? traitsOf(text) : traitsByWords(text);
  last.bytes = bytes;
  last.from = from;
  return last.traits;
}

/** @param text the text of a Query or Parse message, or null if it is not to be read */
export function traitsOf(text: string | null): Traits {
  if (text === null) return ANYTHING;
  const [assignment, head] = PLAIN_SET.exec(text) ?? [];
  const shape =
    assignment === undefined
      ? shapeOf(text, ALSO_OF_SET_CONFIG)
      : `${head}''${shapeOf(text.slice(assignment.length), ALSO_OF_SET_CONFIG)}`;
  let traits = known.get(shape);
  if (traits === undefined) {
    traits = parse(shape);
    if (known.size >= KEPT_SHAPES || knownCharacters > KEPT_CHARACTERS) {
      known.clear();
      knownCharacters = 0;
    }
    knownCharacters += shape.length;
    known.set(shape, traits);
  }
  return traits ?? traitsByWords(text);
}

/**
 * Matches strings and numbers (but not $1). Group 1 matches what has to stay: quoted names, and the
 * name of a setting that is read. Group 2 matches where removing literals is unsafe: syntax that
 * changes the meaning of later quotes, such as a comment, and strings that are code or name a setting.
 */
const LITERALS =
  /'(?:[^'\\]|'')*'|("(?!set_config")(?:[^"]|"")*"|\bcurrent_setting\('[\w.]+'(?=[,):]))|(?<![$\u0080-\uffff])\b\d+(?:\.\d+)?\b|(--|\/\*|\$[\w\u0080-\uffff]*\$|\\|\b(?:e|x|b|u&)'|set_config|\bdo\s*(?:'|language\b))/gi;

/** Like LITERALS, but of a call of set_config(), only the name of the setting has to stay. */
const ALSO_OF_SET_CONFIG = new RegExp(
  LITERALS.source.replace('current_setting', '(?:current_setting|set_config)'),
  LITERALS.flags,
);
const VALUE = String.raw`(?:(?!default\b)[a-z_]\w*|"[^"]+"|'[^'\\]*'|\d+)`;
/** The values of SET may be names, such as that of each tenant's schema. Group 1 precedes them. */
const PLAIN_SET = new RegExp(
  String.raw`^(set (?:session |local )?[\w.]+(?: ?= ?| to ))${VALUE}(?:, ?${VALUE})*(?=;|$)`,
  'i',
);

/**
 * Returns the statement's shape: its text with each string replaced by '' and each number by 0.
 * Statements with the same shape are parsed only once.
 */
export function shapeOf(text: string, literals = LITERALS): string {
  let shape = '';
  let from = 0;
  for (let match = literals.exec(text); match !== null; match = literals.exec(text)) {
    if (match[2] !== undefined) {
      literals.lastIndex = 0;
      return text;
    }
    if (match[1] !== undefined) continue;
    shape += text.slice(from, match.index) + (text[match.index] === "'" ? "''" : '0');
    from = literals.lastIndex;
  }
  return shape + text.slice(from);
}

/** The strings and numbers that shapeOf() replaces, as they are written, with their offsets. */
export function literalsIn(text: string): { at: number; text: string }[] {
  const found: { at: number; text: string }[] = [];
  // matchAll() would copy the regular expression for each statement.
  for (let match = LITERALS.exec(text); match !== null; match = LITERALS.exec(text))
    if ((match[1] ?? match[2]) === undefined) found.push({ at: match.index, text: match[0] });
  return found;
}

/** Everything that can make a parse tree one level deeper. */
const NESTS =
  /[-+*/<>=~!@#%^&|`?([]|::|\b(?:union|except|intersect|join|not|is|isnull|notnull|collate|at|case)\b/gi;
const MOST_NESTS = 2_000;

/**
 * Whether the parser's stack is certainly large enough for the statement. After an overflow, the
 * parser has to be loaded anew.
 */
const isShallow = (text: string): boolean => (text.match(NESTS)?.length ?? 0) <= MOST_NESTS;

function parse(text: string): Traits | null {
  if (!isShallow(text)) return null;
  try {
    return traitsIn(
      (parseSync(text).stmts ?? []).flatMap(
        ({ stmt }) => Object.entries(stmt ?? {}) as [string, Node][],
      ),
    );
  } catch {
    // A syntax error, or syntax of another version of PostgreSQL.
    return null;
  }
}
