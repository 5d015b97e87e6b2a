/** Checks the `roles` and `databases` of a group, as far as that needs no server. */
import { refusalOf } from '../engine/settings.ts';
import { type DatabaseSpec, NAME_BYTES, type RoleSpec } from '../model/declared.ts';
import type { GroupInput } from './check-input.ts';
import { SETTING_NAME } from './names.ts';
import { inKey, inValue, type Problems, valueAt } from './problem.ts';
import { describe, suggest } from './words.ts';

const RESERVED = {
  role: /^(?:postgres|public|none|current_user|current_role|session_user|__proto__|pg_.*|pgorbit_.*)$/,
  database: /^(?:postgres|template0|template1|pgorbit|__proto__)$/,
};

/** Why a role or database can't have this name; null if it can. */
export function faultOfName(kind: keyof typeof RESERVED, name: string): string | null {
  const subject = `the ${kind} name ${describe(name)}`;
  const bytes = Buffer.byteLength(name);
  if (name === '') return `the name of a ${kind} is empty`;
  if (/[\p{Cc}\p{Cs}]/u.test(name)) return `${subject} contains a control character`;
  if (name !== name.trim()) return `${subject} begins or ends with a space`;
  if (bytes > NAME_BYTES)
    return `${subject} has ${bytes} bytes, and PostgreSQL allows ${NAME_BYTES}`;
  return RESERVED[kind].test(name) ? `${subject} is reserved for PostgreSQL or pgorbit` : null;
}

export function* checkDeclared(input: GroupInput): Problems {
  const { group, at } = input;
  for (const kind of ['role', 'database'] as const) {
    const key = `${kind}s` as const;
    if (group.isDatanode && group[key] !== undefined)
      yield inKey(
        [...at, key],
        `the datanode \`${group.name}\` cannot have ${key} of its own`,
        `\`${key}\` in the group that has \`sharding\`, which applies to all datanodes`,
      );
    for (const { name } of group[key] ?? []) {
      const fault = faultOfName(kind, name);
      if (fault !== null) yield inKey([...at, key, name], fault, 'another name');
    }
  }
  for (const role of group.roles ?? []) yield* checkRole(input, role);
  for (const database of group.databases ?? []) yield* checkDatabase(input, database);
}

function* checkRole({ group, at, raw, isValid }: GroupInput, role: RoleSpec): Problems {
  const settings = [...at, 'roles', role.name, 'settings'];
  if (!isValid(...settings)) return;
  const seen = new Set<string>();
  for (const name of Object.keys(valueAt(raw, settings) ?? {})) {
    const [path, plain] = [[...settings, name], name.toLowerCase()];
    const value = String(role.settings[plain]);
    // Under the default mode, a lower `synchronous_commit` is a choice for this role alone.
    const isPromised = group.commit === 'quorum' && group.isCommitChosen !== false;
    const refusal = refusalOf(plain, value, isPromised);
    if (!SETTING_NAME.test(name))
      yield inKey(path, `${describe(name)} is not a valid name for a setting`, 'a name as in SET');
    else if (seen.has(plain)) yield inKey(path, `\`${plain}\` occurs twice`, 'only one of the two');
    else if (/\p{Cc}/u.test(value))
      yield inValue(path, `the value of \`${name}\` has a control character`, 'text on one line');
    else if (refusal !== null)
      yield inValue(
        path,
        `\`${name}\` cannot be ${describe(value)}: ${refusal.reason}`,
        refusal.instead,
      );
    seen.add(plain);
  }
}

function* checkDatabase({ group, at, isValid }: GroupInput, database: DatabaseSpec): Problems {
  if (!isValid(...at, 'roles')) return;
  const declared = (group.roles ?? []).map(({ name }) => name);
  const { name, owner, read, write } = database;
  if (database.readExcept?.length) {
    const path = [...at, 'databases', name, 'read_except'];
    const reader = read.find((role) => role === owner || write.includes(role));
    if (group.usesCitus)
      yield inKey(
        path,
        '`read_except` would leave the shards of Citus open',
        'GRANT instead of `read`',
      );
    else if (reader !== undefined)
      yield inKey(
        path,
        `\`read_except\` has no effect on ${describe(reader)}, which is also the owner or in \`write\``,
        'only other roles in `read`',
      );
  }
  const uses = [
    ...(owner === undefined ? [] : [{ role: owner, keys: ['owner'] }]),
    ...write.map((role, i) => ({ role, keys: ['write', String(i)] })),
    ...read.map((role, i) => ({ role, keys: ['read', String(i)] })),
  ];
  for (const { role, keys } of uses) {
    const path = [...at, 'databases', name, ...keys];
    if (declared.includes(role) || !isValid(...path)) continue;
    yield inValue(
      path,
      `there is no role ${describe(role)} in \`roles\``,
      role === 'postgres'
        ? 'no mention of the superuser, who has all privileges, and owns a new database without `owner`'
        : suggest(role, declared, `\`roles: { ${describe(role)}: {} }\`, also if the role exists`),
    );
  }
}
