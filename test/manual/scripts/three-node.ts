import { FRESH_MS } from '../../../src/decide/group/context.ts';
import { sleep } from '../../../src/system/lifecycle.ts';
import type { Sitting } from '../script.ts';

/** Creates the cluster again with a machine for each host, so that two can be lost. */
const SPREAD = `pgorbit destroy --yes
  sed -E 's/h([123]): 127.0.0.1/h\\1: db\\1/' examples/three-node.yaml >three-node.yaml
  pgorbit up three-node.yaml
  healthy`;

export const sitting: Sitting = {
  machines: { h1: 'db1', h2: 'db2', h3: 'db3' },
  scripts: [
    {
      page: 'docs/guide/three-node.md',
      notes: [
        {
          at: 'cluster: three',
          into: 'cat >shown.yaml',
          after: 'pgorbit up --dry-run shown.yaml',
        },
        { at: 'pgorbit status', into: 'at_rest' },
        { at: 'remove', after: 'healthy' },
      ],
    },
    {
      page: 'docs/guide/last-machine.md',
      given: SPREAD,
      notes: [
        { at: 'promote n3', skip: 'The runbooks and test/worst-day.pg.test.ts run it.' },
        {
          at: 'promote n2',
          on: ['db2'],
          before: async (reader) => {
            await Promise.all([reader.replace('db1'), reader.replace('db3')]);
            // The leader's mandate has to expire, and then its last acknowledgement.
            await sleep(3 * FRESH_MS);
          },
        },
        { at: 'add replica', on: ['db2'] },
        {
          at: 'add logger',
          on: ['db2'],
          after: (reader) => reader.run('healthy --cluster saved', 'db2'),
        },
      ],
    },
  ],
};
