/** Finds the position of a part of a manifest in its text. */
import {
  isAlias,
  isCollection,
  isMap,
  isScalar,
  isSeq,
  type Document,
  type Node,
  type Pair,
  type YAMLMap,
} from 'yaml';

export interface Range {
  /** UTF-16 offsets; `end` is exclusive. */
  start: number;
  end: number;
}

type Key = string | number;

/**
 * Returns the range of the value at `path`, or of its key. If the value is missing, empty or spans
 * several lines, the nearest existing key is returned instead, since marking a whole mapping would
 * not be helpful.
 */
export function locate(doc: Document.Parsed, path: readonly Key[], at: 'key' | 'value'): Range {
  let node: Node | null = doc.contents;
  let key: Node | null = null;
  for (const step of path) {
    const parent = resolve(doc, node);
    if (isSeq(parent)) {
      node = parent.items[Number(step)] as Node;
      continue;
    }
    const pair: Pair | undefined = isMap(parent) ? findPair(doc, parent, String(step)) : undefined;
    if (!pair) break;
    key = pair.key as Node;
    node = pair.value as Node | null;
  }
  if (
    at === 'value' &&
    node?.range &&
    node.range[1] > node.range[0] &&
    !(isCollection(node) && !node.flow)
  )
    return rangeOf(node);
  return key ? rangeOf(key) : { start: 0, end: 1 };
}

const rangeOf = (node: Node): Range => ({
  start: node.range![0],
  end: Math.max(node.range![1], node.range![0] + 1),
});

const resolve = (doc: Document.Parsed, node: Node | null): unknown =>
  isAlias(node) ? node.resolve(doc) : node;

/** Finds the pair with this key. The last duplicate wins; merge keys (`<<`) are searched next. */
function findPair(doc: Document.Parsed, map: YAMLMap, key: string): Pair | undefined {
  const own = map.items.findLast((p) => isScalar(p.key) && String(p.key.value) === key);
  if (own) return own;
  for (const pair of map.items) {
    if (!isScalar(pair.key) || (pair.key.value !== '<<' && typeof pair.key.value !== 'symbol'))
      continue;
    const merged = resolve(doc, pair.value as Node | null);
    const found = isMap(merged) ? findPair(doc, merged, key) : undefined;
    if (found) return found;
  }
  return undefined;
}
