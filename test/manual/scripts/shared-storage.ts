import type { Sitting } from '../script.ts';

export const sitting: Sitting = {
  programs: ['pgbench', 'mkfs.btrfs', 'nbdkit', 'nbdfuse'],
  scripts: [
    {
      page: 'docs/guide/shared-storage.md',
      notes: [
        { at: '# shop.yaml', into: 'cat >shop.yaml' },
        {
          at: '--member ro1',
          before: `eventually "query 'table t' --member ro1"`,
          shows: /3 rows/,
        },
        {
          at: 'pgbench -S',
          before: `eventually "query 'table pg_indexes' --member ro1 | grep pgbench_accounts_pkey"`,
          shows: /tps = /,
        },
        { at: 'scale', after: 'healthy; pgorbit destroy --yes' },
      ],
    },
    {
      page: 'docs/guide/storage-host.md',
      notes: [
        {
          at: 'host: storage',
          before: `for i in 67 68 69 70; do ip address add 172.25.9.$i dev lo; done
            truncate --size 8G disk; mkfs.btrfs disk; mkdir -p /srv/pgorbit; mount disk /srv/pgorbit`,
          into: 'cat >pgorbit.yaml',
          after: 'pgorbit up; healthy; pgorbit destroy --yes',
        },
      ],
    },
  ],
};
