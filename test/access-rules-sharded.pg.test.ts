/** Like access-rules, in a sharded cluster. */
import { expect, test } from 'vitest';
import { SEED, seeded } from '../src/system/testing/random.ts';
import { FAR_ONLY, NEAR, randomRules, clientsOf, Stage, compare } from './support/access-rules.ts';

for (const ssl of ['on', 'off'])
  test(`the rules of a gtm hold on its datanodes, with ssl ${ssl}`, async () => {
    const node = (name: string, host: string): object => ({
      storage: 'local',
      settings: ssl === 'off' ? { ssl } : {},
      members: { [name]: { host, role: 'primary' } },
    });
    // With TLS, the host of the datanode needs no coordinator.
    const coordinators = { co1: { host: 'h1' }, co2: { host: 'h2' } };
    const stage = await Stage.open((rules) => ({
      gtm: { ...node('g1', 'h1'), pg_hba: rules, sharding: { datanodes: ['dn1'], coordinators } },
      dn1: node('d1', ssl === 'on' ? 'h3' : 'h2'),
    }));
    await stage.sql('create table t (id int) distribute by hash(id); grant all on t to public');
    const clients = clientsOf(['postgres'], ssl === 'on' ? [false, true] : [false]);
    const random = seeded(SEED + 2);
    // Without TLS, the members can't tell coordinators from applications, so a rule has to decide.
    const last = ssl === 'on' ? [] : ['host all all 127.0.39.0/30 scram-sha-256'];
    const byDefault = ssl === 'on' ? [] : [`host all all ${NEAR}/32 scram-sha-256`];
    if (ssl === 'off') await expect(stage.up([])).rejects.toThrow("can't tell coordinators");
    for (const rules of [FAR_ONLY, [], ...[1, 2, 3].map(() => randomRules(random, ssl === 'on'))])
      await compare(stage, [...rules, ...last], clients, 'insert into t values (1)', byDefault);
  });
