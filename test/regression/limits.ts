/**
 * The known limitations of a sharded cluster that explain the first difference in a file of
 * PostgreSQL's regression suite. Each key names a limitation in docs/reference/sharding.md.
 */

/** The errors with which a coordinator refuses statements. */
export const REFUSALS: Record<string, RegExp> = {
  Functions: /may use distributed tables|DO cannot|result may differ between datanodes/,
  'Triggers and rules':
    /because it has rules|has a transition table|trigger function \S+ (?:may|cannot)|policy of table/,
  'The distribution column': /ERROR: .*distribution column/,
  Constraints: /rows on other datanodes|must be distributed like its parent/,
  Views: /because it reads distributed tables|materialized views of distributed/,
  'System columns': /system column \S+ cannot be compared/,
  'Copied rows': /copies rows between nodes|can read only replicated|data-modifying WITH query is/,
  'Other statements':
    /not supported (?:in a sharded cluster|for distributed tables)|MERGE cannot change|EXPLAIN supports only|from a sequence|LIKE cannot copy|the temporary type|only the client encoding|does not know this syntax/,
};

/** Statements that run, but whose result differs from a single server's, by limit and file. */
export const KNOWN_DIFFERENCES: Record<string, Record<string, RegExp>> = {
  'Order of rows': {
    aggregates: /balk|agg_hash/,
    geometry: /c\.f1 \/ p\.f1/,
    index_including: /limit 1/,
    join: /limit 1/,
    limit: /fetch/,
    portals: /FETCH/,
    psql_crosstab: /string_agg/,
    window: /over/i,
    xml: /xmlagg/,
  },
  'Catalogs and statistics': {
    gin: /gin_clean_pending_list/,
    guc: /plpgsql/,
    insert: /pg_relation_size/,
    misc_sanity: /pg_catalog/,
    opr_sanity: /prosecdef/,
    sanity_check: /check_columns/,
    strings: /pg_relation_size/,
    vacuum_parallel: /pg_relation_size/,
  },
  'System columns': { tidrangescan: /ctid/, tidscan: /ctid/ },
  'Each datanode works alone': {
    alter_table: /boo\(b\)/,
    indexing: /indisvalid/,
    stats_ext: /ANALYZE/,
    triggers: /keys/,
    timestamptz: /count\(DISTINCT d1\)/,
  },
  'Rewritten statements': {
    compression: /pg_column_compression/,
    copy: /freeze/,
    create_table: /FROM pg_class/,
    encoding: /truncated/,
    prepare: /EXECUTE q3/,
    select_having: /1\/a/,
    // The first difference arises only because the tests' role does not own pg_class.
    sequence: /OWNED BY pg_class|nextval/,
    with: /v_cycle2/,
  },
  Privileges: { password: /rolpassword/, select_into: /tbl_withdata1/, select_views: /f_leak/ },
  // An earlier file cannot drop this role, because the coordinator has refused one of its DO blocks.
  Functions: { foreign_data: /regress_test_role/ },
};
