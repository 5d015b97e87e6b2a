/** Damages the data of members, and checks that they are copied again. */
import { closeSync, existsSync, openSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { askMember } from './ask.ts';
import type { TestCluster } from './cluster.ts';
import { runAt } from './transfers.ts';

/** Creates a table with an index on the primary, and writes them to its disk. */
export async function createTable(cluster: TestCluster, name: string): Promise<void> {
  await askMember(
    cluster,
    `create table ${name} (i int primary key) with (autovacuum_enabled = off);
     insert into ${name} select generate_series(1, 1000)`,
  );
  await askMember(cluster, `vacuum freeze ${name}`);
  await askMember(cluster, 'checkpoint');
}

/** Overwrites 8 bytes of a relation's second block. @returns how pgorbit has to name the block */
export async function damage(
  cluster: TestCluster,
  relation: string,
  member: string,
): Promise<string> {
  const ask = (sql: string) => askMember(cluster, sql, member);
  await ask('checkpoint');
  const file = await ask(`select pg_relation_filepath('${relation}')`);
  const fd = openSync(join((await ask('show data_directory'))!, file!), 'r+');
  writeSync(fd, 'damaged!', 8192 + 4000);
  closeSync(fd);
  return `block 1 of file "${file}"`;
}

/** Expects `reinit` to replace a member's data directory: a file that was put there is gone. */
export async function expectNewCopy(uri: string, reinit: () => Promise<void>): Promise<void> {
  const marker = async () =>
    join(String((await runAt(uri, 'show data_directory'))[0]![0]), 'marker');
  writeFileSync(await marker(), '');
  await reinit();
  expect(existsSync(await marker())).toBe(false);
}
