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

type RoleName = Pick<GivenPassword, 'group' | 'role'>;

/** Changes the entries of these roles, and adds those that are missing. */
export function withEntries<Role extends RoleName>(
  stored: readonly RolePasswords[],
  roles: readonly Role[],
  edit: (entry: RolePasswords, role: Role) => Partial<RolePasswords>,
): RolePasswords[] {
  const keyOf = ({ group, role }: RoleName): string => `${group}/${role}`;
  const entries = new Map(stored.map((entry) => [keyOf(entry), entry]));
  for (const one of roles) {
    const entry = entries.get(keyOf(one)) ?? { group: one.group, role: one.role, passwords: [] };
    entries.set(keyOf(one), { ...entry, ...edit(entry, one) });
  }
  return [...entries.values()];
}

export const withFiles = (
  stored: readonly RolePasswords[],
  files: readonly GivenPassword[],
): RolePasswords[] => withEntries(stored, files, (_, file) => ({ fromFile: file.password }));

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

/** What has never been applied, as after a restore into a new cluster, is a difference, too. */
export const withUnapplied = (report: DeclaredReport): DeclaredReport =>
  report.drift.length === 0 && report.statements.length > 0
    ? { ...report, drift: ['the roles and databases are not yet as declared'] }
    : report;

export const notChecked = (group: string, why: string): DeclaredReport => ({
  group,
  statements: [],
  drift: [],
  warnings: [`the roles and databases were not checked: ${why}`],
});
