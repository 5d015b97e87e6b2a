import type { Sitting } from '../script.ts';

const PSQL = 'pgorbit psql';

export const sitting: Sitting = {
  scripts: [
    {
      page: 'docs/guide/sharded.md',
      notes: [
        { at: 'create table orders', into: PSQL, shows: /975\s+982\s+1043/ },
        { at: 'remove dn2', after: `query 'select count(*) from orders' | grep -x 3000` },
      ],
    },
    {
      page: 'docs/reference/sharding.md',
      notes: [
        {
          at: 'update jobs',
          before: `query 'create table jobs (id int primary key, state text)'
            query "insert into jobs values (1, 'new'), (2, 'new')"`,
          into: PSQL,
          shows: /UPDATE 1/,
        },
      ],
    },
  ],
};
