/** Chooses the columns by which a merge finds a row. Pure. */
import { same } from '../../../system/same.ts';
import type { Index } from './catalog.ts';
import type { Target } from './model.ts';

/**
 * If each partition has the same key of its own, as with pg_partman's templates, that key is unique in
 * the whole table together with the columns by which it is partitioned.
 */
function keysOfPartitions({ members, indexes, scope, columns }: Target): Index[] {
  const below = new Set(members.find(({ oid }) => oid === scope)?.below);
  const inScope = members.filter(({ oid }) => below.has(oid));
  const leaves = inScope.filter(({ partitionKey }) => partitionKey.length === 0);
  const routing = inScope.flatMap(({ partitionKey }) => partitionKey);
  const isPlain = ({ value }: Index['parts'][number]): boolean =>
    columns.some(({ name, isNotNull }) => name === value && isNotNull);
  if (routing.length === 0 || !routing.every(isPlain)) return [];
  const keys = indexes.filter(({ isKey }) => isKey);
  return keys
    .filter(({ relation }) => relation === leaves[0]?.oid)
    .flatMap((key) => {
      const having = new Set(
        keys.filter((one) => same(one.parts, key.parts)).map((one) => one.relation),
      );
      const all = [...key.parts, ...routing];
      const parts = new Map(all.map((part) => [part.value, part]));
      // A column must be compared in one way only.
      return leaves.every(({ oid }) => having.has(oid)) &&
        all.every((part) => same(part, parts.get(part.value)))
        ? { ...key, relation: scope, columns: [...parts.keys()], parts: [...parts.values()] }
        : [];
    });
}

/** Null if the table has none, or the private tables lack one of its columns. */
export function keyOf(target: Target): Index | null {
  const { indexes, members, scope, deltas } = target;
  const sides = deltas.flatMap(({ lost, written }) =>
    [lost, written].filter((one) => one !== null),
  );
  const own = indexes.filter(
    ({ isKey, relation }) =>
      isKey && members.some(({ oid, below }) => oid === relation && below.includes(scope)),
  );
  return (
    [...own, ...keysOfPartitions(target)].find(({ columns }) =>
      sides.every(({ values }) => columns.every((name) => values.has(name))),
    ) ?? null
  );
}
