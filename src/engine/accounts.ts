/** Creates and checks the database roles (accounts) that pgorbit needs in every group. */
import { createHmac, randomBytes } from 'node:crypto';
import { ownAccounts } from '../model/adoption.ts';
import type { Account, Accounts, SecretsDocument } from '../model/spec.ts';
import { LOGIN_TRIGGERS, roleSettings, AGENT_ROLE } from '../wire/own-settings.ts';
import { formatVerifier, makeVerifier, MOST_ITERATIONS, parseVerifier } from '../wire/scram.ts';
import { quietly } from './quietly.ts';
import { asOwn } from './own-transaction.ts';
import { quoteIdent } from './quote.ts';
import type { Sql } from './sql.ts';

/** A random password of 144 bits, whose characters never need quoting. */
export const drawPassword = (): string => randomBytes(18).toString('base64url');

/**
 * The superuser for people in an adopted cluster. It is a new role, so that no command of pgorbit
 * changes the password or the privileges of a role that the data had before.
 */
export const ADOPTED_SUPERUSER = 'pgorbit_admin';

/** How many former passwords are kept. */
const FORMER_AT_MOST = 8;

/** Returns the accounts with new random passwords. The old ones are added to `former`. */
export function withNewPasswords(secrets: SecretsDocument): SecretsDocument {
  const { superuser, agent, replication, monitor } = secrets;
  const renewed = ({ user }: Account): Account => ({ user, password: drawPassword() });
  return {
    ...secrets,
    superuser: renewed(superuser),
    agent: renewed(agent),
    replication: renewed(replication),
    monitor: renewed(monitor),
    former: formerOf(secrets),
  };
}

/**
 * Returns the accounts with a new password for the superuser. The list `former` has a limited
 * length. Of its entries that differ only in the superuser's password, just the newest is kept, so
 * that repeated changes do not push out old passwords of the agent's account.
 */
export function withPassword(secrets: SecretsDocument, password: string): SecretsDocument {
  if (secrets.superuser.password === password) return secrets;
  const former = secrets.former?.filter(({ agent }) => agent !== secrets.agent.password) ?? [];
  return {
    ...secrets,
    superuser: { ...secrets.superuser, password },
    former: formerOf({ ...secrets, former }),
  };
}

function formerOf({
  superuser,
  agent,
  replication,
  monitor,
  former = [],
}: SecretsDocument): NonNullable<SecretsDocument['former']> {
  const present = {
    superuser: superuser.password,
    agent: agent.password,
    replication: replication.password,
    monitor: monitor.password,
  };
  return [present, ...former].slice(0, FORMER_AT_MOST);
}

/** Whether pgaudit is loaded. The monitor only polls, and as no superuser can't exempt itself. */
const IS_AUDITED = "current_setting('pgaudit.log_level', true) is not null";

/** The role attributes that each account needs. */
const ATTRIBUTES: Record<keyof Accounts, string> = {
  superuser: 'superuser createdb createrole replication bypassrls login',
  agent: 'superuser login',
  replication: 'replication login',
  monitor: 'login',
};

/**
 * Creates the missing accounts, and restores the passwords and privileges of the existing ones. The
 * agent's account already exists, because initdb creates it. May be called repeatedly.
 * @param keepChosen whether the superuser keeps a password and privileges that a person has set
 */
