/**
 * Parses YAML within limits, so that no text takes much time or memory. The leading agent parses
 * short manifests between its heartbeats. Pure.
 */
import {
  Composer,
  isAlias,
  isCollection,
  isPair,
  isScalar,
  Lexer,
  Parser,
  visit,
  YAMLParseError,
  type Alias,
  type CST,
  type Document,
} from 'yaml';

export const MOST_BYTES = 2 ** 20;
/** A manifest has six levels. The limit keeps recursive code far from the end of the stack. */
const DEEPEST = 32;
/** A line with a key and a value has eight tokens, and three nodes. */
const MOST_TOKENS = 50_000;
const MOST_NODES = 50_000;
const MOST_ALIASES = 1_000;
/** A long text counts as several nodes. */
const CHARACTERS_PER_NODE = 32;

const TOO_DEEP = `the manifest is nested more than ${DEEPEST} levels deep`;

/** Returns the document, or the limit that it exceeds. Repeated keys are not among its errors. */
export function parseBounded(text: string): Document.Parsed | string {
  if (Buffer.byteLength(text) > MOST_BYTES) return 'the manifest is larger than 1 MB';
  const tokens = tokensOf(text);
  if (typeof tokens === 'string') return tokens;
  // The package's search for repeated keys takes quadratic time.
  const composer = new Composer({ merge: true, logLevel: 'error', uniqueKeys: false });
  const [first, second] = withoutStacks(() => {
    const [one, two] = composer.compose(tokens, true, text.length);
    return [one!, two] as const;
  });
  if (second !== undefined)
    first.errors.push(new YAMLParseError([second.range[0], second.range[1]], 'MULTIPLE_DOCS', ''));
  if (bindAliases(first) > MOST_ALIASES)
    return `the manifest has more than ${MOST_ALIASES} aliases`;
  return limitExceededBy(first) ?? first;
}

function tokensOf(text: string): CST.Token[] | string {
  const parser = new Parser();
  const tokens: CST.Token[] = [];
  let count = 0;
  for (const lexeme of new Lexer().lex(text)) {
    if ((count += 1) > MOST_TOKENS) return `the manifest has more than ${MOST_TOKENS} YAML tokens`;
    tokens.push(...parser.next(lexeme));
    // Besides the collections, the stack has the document and a scalar.
    if (parser.stack.length > DEEPEST + 3) return TOO_DEEP;
  }
  return [...tokens, ...parser.end()];
}

/** Each error of the package is an Error, whose stack costs far more than the parsing. */
function withoutStacks<T>(work: () => T): T {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return work();
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/**
 * Lets each alias remember its target, and returns their number. Without a context, the package
 * walks the whole document whenever it resolves one.
 */
function bindAliases(doc: Document.Parsed): number {
  const anchors = new Map<string, ReturnType<Alias['resolve']>>();
  let count = 0;
  visit(doc, {
    Value(_, node) {
      if (node.anchor !== undefined) anchors.set(node.anchor, node);
    },
    Alias(_, alias) {
      const [target, search] = [anchors.get(alias.source), alias.resolve.bind(alias)];
      alias.resolve = (within, context) => (context ? search(within, context) : target);
      count += 1;
    },
  });
  return count;
}

/** An alias counts as all that it repeats. Its target precedes it, and so has been measured. */
function limitExceededBy(doc: Document.Parsed): string | null {
  const sizes = new Map<unknown, number>();
  let isTooDeep = false;
  const sizeOf = (node: unknown, depth: number): number => {
    if (isAlias(node)) return sizes.get(node.resolve(doc)) ?? 1;
    if (isPair(node)) return 1 + sizeOf(node.key, depth) + sizeOf(node.value, depth);
    let size = 1;
    if (isScalar(node)) size += Math.floor((node.source?.length ?? 0) / CHARACTERS_PER_NODE);
    if (isCollection(node)) {
      isTooDeep ||= depth > DEEPEST;
      for (const item of node.items) size += sizeOf(item, depth + 1);
    }
    sizes.set(node, size);
    return size;
  };
  const size = sizeOf(doc.contents, 0);
  if (isTooDeep) return TOO_DEEP;
  return size > MOST_NODES
    ? `the manifest has more than ${MOST_NODES} YAML nodes, with those that its aliases repeat`
    : null;
}
