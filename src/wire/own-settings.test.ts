/** Keeps new connections from going round own-settings.ts. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';

const SRC = join(import.meta.dirname, '..');

/** SqlSession and ReplicationClient have the settings built in. These ways do not. */
const OPENS =
  /\bClientConnection\.connect\(|\bPGOPTIONS:|import (?!type )[^;]*(?<!type )\b(?:Client|Pool|pg)\b[^;]* from 'pg'/;

/** The files that connect for somebody else, or reach no server. */
const NOT_OWN = {
  'agent/api/member-request.ts': "repeats a client's login, to learn whether it is a superuser",
  'backup/copy/checks.ts': "runs the user's queries",
  'cli/sql.ts': "runs the user's statements",
  'common/checks/trial-login.ts': 'it tries the settings that clients get',
  'engine/undo/dump.ts': 'the sessions of pg_dump and pg_restore, with the settings of session.ts',
  'engine/upgrade/relay.ts': 'the sessions of pg_upgrade and pg_dump, which bring these settings',
  'members/pgbouncer/pgbouncer.ts': 'talks to PgBouncer itself',
  'members/router/runner.ts': 'talks to the router itself',
  'router/login/login.ts': "opens a client's server connections",
  'router/login/ways.ts': "the sessions of a router's clients",
};

it("every connection has pgorbit's own settings, unless it is listed as somebody else's", () => {
  const without = readdirSync(SRC, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts') && !/\.test\.ts$|(^|\/)testing\//.test(file))
    .filter((file) => {
      const text = readFileSync(join(SRC, file), 'utf8');
      const count = (pattern: RegExp): number => text.match(new RegExp(pattern, 'g'))?.length ?? 0;
      return count(OPENS) > count(/\bownOptions\(/);
    });
  expect(without.sort()).toEqual(Object.keys(NOT_OWN));
});
