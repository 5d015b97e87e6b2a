/** Like access-rules, where routers can't use their certificates. */
import { test } from 'vitest';
import { SEED, seeded } from '../src/system/testing/random.ts';
import {
  FAR_ONLY,
  randomRules,
  clientsOf,
  Stage,
  compare,
  routed,
} from './support/access-rules.ts';

for (const kind of ['ssl: off', 'ssl_ca_file'])
  test(`the rules hold with ${kind}`, async () => {
    const isOff = kind === 'ssl: off';
    const stage = await Stage.open((rules, caFile) =>
      routed(rules, isOff ? { ssl: 'off' } : { ssl_ca_file: caFile }),
    );
    const clients = clientsOf(['postgres', 'template1'], isOff ? [false] : [false, true]);
    const random = seeded(SEED + 1);
    // On loopback addresses, a server has TLS only if a rule is for it.
    const withTls = (rules: string[]): string[] => [...rules, 'hostssl all nobody all reject'];
    await compare(stage, withTls(FAR_ONLY), clients, 'select');
    for (let round = 0; round < 3; round += 1)
      await compare(stage, withTls(randomRules(random, false)), clients, 'select');
  });
