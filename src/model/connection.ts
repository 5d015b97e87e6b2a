/** What a client needs to connect, and the forms in which drivers take it. Pure. */
import { hostPort } from '../system/host-port.ts';
import { shellWord } from '../system/shell-word.ts';

/** The virtual database in which a router answers about itself. */
export const ADMIN_DATABASE = 'pgorbit';

/** The parameters of libpq that pgorbit uses, each with its variable and its name in JDBC. */
const PARAMETERS: Readonly<
  Record<string, { variable: string; jdbc: string; values?: Record<string, string> }>
> = {
  target_session_attrs: {
    variable: 'PGTARGETSESSIONATTRS',
    jdbc: 'targetServerType',
    values: { 'read-write': 'primary', 'prefer-standby': 'preferSecondary' },
  },
  load_balance_hosts: {
    variable: 'PGLOADBALANCEHOSTS',
    jdbc: 'loadBalanceHosts',
    values: { random: 'true' },
  },
  connect_timeout: { variable: 'PGCONNECT_TIMEOUT', jdbc: 'connectTimeout' },
  sslmode: { variable: 'PGSSLMODE', jdbc: 'sslmode' },
  sslrootcert: { variable: 'PGSSLROOTCERT', jdbc: 'sslrootcert' },
};

export interface Destination {
  hosts: { address: string; port: number }[];
  /** By their names in libpq. */
  parameters: Record<string, string>;
}

export interface Connection extends Destination {
  user: string;
  /** Null if it is not known, or not shown. */
  password: string | null;
  database: string;
}

/** The result can stand between single quotes. */
const encoded = (text: string): string => encodeURIComponent(text).replaceAll("'", '%27');

export const hostList = ({ hosts }: Destination): string =>
  hosts.map(({ address, port }) => hostPort(address, port)).join(',');

const queryOf = (pairs: readonly (readonly [string, string])[]): string =>
  pairs.map(([name, value], at) => `${at === 0 ? '?' : '&'}${name}=${encoded(value)}`).join('');

export function asUri(connection: Connection): string {
  const { user, password, database, parameters } = connection;
  const login = password === null ? encoded(user) : `${encoded(user)}:${encoded(password)}`;
  // A path may have the characters $&+,:;= and node-postgres does not decode them there.
  const path = encoded(database).replaceAll(/%(2[46BC]|3[ABD])/g, decodeURIComponent);
  return `postgresql://${login}@${hostList(connection)}/${path}${queryOf(Object.entries(parameters))}`;
}

export function asJdbc(connection: Connection): string {
  const { user, password, database, parameters } = connection;
  const query = queryOf([
    ...Object.entries({ user, ...(password !== null && { password }) }),
    ...Object.entries(parameters).map(([name, value]): [string, string] => {
      const { jdbc, values } = PARAMETERS[name]!;
      return [jdbc, values?.[value] ?? value];
    }),
  ]);
  return `jdbc:postgresql://${hostList(connection)}/${encoded(database)}${query}`;
}

/** Converts parameters to the variables of libpq, such as `sslmode` to PGSSLMODE. */
export const variablesFor = (parameters: Destination['parameters']): Record<string, string> =>
  Object.fromEntries(
    Object.entries(parameters).map(([name, value]) => [PARAMETERS[name]!.variable, value]),
  );

/** DATABASE_URL for frameworks, and the same in the variables of libpq. */
export function asVariables(connection: Connection): Record<string, string> {
  const { hosts, user, password, database, parameters } = connection;
  return {
    DATABASE_URL: asUri(connection),
    PGHOST: hosts.map(({ address }) => address).join(','),
    PGPORT: hosts.map(({ port }) => port).join(','),
    PGDATABASE: database,
    PGUSER: user,
    ...(password !== null && { PGPASSWORD: password }),
    ...variablesFor(parameters),
  };
}

/** Lines for a shell or a `.env` file, whose other readers do not know the shell's `'\''`. */
export const asEnv = (connection: Connection): string =>
  Object.entries(asVariables(connection))
    .map(
      ([name, value]) =>
        `${name}=${value.includes("'") && !/["$`\\!]/.test(value) ? `"${value}"` : shellWord(value)}`,
    )
    .join('\n');
