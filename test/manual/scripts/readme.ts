import type { Sitting } from '../script.ts';

export const sitting: Sitting = {
  isMinimal: true,
  scripts: [
    {
      page: 'README.md',
      notes: [
        { at: 'npm test', skip: 'It runs this test.' },
        {
          at: '--member n2',
          before: `eventually "pgorbit sql -c 'table t' --member n2 | grep '1 row'"`,
          shows: /1 row/,
        },
        {
          at: 'psql',
          needs: 'psql',
          answer: 'select upper(current_user) \\g \\q',
          shows: /\bSHOP\b/,
        },
        { at: 'switchover', before: 'healthy' },
        { at: 'events', shows: /switchover/ },
        { at: 'undo ls', shows: /DROP TABLE +public\.t\b/ },
        {
          at: 'undo ID',
          values: { ID: '$(last_drop)' },
          answer: 'y',
          after: `pgorbit sql -c 'table t' | grep '1 row'`,
        },
        {
          at: 'cluster: shop',
          into: 'cat >pgorbit.yaml',
          after: 'pgorbit up; healthy --cluster shop',
        },
      ],
    },
  ],
};
