/**
 * The limits of a sharded cluster at which files of PostgreSQL's regression suite first differ.
 * Each key is the name of a limit in docs/guide/sharded.md.
 */

/** The errors with which a coordinator refuses statements. */
export const REFUSALS: Record<string, RegExp> = {
  Functions: /may use distributed tables|DO cannot|result may differ between datanodes/,
  'Triggers and rules': /because it has rules|trigger function \S+ (?:may|cannot)|policy of table/,
  'The distribution column': /ERROR: .*distribution column/,
  Constraints: /rows on other datanodes|must be distributed like its parent/,
  Views: /because it reads distributed tables|materialized views of distributed/,
  'Copied rows': /copies rows between nodes|can read only replicated|data-modifying WITH query is/,
  'Other statements':
    /not supported (?:in a sharded cluster|for distributed tables)|MERGE cannot change|EXPLAIN supports only|from a sequence|LIKE cannot copy|the temporary type|only the client encoding|does not know this syntax/,
};

/** Statements that are not refused, but have another result than on one server, by file. */
export const KNOWN_DIFFERENCES: Record<string, Record<string, RegExp>> = {};
