/** Compares a declared role with the one that a server has. Pure, except for new passwords. */
import { shownSetting } from '../../model/conceal.ts';
import type { RolePasswords, RoleSpec } from '../../model/declared.ts';
import { shellWord } from '../../system/shell-word.ts';
import { formatVerifier, makeVerifier } from '../../wire/scram.ts';
import { drawPassword, isPasswordOf } from '../accounts.ts';
import { quoteIdent, quoteLiteral } from '../quote.ts';
import { type Finding, type Findings, named, obstacle, type ServerInput, shared } from './step.ts';

const PASSWORDS_KEPT = 10;

export const withNewest = (passwords: readonly string[], newest: string): string[] =>
  [...new Set([newest, ...passwords])].slice(0, PASSWORDS_KEPT);

export interface PasswordPlan {
  role: string;
  /** What has to be stored before any server gets the verifier. */
  passwords: string[];
  /** The same on all nodes, to which coordinators log in with the client's keys. */
  verifier: string | null;
  /** Whether the password has not been set before. */
  isNew: boolean;
  findings: Finding[];
}

/**
 * A password that a person has set stays, because the former one may have leaked. Only a
 * `password_file` overrules that, and only for a role whose password pgorbit has known. A
 * password that a person has removed is replaced only by a new one.
 */
export function planPassword(
  { name: role, passwordFile }: RoleSpec,
  stored: RolePasswords | undefined,
  { applied, facts }: ServerInput,
): PasswordPlan {
  const found = named(facts.roles, role);
  const verifier = found?.verifier ?? null;
  const isValid = (password: string): boolean =>
    isPasswordOf({ user: role, password }, verifier ?? '');
  const isKnown = stored?.passwords.some(isValid) === true;
  const isForeign = found !== undefined && !isKnown && named(applied.roles, role) === undefined;
  const passwords = isForeign ? [] : (stored?.passwords ?? []);
  const fromFile = passwordFile === undefined ? undefined : stored?.fromFile;
  const keep = (...findings: Finding[]): PasswordPlan => ({
    role,
    passwords,
    verifier,
    isNew: false,
    findings,
  });
  const use = (password: string): PasswordPlan => ({
    role,
    passwords: withNewest(passwords, password),
    verifier: isValid(password) ? verifier : formatVerifier(makeVerifier(password)),
    isNew: password !== passwords[0],
    findings: [],
  });
  const wanted = fromFile ?? passwords[0];
  if (found === undefined && wanted === undefined && passwordFile !== undefined)
    return keep(
      obstacle(
        `the \`password_file\` of role ${quoteIdent(role)} has not been read`,
        `run \`pgorbit up\` on a machine that has ${passwordFile}`,
      ),
    );
  if (found === undefined) return use(wanted ?? drawPassword());
  if (wanted === undefined) return keep();
  const command = `pgorbit password --user ${shellWord(role)}`;
  if (verifier === null && passwords.includes(wanted))
    return keep({
      warning: `the password of role ${quoteIdent(role)} was removed, and is not put back; ${fromFile === undefined ? `\`${command} --generate\` sets a new one` : `write a new one into ${passwordFile}, and run \`pgorbit up\``}`,
    });
  const isOurs = passwords.length > 0 && (isKnown || fromFile !== undefined);
  if (isOurs || isValid(wanted)) return use(wanted);
  return keep({
    warning:
      fromFile === undefined
        ? `role ${quoteIdent(role)} has a password that pgorbit did not set, and keeps it; \`${command}\` stores it or sets another`
        : `role ${quoteIdent(role)} existed with another password than its file has, and keeps it; \`${command} < ${shellWord(passwordFile!)}\` changes it`,
  });
}

export function* planRole(spec: RoleSpec, password: PasswordPlan, input: ServerInput): Findings {
  const role = quoteIdent(spec.name);
  const found = named(input.facts.roles, spec.name);
  const before = named(input.applied.roles, spec.name);
  const drift = (text: string): string | null =>
    before === undefined ? null : `role ${role} ${found === undefined ? 'is missing' : text}`;
  const { verifier, isNew, passwords } = password;
  if (found === undefined)
    yield { ...shared(`CREATE ROLE ${role} LOGIN`, drift('')), ...(verifier && { verifier }) };
  else if (passwords.length > 0) {
    if (verifier !== null && verifier !== found.verifier) {
      const why = isNew ? null : drift('does not have its newest password');
      yield { ...shared(`ALTER ROLE ${role}`, why), verifier };
    }
    if (!found.mayLogIn)
      yield {
        warning: `role ${role} may not log in, and stays locked out; to admit it, run: ALTER ROLE ${role} LOGIN VALID UNTIL 'infinity'`,
      };
  }
  if (found?.isSuperuser === true)
    yield { warning: `role ${role} is a superuser and stays one, so no privileges limit it` };

  const present = new Map(
    found?.settings.map((line) => {
      const at = line.indexOf('=');
      return [line.slice(0, at).toLowerCase(), line.slice(at + 1)];
    }),
  );
  const has = (name: string, value: string): boolean =>
    present.has(name) &&
    (literalsOf(name, present.get(name)!) === literalsOf(name, value) ||
      (input.facts !== input.visible && isWithoutUnit(present.get(name)!, value)));
  for (const [name, value] of Object.entries(spec.settings))
    if (!has(name, value)) {
      const set = `ALTER ROLE ${role} SET ${quoteIdent(name)} =`;
      const why = before?.settings[name] === value ? `does not have the declared ${name}` : null;
      yield {
        ...shared(`${set} ${literalsOf(name, value)}`, why && drift(why)),
        ...(shownSetting(name, value) !== value && { shown: `${set} '********'` }),
      };
    }
  for (const name of Object.keys(before?.settings ?? {}))
    if (!Object.hasOwn(spec.settings, name) && present.has(name))
      yield shared(`ALTER ROLE ${role} RESET ${quoteIdent(name)}`, null);
}

/** The units of times and of sizes. Any of them, or a page, can be a setting's own unit. */
const UNITS: Record<string, number>[] = [
  { ms: 1, s: 1e3, min: 6e4, h: 36e5, d: 864e5 },
  { B: 1, kB: 2 ** 10, page: 2 ** 13, MB: 2 ** 20, GB: 2 ** 30, TB: 2 ** 40 },
];

/** Citus copies a role's settings to a datanode in their own units: `5min` becomes 300000. */
function isWithoutUnit(present: string, value: string): boolean {
  const [, amount, unit = ''] = /^([\d.]+) *(\w+)$/.exec(value) ?? [];
  const units = UNITS.find((one) => Object.hasOwn(one, unit)) ?? {};
  return Object.values(units).some(
    (own) =>
      String(Math.round((Number(amount) * units[unit]!) / own)) === present && present !== '0',
  );
}

/** For the settings with GUC_LIST_QUOTE, SET takes one literal as one element of the list. */
function literalsOf(name: string, value: string): string {
  const hasNames = name === 'search_path' || name === 'temp_tablespaces';
  if (!hasNames && !name.endsWith('_preload_libraries')) return quoteLiteral(value);
  return (value.match(/"(?:[^"]|"")*"|[^\s,]+/g) ?? [''])
    .map((one) => {
      if (one.startsWith('"')) return one.slice(1, -1).replaceAll('""', '"');
      return hasNames ? one.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase()) : one;
    })
    .map(quoteLiteral)
    .join(', ');
}
