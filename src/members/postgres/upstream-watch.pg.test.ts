import { expect, onTestFinished, test } from 'vitest';
import type { SqlTarget } from '../../engine/sql.ts';
import { value } from '../../router/testing/test-router.ts';
import { quickPassword } from '../../router/testing/test-server.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { SqlClient } from './client.ts';
import type { Member } from './member.ts';
import { UpstreamWatch } from './upstream-watch.ts';

test('a replica takes a lock in the database postgres for no hang, unlike one in all', async () => {
  const server = await TestPostgres.create(18, { settings: { autovacuum: 'off' } });
  const holder = await server.connect();
  onTestFinished(() => holder.end().then(() => server.destroy()));
  await holder.query(`create role agent superuser login ${quickPassword('agent')}`);
  await server.requirePasswords();
  let attempts = 0;
  const to = (_: unknown, database: string, more: Partial<SqlTarget>): SqlClient => {
    attempts += 1;
    const account = { user: 'agent', password: 'agent' };
    return new SqlClient({ host: '127.0.0.1', port: server.port, ...account, database, ...more });
  };
  const watch = new UpstreamWatch({
    orders: { term: 1, goal: { kind: 'follow', watch: true } },
    connections: { to },
    now: () => performance.now(),
  } as unknown as Member);
  const causeAfter = (count: number) => (): string => {
    watch.look();
    return attempts < count ? 'not asked yet' : (watch.stall?.cause ?? 'none');
  };
  const waiting = 'select count(*)::int from pg_locks where not granted';

  await holder.query(`${waiting}; begin; lock pg_class`);
  await expect.poll(causeAfter(5)).toBe('none');
  expect(await value(holder, waiting)).toBe(1);

  await holder.query('lock pg_authid');
  await expect.poll(causeAfter(attempts + 3)).toBe('postmaster');
  expect(await value(holder, waiting)).toBe(2);
  await holder.query('commit');
});
