/** A sharded cluster on one host, with the tables of the transfers and a database `shop`. */
import { expect } from 'vitest';
import type { TestCluster } from './cluster.ts';
import { audit, BANK, runAt, Transfers } from './transfers.ts';

export const shopAt = (uri: string): string => uri.replace(/\/postgres(?=$|\?)/, '/shop');

const names = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, i) => `${prefix}${i + 1}`);

/** Returns the URIs of the coordinators. */
export async function upWithBank(
  cluster: TestCluster,
  layout: { engine: string; version: number; datanodes: number; coordinators: number },
): Promise<string[]> {
  const datanodes = names('dn', layout.datanodes);
  const coordinators = names('co', layout.coordinators);
  await cluster.up(`cluster: test
engine: { kind: postgres, version: ${layout.version} }
hosts: { h1: 127.0.0.1 }
groups:
  gtm:
    storage: local
    settings: { citus.shard_count: 6 }
    sharding:
      engine: ${layout.engine}
      datanodes: [${datanodes.join(', ')}]
      coordinators: { ${coordinators.map((name, i) => `${name}: { port: ${cluster.firstPort + i} }`).join(', ')} }
    members: { g1: primary }
${datanodes.map((name) => `  ${name}:\n    storage: local\n    members: { ${name}a: primary }`).join('\n')}
`);
  const uris =
    coordinators.length === 1
      ? [await cluster.uri()]
      : await Promise.all(coordinators.map((name) => cluster.uri('--endpoint', name)));
  await runAt(uris[0]!, ...BANK, 'create database shop');
  await runAt(
    shopAt(uris[0]!),
    'create table items (id int) distribute by hash (id)',
    'insert into items select generate_series(1, 50)',
  );
  return uris;
}

/** Runs `work` under load, and checks that clients got only errors that allow a retry. */
export async function underLoad(
  uris: string[],
  work: (load: Transfers) => Promise<unknown>,
): Promise<void> {
  const load = new Transfers(uris);
  try {
    await load.progress();
    await work(load);
    await load.progress();
  } finally {
    await load.stop();
  }
  expect(load.wrong).toEqual([]);
  expect(load.errors.flat().filter((code) => code !== '40001' && code !== '40P01')).toEqual([]);
  await audit(uris.at(-1)!, load.acknowledged);
}
