import { TestPostgres } from '../../wal/testing/postgres.ts';
import { formatVerifier, makeVerifier } from '../../wire/scram.ts';
import { loadParser } from '../statement.ts';
import { Users } from '../users.ts';

/** A server with the user of TestRouter and RawSession, whose password is quick to check. */
export async function serverForRouter(
  version: number,
): Promise<{ server: TestPostgres; users: Users }> {
  await loadParser();
  const server = await TestPostgres.create(version, { settings: { log_min_messages: 'panic' } });
  const verifier = formatVerifier(makeVerifier("ann's", undefined, 1));
  const admin = await server.connect();
  await admin.query(`create role ann login password '${verifier}';
    grant all on schema public to ann; grant all on database postgres to ann`);
  await admin.end();
  await server.requirePasswords();
  return { server, users: new Users(async () => ({ verifier, isSuperuser: false })) };
}
