import type { Sitting } from '../script.ts';

const ALL = ['db1', 'db2', 'db3'];

export const sitting: Sitting = {
  machines: { h1: 'db1', h2: 'db2', h3: 'db3' },
  programs: ['jq'],
  installed: 17,
  scripts: [
    {
      page: 'docs/guide/production.md',
      notes: [
        ...['postgresql-common', 'create_main_cluster', '.deb'].map((at) => ({
          at,
          skip: 'These machines have no packages of their own. test/debian runs it.',
        })),
        {
          at: 'cluster: shop',
          into: 'cat >shop.yaml',
          values: { '/mnt/backups': '$SHARED' },
        },
        {
          at: 'status --check',
          before: `eventually "pgorbit status --check --json | jq -e .groups[0].backups.last"`,
          into: 'at_rest',
        },
        { at: 'host ls', on: ALL, lines: 4 },
        // The machines have no systemd.
        { at: 'install-service', on: ALL, values: { ' --now': '' }, shows: /systemctl/ },
        { at: 'version()', on: ALL, shows: /PostgreSQL 17/ },
        { at: '--all-hosts', shows: /(db\d\.lab:6432,?){3}/ },
        {
          at: 'host replace',
          on: ['db2'],
          before: async (reader) => {
            await reader.replace('db1');
            await reader.run(
              `eventually "pgorbit status --json | jq .groups[0].primary | grep 'n[23]'"`,
              'db2',
            );
            await reader.run(`eventually "query 'create table if not exists t ()'"`, 'db2');
          },
          after: `$(grep -o 'pgorbit agent --join pgorbit[^ ]*' $PRINTED)
            eventually "query 'table t' --member n1"`,
        },
      ],
    },
  ],
};
