/**
 * Generates PgBouncer's auth_file. PgBouncer empties all passwords before it reads that file, stops
 * at the first line that it can't read, and reports success. Version 1.18 then accepts the empty
 * passwords. Pure.
 */
import { randomBytes } from 'node:crypto';
import { PGBOUNCER } from '../../contract/proxies.ts';
import { pgBouncerWord } from '../../engine/pgbouncer-rules.ts';
import type { LockedRole } from '../../model/report.ts';

/** The supervisor's name in PgBouncer. No role can have it, because of its prefix. */
export const SUPERVISOR = 'pg_orbit_supervisor';

export interface Role {
  oid: string;
  /** Bytes that are not UTF-8 appear as U+FFFD. */
  name: string;
  verifier: string;
  /** Whether it has the privileges of pg_monitor. */
  monitors: boolean;
}

type Holder = Pick<Role, 'oid' | 'verifier'>;

/** PgBouncer's limit for a name, with doubled quotes, and with the two around it. */
const WORD_BYTES = 129;
/** The limit of PostgreSQL 18. That of PgBouncer 1.18 is 2,047. */
export const VERIFIER_BYTES = 512;
/** PgBouncer takes a secret that it can't parse for a password in plain text. */
const VERIFIER =
  /^SCRAM-SHA-256\$[1-9]\d{0,8}:(?:[a-zA-Z\d+/]{4})*[a-zA-Z\d+/]{2}(?:==|[a-zA-Z\d+/][a-zA-Z\d+/=])\$[a-zA-Z\d+/]{43}=:[a-zA-Z\d+/]{43}=$/;
/** Marks a verifier whose keys are random. */
const LOCKED = `SCRAM-SHA-256$4096:${Buffer.from('locked by pgorbit').toString('base64')}$`;

const randomKey = (): string => randomBytes(32).toString('base64');
const fits = (name: string): boolean => Buffer.byteLength(pgBouncerWord(name)) <= WORD_BYTES;
const isReadable = (verifier: string): boolean =>
  verifier.length <= VERIFIER_BYTES && VERIFIER.test(verifier);

/** The secrets in the text of the file, by the users' names. */
export const usersIn = (text: string): Map<string, string> =>
  new Map(
    [...text.matchAll(/^"(.*)" "([^"]*)"$/gm)].map(([, name, secret]) => [
      name!.replaceAll('""', '"'),
      secret!,
    ]),
  );

/** The last role that had each name. PgBouncer skips the comment in which it is kept. */
const holdersIn = (text: string): Map<string, Holder> =>
  new Map(
    [...text.matchAll(/^; (\d+) (\S+)\n"(.*)" "/gm)].map(([, oid, verifier, name]) => [
      name!.replaceAll('""', '"'),
      { oid: oid!, verifier: verifier! },
    ]),
  );

/** The lines that no password matches. A role can choose the same salt, so its own verifier is none of them. */
export function locksIn(text: string): Map<string, string> {
  const holders = holdersIn(text);
  const isLock = ([name, secret]: [string, string]): boolean =>
    secret.startsWith(LOCKED) && isReadable(secret) && secret !== holders.get(name)?.verifier;
  return new Map([...usersIn(text)].filter(isLock));
}

/**
 * The names that have passed to another role with another password. PgBouncer knows its clients only
 * by name. After the new role's first login, those of the former one would act as the new one.
 * @param former the file that the running PgBouncer has read
 */
export function reusedNames(roles: readonly Role[], former: string): string[] {
  const holders = holdersIn(former);
  return roles.flatMap(({ name, oid, verifier }) => {
    const holder = holders.get(name);
    return holder !== undefined && holder.oid !== oid && holder.verifier !== verifier ? name : [];
  });
}

/** @param occupied the reused names under which clients are still connected */
export function sortOut(
  roles: readonly Role[],
  occupied: readonly string[],
): { admitted: Role[]; locked: LockedRole[] } {
  const judged = roles.map((role) => ({ role, reason: obstacleOf(role, occupied) }));
  return {
    admitted: judged.flatMap(({ role, reason }) => (reason === null ? role : [])),
    locked: judged.flatMap(({ role: { name }, reason }) =>
      reason === null ? [] : { name, reason },
    ),
  };
}

function obstacleOf({ name, verifier }: Role, occupied: readonly string[]): string | null {
  if (/[\p{Cc}\u2028\u2029\ufffd]/u.test(name) || !fits(name))
    return 'its name has control characters, or is not UTF-8';
  if (!isReadable(verifier))
    return `its password is not stored as a SCRAM verifier of at most ${VERIFIER_BYTES} bytes`;
  return occupied.includes(name) ? 'clients of a former role of this name are connected' : null;
}

/**
 * PgBouncer never forgets a user, and has one of its own. Each of those who is none of the roles
 * therefore keeps a line, which no password matches.
 * @param admitted as sortOut() returns them
 * @param former the file that the running PgBouncer has read
 */
export function userList(admitted: readonly Role[], former: string): string {
  const [known, holders, locks] = [usersIn(former), holdersIn(former), locksIn(former)];
  const users = new Map([[SUPERVISOR, known.get(SUPERVISOR) ?? randomKey()]]);
  // The former file may have names that PgBouncer has never read.
  for (const name of [PGBOUNCER, ...known.keys()]) {
    if (name === SUPERVISOR || !fits(name)) continue;
    users.set(name, locks.get(name) ?? `${LOCKED}${randomKey()}:${randomKey()}`);
  }
  for (const role of admitted) {
    users.set(role.name, role.verifier);
    holders.set(role.name, role);
  }
  const lines = [...users].map(([name, secret]) => {
    const holder = holders.get(name);
    const comment = holder === undefined ? '' : `; ${holder.oid} ${holder.verifier}\n`;
    return `${comment}${pgBouncerWord(name)} "${secret}"\n`;
  });
  return lines.join('');
}
