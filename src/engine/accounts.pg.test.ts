import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { TestPostgres, installedVersions } from '../wal/testing/postgres.ts';
import {
  accountsAreSet,
  drawPassword,
  setUpAccounts,
  withNewPasswords,
  withPassword,
  drawSecrets,
} from './accounts.ts';
import { SqlSession } from './sql.ts';

const secrets = { ...drawSecrets(), superuser: { user: 'somebody', password: drawPassword() } };

describe.each(installedVersions())('PostgreSQL %i', (version) => {
  let server: TestPostgres;
  let sql: SqlSession;
  beforeAll(async () => {
    server = await TestPostgres.create(version);
    // A test disallows connections to `postgres`, which is possible only from another database.
    sql = server.session('template1');
    await sql.query('create role pgorbit_agent superuser login');
  });
  afterAll(async () => {
    await sql.close();
    await server.destroy();
  });

  it('applies new passwords from the secrets, and accepts a superuser password that a person chose', async () => {
    expect(await accountsAreSet(sql, secrets)).toBe(false);
    await setUpAccounts(sql, secrets);
    expect(await accountsAreSet(sql, secrets)).toBe(true);
    await sql.query("alter role somebody password 'chosen by a person'");
    expect(await accountsAreSet(sql, secrets)).toBe(true);

    // The server was down while two hosts were removed. Each removal changes the passwords.
    const next = withNewPasswords(withNewPasswords(secrets));
    expect(next.agent.password).not.toBe(secrets.agent.password);
    expect(await accountsAreSet(sql, next)).toBe(false);
    await setUpAccounts(sql, next);
    expect(await accountsAreSet(sql, next)).toBe(true);
    await sql.query("alter role somebody password 'chosen by a person'");
    expect(await accountsAreSet(sql, next)).toBe(true);
  });

  it('restores the privileges that the accounts of pgorbit need', async () => {
    await setUpAccounts(sql, secrets);
    for (const change of [
      "alter role pgorbit_replication password 'x'",
      'alter role pgorbit_replication noreplication',
      'alter role pgorbit_replication nologin',
      "alter role pgorbit_agent valid until '2020-01-01'",
      'alter role pgorbit_monitor connection limit 0',
      'revoke pg_monitor from pgorbit_monitor',
      'alter role pgorbit_replication rename to lost',
      'revoke connect on database postgres from public, pgorbit_replication',
      'alter database postgres allow_connections false',
      'revoke connect on database template1 from public',
      'revoke connect on database template1 from pgorbit_monitor',
    ]) {
      await sql.query(change);
      expect(await accountsAreSet(sql, secrets), change).toBe(false);
      await setUpAccounts(sql, secrets, true);
      expect(await accountsAreSet(sql, secrets), change).toBe(true);
    }
  });

  it('keeps a superuser password that a person chose, but replaces a former password from the secrets', async () => {
    const storedPassword = async () =>
      (await sql.query("select rolpassword from pg_authid where rolname = 'somebody'"))[0];
    await setUpAccounts(sql, secrets);
    await sql.query("alter role somebody password 'chosen by a person'");
    const chosen = await storedPassword();
    await setUpAccounts(sql, secrets, true);
    expect(await storedPassword()).toEqual(chosen);

    const next = withPassword(withPassword(secrets, 'chosen by a person'), 'newer');
    expect(next.former).toHaveLength(1);
    expect(await accountsAreSet(sql, next)).toBe(false);
    await setUpAccounts(sql, next, true);
    expect(await accountsAreSet(sql, next)).toBe(true);
    expect(await storedPassword()).not.toEqual(chosen);
  });

  it('accepts a former password that has been set again', async () => {
    const rotated = withNewPasswords(secrets);
    await setUpAccounts(sql, rotated);
    const again = withPassword(rotated, secrets.superuser.password);
    expect(await accountsAreSet(sql, again)).toBe(false);
    await setUpAccounts(sql, again, true);
    expect(await accountsAreSet(sql, again)).toBe(true);
  });

  it('needs no template1', async () => {
    await sql.close();
    sql = server.session('postgres');
    await sql.query('revoke connect on database template1 from public, pgorbit_monitor');
    await sql.query('alter database template1 rename to gone');
    await setUpAccounts(sql, secrets);
    expect(await accountsAreSet(sql, secrets)).toBe(true);
  });
});
