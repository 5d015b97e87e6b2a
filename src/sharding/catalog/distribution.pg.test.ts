/** nodeOf(), in TypeScript, and placeExpression(), in SQL, must map a key to the same datanode. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Client } from 'pg';
import { SEED, seeded } from '../../system/testing/random.ts';
import { suiteVersions, TestPostgres } from '../../wal/testing/postgres.ts';
import { nodeOf, placeExpression, type Distribution, type KeyFamily } from './distribution.ts';

const NODES = ['dn1', 'dn2', 'dn3', 'dn4', 'dn5', 'dn6', 'dn7'];
const EACH = 2_000;
const random = seeded(SEED);
const randomBytes = (length: number): Buffer =>
  Buffer.from(Array.from({ length }, () => random(256)));

const VALUES: Record<KeyFamily, { type: string; make: () => string; edges: string[] }> = {
  integer: {
    type: 'int8',
    make: () => String(randomBytes(8).readBigInt64LE() >> BigInt(random(64))),
    edges: ['0', '-1', '2147483647', '2147483648', '-2147483649', '-9223372036854775808'],
  },
  text: {
    type: 'text',
    make: () => randomBytes(random(40)).toString('base64').slice(random(4)),
    edges: ['', 'ä', '汉字汉字汉字', 'eleven char', 'twelve chars'],
  },
  uuid: { type: 'uuid', make: () => randomBytes(16).toString('hex'), edges: [] },
};

let server: TestPostgres;
let client: Client;
const version = suiteVersions(15)[0]!;
beforeAll(async () => {
  server = await TestPostgres.create(version);
  client = await server.connect();
});
afterAll(async () => {
  await client?.end();
  await server?.destroy();
});

it.each([
  ['hash', 'integer'],
  ['hash', 'text'],
  ['hash', 'uuid'],
  ['modulo', 'integer'],
] as const)('%s finds the same datanode for a key of the family %s', async (method, family) => {
  const { type, make, edges } = VALUES[family];
  const distribution: Distribution = { method, family, column: 'k', nodes: NODES };
  const keys = [...edges, ...Array.from({ length: EACH }, make)];
  const { rows } = await client.query<{ k: string; place: string }>(
    `select k::text, ${placeExpression(distribution, 'k')} as place from unnest($1::${type}[]) k`,
    [keys],
  );
  expect(rows).toHaveLength(keys.length);
  for (const { k, place } of rows)
    expect([k, nodeOf(distribution, k)]).toEqual([k, NODES[Number(place)]]);
});
