import { expect, onTestFinished, test } from 'vitest';
import { inSession } from '../../engine/sql.ts';
import { findCitus, NO_CITUS } from '../../sharding/testing/find-citus.ts';
import { TestShards } from '../../sharding/testing/test-shards.ts';
import { forgetCitusAddresses } from './settle.ts';

const citus = await findCitus();

test.skipIf(!citus)(`a copy reaches no node of Citus${citus ? '' : ` (${NO_CITUS})`}`, async () => {
  const shards = await TestShards.start(citus!.major, { engine: 'citus', datanodes: ['dn1'] });
  onTestFinished(() => shards.stop());
  const connect = (database: string) => shards.sqlOf('gtm', database);
  await inSession(connect('postgres'), async (sql) => {
    const reached =
      'select distinct citus_check_connection_to_node(nodename, nodeport) as is from pg_dist_node';
    expect(await sql.query(reached)).toEqual([{ is: true }]);
    await forgetCitusAddresses(sql, connect);
    expect(await sql.query(reached)).toEqual([{ is: false }]);
  });
});
