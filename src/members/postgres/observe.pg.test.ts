import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { TestPostgres, installedVersions } from '../../wal/testing/postgres.ts';
import { settingsInForce } from './observe.ts';

test.each(installedVersions())(
  'PostgreSQL %i: removing max_wal_senders is reported as a pending restart, not as an error',
  async (version) => {
    const server = await TestPostgres.create(version, { settings: { max_wal_senders: 7 } });
    const sql = server.session();
    try {
      const file = join(server.data, 'postgresql.conf');
      writeFileSync(file, readFileSync(file, 'utf8').replace(/^max_wal_senders = .*$/m, ''));
      await sql.query('select pg_reload_conf()');
      await expect
        .poll(() => settingsInForce(sql, { user: 'postgres', password: '' }))
        .toMatchObject({ pendingRestart: ['max_wal_senders'], errors: [] });
    } finally {
      await sql.close();
      await server.destroy();
    }
  },
);
