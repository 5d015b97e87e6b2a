import { expect, it, onTestFinished } from 'vitest';
import { openAccount } from '../../system/account.ts';
import { TestPostgres, installedVersions } from '../../wal/testing/postgres.ts';
import { dropLogicalSlotsTask } from './promote.ts';

it.each(installedVersions())('drops only the logical slots of PostgreSQL %i', async (version) => {
  const server = await TestPostgres.create(version, { settings: { wal_level: 'logical' } });
  onTestFinished(() => server.destroy());
  await server.value("select pg_create_logical_replication_slot('changes', 'pgoutput')");
  await server.value("select pg_create_physical_replication_slot('bytes')");
  await server.stop();
  await openAccount(null).run(dropLogicalSlotsTask, { dataDir: server.data });
  await server.start();
  expect(await server.value("select string_agg(slot_name, ',') from pg_replication_slots")).toBe(
    'bytes',
  );
});
