/**
 * The indexes that minor releases no longer damage, but do not repair. Their release notes ask for
 * REINDEX. Those for which they advise it only on a suspicion, such as all GIN indexes, are left out.
 */
import { firstOf } from '../../system/first-of.ts';

interface Mending {
  /** The first minor release of each major version that has the fix. Other versions need none. */
  since: Record<number, number>;
  kinds: string;
  /** A condition on pg_am and pg_opclass. */
  where: string;
}

const MENDINGS: readonly Mending[] = [
  { since: { 15: 4 }, kinds: 'BRIN', where: "amname = 'brin'" },
  {
    since: { 15: 5, 16: 1 },
    kinds: 'GiST; B-tree on interval; BRIN minmax-multi on dates and times',
    where: `amname = 'gist' or amname = 'btree' and opcintype = 'interval'::regtype
      or opcname ~ '^(date|timestamp|timestamptz|interval)_minmax_multi_ops$'`,
  },
  {
    since: { 15: 13, 16: 9, 17: 5 },
    kinds: 'BRIN bloom',
    where: "amname = 'brin' and opcname ~ '_bloom_ops$'",
  },
  {
    since: { 15: 14, 16: 10, 17: 6 },
    kinds: 'BRIN minmax-multi on numeric',
    where: "opcname = 'numeric_minmax_multi_ops'",
  },
  {
    since: { 15: 19, 16: 15, 17: 11, 18: 6 },
    kinds: 'btree_gist on floats, if they include NaN; B-tree on ltree, if paths are very long',
    where: "opcname in ('gist_float4_ops', 'gist_float8_ops', 'ltree_ops')",
  },
  {
    since: { 15: 20, 16: 16, 17: 12, 18: 7 },
    // Those on char(n) are sound, but amcheck reports them too.
    kinds: 'B-tree on bpchar or char(n); GiST of pg_trgm',
    where: "amname = 'btree' and opcintype = 'bpchar'::regtype or opcname = 'gist_trgm_ops'",
  },
];

function isMended({ since }: Mending, version: string): boolean {
  const [major = 0, minor = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  return minor >= (since[major] ?? 0);
}

const passed = (from: string, to: string): Mending[] =>
  MENDINGS.filter((one) => !isMended(one, from) && isMended(one, to));

/** Whether data pass such a release on their way between two versions, such as `15.18`. Pure. */
export const passesMending = (from: string, to: string): boolean => passed(from, to).length > 0;

/** The query for the indexes of one database. Pure. */
export function mendedIndexes(from: string, to: string): string {
  const conditions = ['false', ...passed(from, to).map(({ where }) => where)];
  return `select indexrelid::regclass::text as name from pg_index
  where indexrelid >= 16384 and pg_relation_filenode(indexrelid) is not null and exists (
    select from pg_opclass c join pg_am a on a.oid = opcmethod where c.oid = any (indclass::oid[])
      and (${conditions.join(' or ')}))
  order by 1`;
}

/** `names` must not be empty. Pure. */
export function describeMended(
  names: readonly string[],
  from: string,
  to: string,
): { message: string; hint: string } {
  const kinds = passed(from, to).map((one) => one.kinds);
  return {
    message: `with PostgreSQL ${to}, some kinds of older indexes (${kinds.join('; ')}) have to be rebuilt: ${firstOf(names, 10)}`,
    hint: 'afterwards, run REINDEX INDEX CONCURRENTLY on each, or REINDEX DATABASE',
  };
}
