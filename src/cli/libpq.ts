/**
 * Sets the environment variables of libpq (PostgreSQL's documentation, "Environment Variables").
 * Pure.
 */
import { variablesFor } from '../model/connection.ts';
import { isLocal } from '../wire/remote-tls.ts';
import type { Place, UriOptions } from '../control/observe/uri.ts';
import { CONNECT_TIMEOUT } from '../decide/cluster/routers.ts';

/**
 * Returns `env` with the connection variables for the given members. If there are several, libpq
 * chooses the one that accepts writes. The password is passed in the environment, because every
 * user of the machine can read command lines. Connection variables that the caller has set are
 * removed, except PGDATABASE.
 */
export function libpqEnvironment(
  members: readonly (Pick<Place, 'address' | 'port'> & Partial<Place>)[],
  account: UriOptions['account'],
  env: NodeJS.ProcessEnv,
): NodeJS.ProcessEnv {
  const kept = Object.fromEntries(
    Object.entries(env).filter(
      ([name]) =>
        !/^PG(HOST|HOSTADDR|PORT|USER|PASSWORD|PASSFILE|SERVICE|SERVICEFILE|TARGETSESSIONATTRS|REQUIREAUTH|SSLMODE|SSLROOTCERT)$/.test(
          name,
        ),
    ),
  );
  const ordered = members
    .filter((member) => member.role !== 'logger')
    .sort((a, b) => Number(b.role === 'primary') - Number(a.role === 'primary'));
  return {
    ...kept,
    PGHOST: ordered.map((member) => member.address).join(','),
    PGPORT: ordered.map((member) => String(member.port)).join(','),
    PGUSER: account.user,
    ...(account.password !== null && { PGPASSWORD: account.password }),
    // Supported from libpq 16 on; older versions ignore the variable.
    PGREQUIREAUTH: 'scram-sha-256',
    PGDATABASE: env['PGDATABASE'] || 'postgres',
    ...(ordered.every(({ address }) => isLocal(address))
      ? {}
      : variablesFor(account.libpqTls ?? {})),
    ...(ordered.length > 1
      ? {
          PGTARGETSESSIONATTRS: 'read-write',
          PGCONNECT_TIMEOUT: env['PGCONNECT_TIMEOUT'] ?? CONNECT_TIMEOUT,
        }
      : {}),
  };
}
