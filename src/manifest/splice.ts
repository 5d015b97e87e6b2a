/**
 * Edits YAML text at the positions of its nodes, so that all other text stays identical. Writing
 * the whole document again would wrap lines and change spaces.
 */
import { isMap, isScalar, type Node, type Pair, type YAMLMap } from 'yaml';

/** Returns the pair with this key, or undefined. Merge keys are ignored. */
export function pairOf(map: unknown, key: string): Pair<Node, Node | null> | undefined {
  if (!isMap(map)) return undefined;
  return map.items.find((p) => isScalar(p.key) && String(p.key.value) === key) as
    | Pair<Node, Node | null>
    | undefined;
}

export function replaceNode(text: string, node: Node, by: string): string {
  const [start, end] = node.range!;
  return text.slice(0, start) + by + text.slice(end);
}

/**
 * Adds a pair after the last one of a mapping. In a block mapping, `lines` are indented like the
 * other keys; a flow mapping gets only the first line.
 */
export function appendPair(text: string, map: YAMLMap, lines: readonly string[]): string {
  const last = map.items.at(-1) as Pair<Node, Node | null> | undefined;
  if (!last) {
    // An empty mapping is always written as `{}`.
    const open = map.range![0];
    return `${text.slice(0, open)}{ ${lines[0]} }${text.slice(map.range![1])}`;
  }
  const end = endOfPair(text, last);
  if (map.flow) return `${text.slice(0, end)}, ${lines[0]}${text.slice(end)}`;
  return insertLines(
    text,
    lineEnd(text, end),
    lines.map((line) => indentAt(text, last.key.range![0]) + line),
  );
}

/** Adds `lines` as the value of a key that has none yet, such as `settings:`, indented below it. */
export function fillPair(
  text: string,
  pair: Pair<Node, Node | null>,
  lines: readonly string[],
): string {
  const [start, end] = pair.key.range!;
  const indent = `${indentAt(text, start)}  `;
  return insertLines(
    text,
    lineEnd(text, end),
    lines.map((line) => indent + line),
  );
}

/**
 * Removes a pair. In a block mapping its lines are removed, including comments on them. If it was
 * the only pair, `{}` remains.
 */
export function removePair(text: string, map: YAMLMap, pair: Pair<Node, Node | null>): string {
  if (map.items.length === 1) {
    if (map.flow) return `${text.slice(0, map.range![0])}{}${text.slice(map.range![1])}`;
    const start = lineStart(text, pair.key.range![0]);
    return `${text.slice(0, start)}${indentAt(text, pair.key.range![0])}{}${eolOf(text)}${text.slice(lineEnd(text, endOfPair(text, pair)))}`;
  }
  const end = endOfPair(text, pair);
  if (!map.flow)
    return text.slice(0, lineStart(text, pair.key.range![0])) + text.slice(lineEnd(text, end));
  const index = map.items.indexOf(pair);
  const next = map.items[index + 1] as Pair<Node, Node | null> | undefined;
  if (next) return text.slice(0, pair.key.range![0]) + text.slice(next.key.range![0]);
  const before = map.items[index - 1] as Pair<Node, Node | null>;
  return text.slice(0, endOfPair(text, before)) + text.slice(end);
}

/** The offset after the last character of a pair, without comments and newlines that follow. */
function endOfPair(text: string, pair: Pair<Node, Node | null>): number {
  const value = pair.value;
  const end =
    isMap(value) && !value.flow && value.items.length > 0
      ? endOfPair(text, value.items.at(-1) as Pair<Node, Node | null>)
      : Math.max(pair.key.range![1], value?.range?.[1] ?? 0);
  let last = end;
  // A block scalar includes its final newline.
  while (last > 0 && /\s/.test(text[last - 1]!)) last -= 1;
  return last;
}

function insertLines(text: string, at: number, lines: readonly string[]): string {
  const eol = eolOf(text);
  const before = at > 0 && text[at - 1] !== '\n' ? eol : '';
  return text.slice(0, at) + before + lines.map((line) => line + eol).join('') + text.slice(at);
}

const eolOf = (text: string): string => (text.includes('\r\n') ? '\r\n' : '\n');
const lineStart = (text: string, at: number): number => text.lastIndexOf('\n', at - 1) + 1;
const indentAt = (text: string, at: number): string => ' '.repeat(at - lineStart(text, at));

/** The offset after the newline that ends the line at `at`. */
function lineEnd(text: string, at: number): number {
  const end = text.indexOf('\n', at);
  return end === -1 ? text.length : end + 1;
}
