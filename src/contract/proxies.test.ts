import { readdirSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { CLUSTER } from './documents.ts';
import { decode } from './format.ts';
import { parseProxyId, plannedProxies, proxiesOf } from './proxies.ts';
import { decodeConfig, encodeConfig, SUPERVISOR_FILE } from './router.ts';
import { STATUS } from './status.ts';

const folder = new URL('testdata/', import.meta.url);
/** What all earlier releases have written in a format. */
const samplesOf = (format: string): unknown[] =>
  readdirSync(folder)
    .filter((file) => file.endsWith('.jsonl'))
    .flatMap((file) => readFileSync(new URL(file, folder), 'utf8').trim().split('\n'))
    .map((line) => JSON.parse(line))
    .flatMap(([name, value]) => (name === format ? [value] : []));

const kindsOf = (proxies: { kind: string }[]): string[] =>
  [...new Set(proxies.map(({ kind }) => kind))].toSorted();

test('the configurations of earlier releases are encoded to the same bytes', () => {
  const files = samplesOf('SUPERVISOR_FILE').map((one) => decode(SUPERVISOR_FILE, one, 'it'));
  // No sample has a field of a later release.
  const all = [...files, { ...files[0]!, later: [1] }];
  for (const file of all)
    expect(JSON.stringify(encodeConfig(decodeConfig(file)))).toBe(JSON.stringify(file));
  expect(kindsOf(all.map(decodeConfig))).toEqual(['coordinator', 'pgbouncer', 'router']);
});

test('the ports in the specs of earlier releases are written back where they were read', () => {
  const groups = samplesOf('CLUSTER').flatMap((one) =>
    Object.values(decode(CLUSTER, one, 'it').spec.groups),
  );
  expect(kindsOf(groups.flatMap(plannedProxies))).toEqual(['coordinator', 'pgbouncer', 'router']);
  for (const group of groups) {
    const copy = structuredClone(group);
    const original = plannedProxies(group);
    for (const { endpoints, assign } of plannedProxies(copy))
      for (const endpoint of endpoints) assign(endpoint, 1);
    for (const [i, { endpoints, ports, assign }] of plannedProxies(copy).entries())
      for (const endpoint of endpoints) {
        expect(ports[endpoint]).toBe(1);
        assign(endpoint, original[i]!.ports[endpoint]!);
      }
    expect(JSON.stringify(copy)).toBe(JSON.stringify(group));
  }
});

test('the statuses of earlier releases keep the fields of their proxies', () => {
  const groups = samplesOf('STATUS').flatMap((one) => decode(STATUS, one, 'it').groups);
  expect(kindsOf(groups.flatMap(proxiesOf))).toEqual(['coordinator', 'pgbouncer', 'router']);
  for (const group of groups) {
    expect(proxiesOf(group)).toMatchObject([...group.routers, ...(group.pgbouncers ?? [])]);
    for (const { id, shortName } of proxiesOf(group))
      expect(parseProxyId(id)).toEqual({ group: group.name, shortName });
  }
});

test('a coordinator that is called pgbouncer is no PgBouncer', () => {
  const named = { name: 'pgbouncer', host: 'h1' };
  const proxies = [
    ...proxiesOf({ name: 'gtm', routers: [named] }),
    ...proxiesOf<{ name?: string; host: string }>({
      name: 'main',
      routers: [{ host: 'h1' }],
      pgbouncers: [named],
    }),
  ];
  expect(proxies.map(({ kind, id, label }) => [kind, id, label])).toEqual([
    ['coordinator', 'gtm.pgbouncer', 'pgbouncer'],
    ['router', 'main', 'router@h1'],
    ['pgbouncer', 'main.pgbouncer', 'pgbouncer@h1'],
  ]);
});
