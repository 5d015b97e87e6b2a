/** Who may connect to a branch, and with which password. */
import { createHmac } from 'node:crypto';
import { PATIENT } from '../../backup/copy/cut-off.ts';
import { parseRule, selectorOf } from '../../engine/hba-rule.ts';
import { tlsBefore } from '../../engine/hba.ts';
import { setPassword, setUpAccounts } from '../../engine/accounts.ts';
import type { Sql } from '../../engine/sql.ts';
import type { Account, Accounts } from '../../model/spec.ts';
import { BRANCH_OPERATOR } from '../../model/branch.ts';

const SCRAM = 'scram-sha-256';

/** A role's account on the branch with this secret. One password tells nothing about another. */
export const accountOn = (secret: string, user: string): Account => ({
  user,
  password: createHmac('sha256', secret).update(user).digest('base64url').slice(0, 24),
});

/**
 * Replaces every password in the copy, so that no client of the source gets in by mistake.
 * @param source names the accounts of pgorbit
 * @returns the roles that can log in
 */
export async function replacePasswords(
  session: Sql,
  secret: string,
  source: Accounts,
): Promise<string[]> {
  const sql: Sql = {
    query: (text, params) => session.query(text, params, PATIENT),
    close: () => session.close(),
  };
  const own = {
    superuser: accountOn(secret, source.superuser.user),
    agent: accountOn(secret, source.agent.user),
    replication: accountOn(secret, source.replication.user),
    monitor: accountOn(secret, source.monitor.user),
  };
  await sql.query('begin');
  await setUpAccounts(sql, own);
  const rows = await sql.query<{ name: string; login: boolean }>(
    'select rolname as name, rolcanlogin as login from pg_authid where rolpassword is not null or rolcanlogin order by 1',
  );
  const isOwn = (name: string): boolean => Object.values(own).some(({ user }) => user === name);
  for (const { name } of rows) if (!isOwn(name)) await setPassword(sql, accountOn(secret, name));
  await sql.query('set local synchronous_commit = on');
  await sql.query('commit');
  return rows.filter(({ login }) => login).map(({ name }) => name);
}

/**
 * pg_hba.conf of a branch. Whoever the manifest's rules reject is rejected. All others need the
 * branch's password, whichever method admits them to the source. Pure.
 * @param tls whether other machines must use TLS
 * @param superuser the rules that name this role are for the console's operators, too
 * @param isStrict whether `tls` also holds for those whom a rule admits
 */
export function branchHba(
  rules: readonly string[],
  agentUser: string,
  tls: boolean,
  superuser = 'postgres',
  isStrict = true,
): string {
  const lines = [
    `local all "${agentUser}" ${SCRAM}`,
    ...(tls && isStrict ? tlsBefore(rules) : []),
    ...rules.map((rule) => withPassword(rule, superuser)),
    `local all all ${SCRAM}`,
    `host all all 127.0.0.1/32 ${SCRAM}`,
    `host all all ::1/128 ${SCRAM}`,
    `${tls ? 'hostssl' : 'host'} all all all ${SCRAM}`,
  ];
  return `${lines.join('\n')}\n`;
}

function withPassword(line: string, superuser: string): string {
  const rule = parseRule(line);
  if (rule.users.some(({ text }) => text === superuser))
    rule.users.push({ text: BRANCH_OPERATOR, isQuoted: false });
  return [...selectorOf(rule), rule.method === 'reject' ? 'reject' : SCRAM].join(' ');
}
