/**
 * The roles and databases that a manifest declares. They are lists and not maps, because any text
 * can be a name, also `constructor`.
 */
import { list, map, object, optional, text, texts, type TypeOf } from './schema.ts';
import type { ClusterSpec, GroupSpec } from './spec.ts';

/** PostgreSQL silently shortens a longer name. */
export const NAME_BYTES = 63;
export const PASSWORD_LENGTH = 1024;

export const roleSpec = object({
  name: text,
  /** The defaults of its sessions. Values are written as in postgresql.conf, but without quotes. */
  settings: map(text),
  /** An absolute path on the machine on which `up` runs. */
  passwordFile: optional(text),
});
export type RoleSpec = TypeOf<typeof roleSpec>;

export const databaseSpec = object({
  name: text,
  /** Absent: a new database belongs to the superuser, and an existing one keeps its owner. */
  owner: optional(text),
  extensions: texts,
  /** The roles that may read all tables. */
  read: texts,
  /** The tables that they may not read, as `SCHEMA.TABLE`, or `TABLE` in `public`. */
  readExcept: optional(texts),
  /** The roles that may also change their rows. */
  write: texts,
});
export type DatabaseSpec = TypeOf<typeof databaseSpec>;

/** The passwords that pgorbit has given to a role. Only the server knows which of them is valid. */
export const rolePasswords = object({
  group: text,
  role: text,
  /** The newest first. A restore can make a former one valid again. */
  passwords: texts,
  /** What `up` has last read from the role's `password_file`. */
  fromFile: optional(text),
});
export type RolePasswords = TypeOf<typeof rolePasswords>;

export interface GivenPassword {
  group: string;
  role: string;
  password: string;
}

/** Changes the entry of a role, which is added if it is missing. */
export function withEntry(
  stored: RolePasswords[],
  { group, role }: Pick<GivenPassword, 'group' | 'role'>,
  edit: (entry: RolePasswords) => Partial<RolePasswords>,
): RolePasswords[] {
  const at = stored.findIndex((one) => one.group === group && one.role === role);
  const entry = stored[at] ?? { group, role, passwords: [] };
  return stored.toSpliced(at === -1 ? stored.length : at, 1, { ...entry, ...edit(entry) });
}

export const withFiles = (
  stored: RolePasswords[],
  files: readonly GivenPassword[],
): RolePasswords[] =>
  files.reduce((all, file) => withEntry(all, file, () => ({ fromFile: file.password })), stored);

/** What a group's servers were last given. It tells a change by hand from one of the manifest. */
export const appliedDeclarations = object({
  roles: list(roleSpec),
  databases: list(databaseSpec),
  /** The databases that pgorbit has created, and therefore keeps closed to other roles. */
  created: texts,
});
export type AppliedDeclarations = TypeOf<typeof appliedDeclarations>;
export const NOTHING_APPLIED: AppliedDeclarations = { roles: [], databases: [], created: [] };

export type Declared = Pick<AppliedDeclarations, 'roles' | 'databases'>;

export const declaredIn = ({ roles = [], databases = [] }: Partial<Declared>): Declared => ({
  roles,
  databases,
});

export const declares = ({ roles = [], databases = [] }: Partial<Declared>): boolean =>
  roles.length + databases.length > 0;

export const declaresAny = ({ groups }: ClusterSpec): boolean =>
  Object.values(groups).some(declares);

/** The groups whose servers have a group's roles and databases: itself, and then its datanodes. */
export const nodesOf = ({ name, sharding }: GroupSpec): string[] => [
  name,
  ...(sharding?.datanodes ?? []),
];

/** What an `up` would do for a group. It has neither passwords nor verifiers. */
export const declaredReport = object({
  group: text,
  statements: list(object({ group: text, database: text, sql: text })),
  /** What was changed by hand or by a restore, and is repaired by the statements. */
  drift: texts,
  /** What they leave as it is. */
  warnings: texts,
});
export type DeclaredReport = TypeOf<typeof declaredReport>;