export async function setUpAccounts(
  sql: Sql,
  secrets: SecretsDocument,
  keepChosen = false,
): Promise<void> {
  // These commits must not wait for replicas, which may be unable to connect until the new
  // replication password is committed. If a failover loses a change, the agent repeats it.
  await sql.query('set synchronous_commit = local');
  const settings = await roleSettingsOn(sql);
  for (const key of ['superuser', 'replication', 'monitor', 'agent'] as const) {
    const { user, password } = secrets[key];
    const [found] = await sql.query<{ stored: string | null }>(
      'select rolpassword as stored from pg_authid where rolname = $1',
      [user],
    );
    if (
      keepChosen &&
      key === 'superuser' &&
      found !== undefined &&
      !isFormer(secrets, found.stored)
    )
      continue;
    const limits = key === 'superuser' ? '' : " connection limit -1 valid until 'infinity'";
    const role = `role ${quoteIdent(user)}`;
    const statements = [
      `${found === undefined ? 'create' : 'alter'} ${role} with ${ATTRIBUTES[key]}${limits} password '${verifier(password, saltOf(secrets, user))}'`,
      ...(connecting(secrets).includes(user) ? [`alter ${role} reset all`] : []),
      ...(key === 'superuser' ? [] : settings.map((setting) => `alter ${role} set ${setting}`)),
    ];
    await quietly(sql, asOwn(statements.join('; ')));
  }
  await change(sql, `grant pg_monitor to ${quoteIdent(secrets.monitor.user)}`);
  if ((await sql.query(`select where ${IS_AUDITED}`)).length > 0)
    await change(sql, `alter role ${quoteIdent(secrets.monitor.user)} set pgaudit.log = none`);
  await openDatabase(sql, secrets);
  await openTemplate(sql, secrets);
  const changed = await sql.query<{ role: string; database: string }>(
    `select a.rolname as role, d.datname as database from pg_db_role_setting s
     join pg_roles a on a.oid = s.setrole join pg_database d on d.oid = s.setdatabase
     where a.rolname = any($1)`,
    [connecting(secrets)],
  );
  for (const { role, database } of changed)
    await change(
      sql,
      `alter role ${quoteIdent(role)} in database ${quoteIdent(database)} reset all`,
    );
  await sql.query('reset synchronous_commit');
}

async function roleSettingsOn(sql: Sql): Promise<string[]> {
  const [row] = await sql.query<{ major: number }>(
    "select current_setting('server_version_num')::int / 10000 as major",
  );
  return roleSettings(row!.major);
}

const change = (sql: Sql, statement: string): Promise<unknown> => sql.query(asOwn(statement));

/** Makes the database `postgres` accessible: agents and slot synchronization connect to it. */
async function openDatabase(sql: Sql, { replication, monitor }: SecretsDocument): Promise<void> {
  const [found] = await sql.query<{ open: boolean }>(
    "select datallowconn as open from pg_database where datname = 'postgres'",
  );
  if (found === undefined) await sql.query('create database postgres template template0');
  else if (!found.open) await sql.query('alter database postgres allow_connections true');
  await change(
    sql,
    `grant connect on database postgres to ${quoteIdent(replication.user)}, ${quoteIdent(monitor.user)}`,
  );
}

/** Selects a row if template1 accepts connections, but not those of this role. */
const keptOutOfTemplate = (role: string): string =>
  `select from pg_database t where t.datname = 'template1' and t.datallowconn
     and not has_database_privilege(${role}, t.oid, 'connect')`;

/** Checks ask in template1 when `postgres` fails. One that is closed or missing is left so. */
async function openTemplate(sql: Sql, { replication, monitor }: SecretsDocument): Promise<void> {
  for (const { user } of [replication, monitor])
    if ((await sql.query(keptOutOfTemplate('$1::name'), [user])).length > 0)
      await change(sql, `grant connect on database template1 to ${quoteIdent(user)}`);
}

/** Whether the stored verifier matches one of the superuser's former passwords that is not in use again. */
const isFormer = ({ former = [], superuser }: SecretsDocument, stored: string | null): boolean =>
  former.some((one) => one.superuser !== superuser.password && isFor(stored, one.superuser));

/** The accounts that agents and replicas connect with. */
const connecting = ({ agent, replication }: SecretsDocument): string[] => [
  agent.user,
  replication.user,
];

/** Selects the ALTER ROLE settings that could hinder the sessions of agents and replicas. */
export const withSettings = (
  secrets: SecretsDocument,
  all: readonly SessionSettings[],
): SessionSettings[] =>
  all
    .filter(({ role }) => role !== null && connecting(ownAccounts(secrets)).includes(role))
    .map((one) => ({
      ...one,
      settings: one.settings.filter((setting) => !roleSettings(LOGIN_TRIGGERS).includes(setting)),
    }))
    .filter(({ settings }) => settings.length > 0);

/** Changes the password of an existing account. */
export async function setPassword(sql: Sql, { user, password }: Account): Promise<void> {
  await quietly(sql, asOwn(`alter role ${quoteIdent(user)} with password '${verifier(password)}'`));
}

/**
 * The SCRAM verifier of a password, which PostgreSQL stores and accepts in place of the password
 * ("Password Authentication" in the manual). Sending the verifier keeps the password out of the
 * server's log and statistics views. A verifier contains no characters that need escaping.
 */
