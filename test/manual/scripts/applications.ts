import type { Sitting } from '../script.ts';

export const sitting: Sitting = {
  scripts: [
    {
      page: 'docs/guide/applications.md',
      given: 'cp examples/demo.yaml pgorbit.yaml; pgorbit up',
      notes: [
        { at: 'roles:', addTo: ['pgorbit.yaml', 'groups', 'main'] },
        { at: '--dry-run', shows: /CREATE DATABASE "shop" OWNER "app";/ },
        { at: '--format env', shows: /PGUSER=.?app/ },
        { at: '--format jdbc', shows: /jdbc:postgresql:/ },
        { at: '--ca', shows: /sslmode=verify-full/ },
        { at: '--generate', after: `query 'CREATE TABLE t ()' --user app --db shop` },
      ],
    },
  ],
};
