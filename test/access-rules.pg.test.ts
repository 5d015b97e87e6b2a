/** The routers and the members' own ports admit those whom a plain PostgreSQL admits. */
import { expect, test } from 'vitest';
import { userCertificate } from '../src/engine/node-certificate.ts';
import { WITH_LONG } from '../src/system/testing/long-tests.ts';
import { SEED, seeded } from '../src/system/testing/random.ts';
import {
  HOSTS,
  FAR_ONLY,
  FOREIGN,
  ANN,
  randomRules,
  clientsOf,
  logIn,
  failureOf,
  admitted,
  Stage,
  compare,
  routed,
} from './support/access-rules.ts';

test('routers and members admit those whom PostgreSQL admits, unless the manifest exempts the hosts', async () => {
  const stage = await Stage.open((rules) => routed(rules));
  const clients = clientsOf(['postgres', 'template1', 'replication'], [false, true]);
  await compare(stage, FAR_ONLY, clients);
  const [member] = (await stage.ports()).members;
  const near = { ...ANN, from: HOSTS[0]! };
  const tls = { rejectUnauthorized: false, ...userCertificate(FOREIGN.key, 'ann') };
  await expect(logIn(member!, near, { tls })).rejects.toThrow(member!.host);
  const random = seeded(SEED);
  for (let round = 0; round < (WITH_LONG ? 10 : 1); round += 1) {
    if (round === 5) await stage.cluster.must('switchover');
    await compare(stage, randomRules(random, true), clients);
  }
  await stage.up(FAR_ONLY, { enforce_pg_hba: false });
  expect(await admitted(member!, [near])).toEqual([near]);
  await stage.up(FAR_ONLY, { enforce_pg_hba: true });
  expect(await admitted(member!, [near])).toEqual([]);

  await compare(stage, ['local all all peer', 'host all ann all trust', FAR_ONLY[1]!], [ANN, near]);

  // No certificate gets past this rule, so the router on the other host is relayed.
  await stage.up([FAR_ONLY[0]!, 'hostssl all all all cert map=nobody', 'host all all all reject']);
  for (const router of (await stage.ports()).routers) {
    const connection = await logIn(router, ANN);
    let failure: string | null = null;
    void failureOf(connection, 'select pg_sleep(600)').then((state) => (failure = state));
    await expect.poll(() => connection.cancel().then(() => failure)).toBe('57014');
    connection.destroy();
  }
});