const verifier = (password: string, salt?: Buffer): string =>
  formatVerifier(makeVerifier(password, salt));

/**
 * An account's SCRAM salt, which reveals nothing about the password. It is the same in all groups:
 * coordinators log in to datanodes with the client's SCRAM keys, which depend on the salt.
 */
const saltOf = ({ agent }: SecretsDocument, user: string): Buffer =>
  createHmac('sha256', agent.password).update(`salt\0${user}`).digest().subarray(0, 16);

/**
 * Whether all accounts exist with the right passwords and privileges. The superuser belongs to the
 * user, so any password is accepted for it, except a former one that pgorbit has replaced.
 */
export async function accountsAreSet(sql: Sql, secrets: SecretsDocument): Promise<boolean> {
  const rows = await sql.query<{ name: string; verifier: string | null; able: boolean }>(
    `select rolname::text as name, rolpassword as verifier,
       rolcanlogin and rolconnlimit = -1 and coalesce(rolvaliduntil, 'infinity') = 'infinity'
         and (rolsuper or rolname <> $2) and (rolreplication or rolname <> $3)
         and (rolname <> $4 or pg_has_role(r.oid, 'pg_monitor', 'usage'))
         and (rolname <> $4 or not ${IS_AUDITED} or exists (select from pg_db_role_setting, unnest(setconfig) one
           where setrole = r.oid and setdatabase = 0 and starts_with(one, 'pgaudit.log=')))
         and coalesce(datallowconn and has_database_privilege(r.oid, d.oid, 'connect'), false)
         and not exists (${keptOutOfTemplate('r.oid')})
         and (current_setting('server_version_num')::int < ${LOGIN_TRIGGERS * 10_000} or exists (
           select from pg_db_role_setting where setrole = r.oid and setdatabase = 0 and setconfig @> $5::text[])) as able
     from pg_authid r left join pg_database d on datname = 'postgres' where rolname = any($1)`,
    [
      Object.keys(ATTRIBUTES).map((key) => secrets[key as keyof Accounts].user),
      secrets.agent.user,
      secrets.replication.user,
      secrets.monitor.user,
      roleSettings(LOGIN_TRIGGERS),
    ],
  );
  const rowOf = ({ user }: Account) => rows.find(({ name }) => name === user);
  const superuser = rowOf(secrets.superuser);
  return (
    superuser !== undefined &&
    !isFormer(secrets, superuser.verifier) &&
    [secrets.agent, secrets.replication, secrets.monitor].every((account) => {
      const found = rowOf(account);
      return found?.able === true && isPasswordOf(account, found.verifier ?? '');
    })
  );
}

/** Whether the verifier that PostgreSQL stores was computed from the account's password. */
export const isPasswordOf = (account: Account, stored: string): boolean =>
  isFor(stored, account.password);

/**
 * The last results of isFor(). The same passwords are compared every few seconds, and a verifier
 * with many iterations takes half a second to compute.
 */
const compared = new Map<string, boolean>();
const COMPARED_AT_MOST = 100;

/** Whether the stored verifier was computed from this password. */
function isFor(stored: string | null, password: string): boolean {
  if (stored?.startsWith('SCRAM-SHA-256$') !== true) return false;
  const key = `${stored} ${password}`;
  const known = compared.get(key);
  if (known !== undefined) return known;
  const { salt, iterations } = parseVerifier(stored);
  const result =
    iterations <= MOST_ITERATIONS &&
    formatVerifier(makeVerifier(password, Buffer.from(salt), iterations)) === stored;
  if (compared.size >= COMPARED_AT_MOST) compared.clear();
  compared.set(key, result);
  return result;
}

/** Session defaults that ALTER ROLE or ALTER DATABASE has set for a role, a database, or both. */
export interface SessionSettings {
  role: string | null;
  database: string | null;
  /** Each entry has the form `name=value`. */
  settings: string[];
}

/** Generates the PostgreSQL accounts of a new cluster. */
export function drawSecrets(superuser = 'postgres'): SecretsDocument {
  const account = (user: string) => ({ user, password: drawPassword() });
  return {
    superuser: account(superuser),
    agent: account(AGENT_ROLE),
    replication: account('pgorbit_replication'),
    monitor: account('pgorbit_monitor'),
  };
}
