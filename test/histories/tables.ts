/** Creates and resets the tables of workloads, and compares their copies. */
import { checkCopies } from './checks/general.ts';
import type { Finding } from './history.ts';
import type { Connection } from './session.ts';
import { DATANODES, type Stage } from './stage.ts';
import type { Table } from './workloads/workload.ts';

/** It gives other values wherever and whenever it runs. */
const STAMP = `create function stamp() returns trigger language plpgsql as $$ begin
  new.updated_at := clock_timestamp(); new.token := gen_random_uuid(); return new; end $$`;

export async function createTables(admin: Connection, { engine }: Stage, tables: Table[]) {
  await admin.rows(STAMP);
  for (const { name, columns, placement } of tables) {
    const by = placement === 'replicated' ? 'replication' : `hash (${columns.split(' ')[0]})`;
    // With statistics of a tiny table, PostgreSQL may run `IN (… LIMIT n)` once for each row.
    await admin.rows(`create table ${name} (${columns}, updated_at timestamptz, token uuid)
      with (autovacuum_enabled = off) ${engine === 'plain' ? '' : `distribute by ${by}`}`);
    if (placement === 'replicated' && engine !== 'citus')
      await admin.rows(`create trigger stamp before insert or update on ${name}
        for each row execute function stamp()`);
  }
}

export async function resetTables(admin: Connection, tables: Table[]): Promise<void> {
  await admin.rows(`truncate ${tables.map(({ name }) => name).join()}`);
  for (const { fill } of tables) if (fill !== undefined) await admin.rows(fill);
}

export async function compareCopies(admin: Connection, tables: Table[]): Promise<Finding[]> {
  const findings: Finding[] = [];
  for (const { name } of tables.filter(({ placement }) => placement === 'replicated')) {
    const copies: string[][] = [];
    for (const node of DATANODES)
      copies.push(
        await admin.column(`execute direct on (${node}) 'select t::text from ${name} t'`),
      );
    findings.push(...checkCopies(name, copies));
  }
  return findings;
}
