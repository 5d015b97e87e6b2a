import type { Sitting } from '../script.ts';

const hasRows = (table: string, member: string): string =>
  `eventually "query 'table ${table}' --member ${member} | grep ."`;
const refuses = (command: string, words: string): string =>
  `if ${command} >refusal 2>&1; then exit 1; fi; cat refusal; grep '${words}' refusal`;

export const sitting: Sitting = {
  programs: ['pgbench', 'mkfs.btrfs', 'nbdkit', 'nbdfuse'],
  scripts: [
    {
      page: 'docs/guide/polardb-postgres-xc.md',
      notes: [
        { at: 'version()', shows: /PostgreSQL 18/ },
        { at: '--member replica1', before: hasRows('t', 'replica1'), shows: /10 rows/ },
        { at: 'pg_replication_slots', shows: /pgorbit_replica1 .*physical/ },
        {
          at: 'remove replica1',
          after: `eventually "query 'select count(*) from pg_replication_slots' | grep -x 2"`,
        },

        { at: '--member n2', before: hasRows('t', 'n2'), shows: /3 rows/ },
        { at: 'pg_stat_replication', shows: /streaming.* async [^]*streaming.* async / },
        { at: '-c 8', shows: /tps = /, after: hasRows('pgbench_history', 'n2') },
        { at: '-c 32', shows: /tps = / },

        {
          at: 'alter system dma',
          into: 'pgorbit psql --endpoint rw',
          shows: /\d+:1:[\dA-F]+\/[\dA-F]+[^]*ALTER SYSTEM[^]*127\.0\.0\.1:/,
          after: `eventually "query 'table polar_dma_cluster_status' | grep 127.0.0.1:8432"
            healthy
            query "create role replicator with superuser login password 'replicator'"
            ${refuses(`query 'create extension polar_monitor'`, 'polar_monitor')}
            ${refuses(`query "alter system dma add follower 'h1:8433'" --member n1`, 'syntax error')}`,
        },
        { at: 'add logger', after: 'healthy' },

        { at: '--member s1', before: hasRows('t', 's1'), shows: /3 rows/ },
        { at: 'drill', shows: /FROM t: true/ },

        {
          at: 'CREATE NODE',
          into: 'pgorbit psql --endpoint co1',
          shows: /stays on host[^]*ALTER NODE[^]* 30\n/,
          after: `pgorbit status | grep 'dn1b  *primary'
            ${refuses(`query "CREATE NODE dn1s WITH (type = 'datanode', content = 1)"`, 'add replica --group dn1 --name dn1s')}`,
        },
      ],
    },
  ],
};
