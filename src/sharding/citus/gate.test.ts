import { expect, it } from 'vitest';
import type { Backend } from '../../router/servers/backend.ts';
import type { ClientError } from '../../wire/server.ts';
import { Gate } from './gate.ts';

it.each([
  [[['db2', '5432']], [], 'Its primary is at db1 port 5432, but pg_dist_node has db2 port 5432.'],
  [[], [], 'Its primary is at db1 port 5432, but pg_dist_node has no row for it.'],
  [[['db1', '5432']], [['citus_0_1']], 'The transaction citus_0_1 is in doubt there.'],
])('says why it has waited in vain (%#)', async (known, prepared, detail) => {
  const run = async (sql: string): Promise<string[][]> => {
    if (sql.includes('pg_dist_node')) return known;
    return sql.includes('pg_prepared_xacts') ? prepared : [['db1', '5432']];
  };
  const gate = new Gate({
    database: 'shop',
    connect: async () => ({ run }) as unknown as Backend,
    datanodes: () => ['dn1'],
    waitMs: 0,
  });
  const report = await gate.pass(['dn1']).catch((error: ClientError) => error.report('ERROR'));
  expect(report).toMatchObject({ code: '57P03', detail });
});
