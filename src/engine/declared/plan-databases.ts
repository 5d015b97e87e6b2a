/** Compares a declared database with the one that a server has. Pure. */
import type { DatabaseSpec } from '../../model/declared.ts';
import { AGENT_ROLE } from '../../wire/own-settings.ts';
import { quoteIdent } from '../quote.ts';
import { type Access, ACCESSES, accessRole, OBJECT_KINDS, PRIVILEGES } from './access.ts';
import type { AccessFacts, Contents, DatabaseFacts, TableGrants } from './facts.ts';
import {
  type Finding,
  type Findings,
  named,
  obstacle,
  type ServerInput,
  shared,
  type Step,
} from './step.ts';

/** The first version in which a membership can be inherited by a role with NOINHERIT. */
const INHERIT_OPTION = 16;
const OBJECTS_PER_GRANT = 200;

const NO_ACCESS: AccessFacts = {
  lacking: [{ kind: 'schema', name: 'public' }],
  undos: [],
  defaults: [],
};
const EMPTY: Contents = { extensions: ['plpgsql'], creators: [], foreignCode: null, access: {} };

interface Subject extends ServerInput {
  spec: DatabaseSpec;
  before: DatabaseSpec | undefined;
  owner: string;
  admitted: readonly string[];
  contents: Contents;
  /** Words a difference, if the manifest has asked for the same before. */
  drift: (wasDeclared: boolean | undefined, text: string) => string | null;
}

export function* planDatabase(spec: DatabaseSpec, input: ServerInput): Findings {
  const database = quoteIdent(spec.name);
  const found = named(input.facts.databases, spec.name);
  if (found?.contents === null)
    return yield obstacle(
      `database ${database} accepts no connections`,
      'allow them with ALTER DATABASE, or take the database out of the manifest',
    );
  const owner = spec.owner ?? found?.owner ?? input.superuser;
  const subject: Subject = {
    ...input,
    spec,
    before: named(input.applied.databases, spec.name),
    owner,
    admitted: found?.admitted ?? ['public'],
    contents: found?.contents ?? EMPTY,
    drift: (wasDeclared, text) =>
      wasDeclared ? `database ${database} ${found === undefined ? 'is missing' : text}` : null,
  };
  const { before, admitted, drift } = subject;
  const isOld = before !== undefined;
  if (found === undefined)
    yield shared(`CREATE DATABASE ${database} OWNER ${quoteIdent(owner)}`, drift(isOld, ''));
  else yield* planOwner(subject, found);
  if (found === undefined || input.applied.created.includes(spec.name)) {
    // Coordinators read its definitions with this role.
    if (input.isSharded && !admitted.includes(input.monitor))
      yield shared(
        `GRANT CONNECT ON DATABASE ${database} TO ${quoteIdent(input.monitor)}`,
        drift(isOld, `does not admit ${input.monitor}`),
      );
    if (admitted.includes('public'))
      yield shared(
        `REVOKE CONNECT ON DATABASE ${database} FROM PUBLIC`,
        drift(isOld, 'admits all roles'),
      );
  }
  yield* planExtensions(subject);
  for (const access of ACCESSES) if (spec[access].length > 0) yield* planGrants(subject, access);
  // A role that moves from one list to the other can read all the time.
  for (const access of ACCESSES) yield* planNewMembers(subject, access);
  for (const access of ACCESSES) yield* planFormerMembers(subject, access);
}

function* planOwner({ spec, before, owner, drift }: Subject, found: DatabaseFacts): Findings {
  const [database, role, former] = [spec.name, owner, found.owner].map(quoteIdent);
  if (found.owner === owner) {
    if (spec.owner !== undefined && !found.admitted.includes(owner))
      yield shared(
        `GRANT CONNECT ON DATABASE ${database} TO ${role}`,
        drift(before?.owner === owner, 'does not admit its owner'),
      );
  } else if (before?.owner === undefined && !found.ownerIsSuperuser)
    yield obstacle(
      `database ${database} exists and belongs to ${former}, who would lose it to ${role}`,
      `declare it without \`owner\`, or first run: ALTER DATABASE ${database} OWNER TO ${role}`,
    );
  else {
    yield shared(
      `ALTER DATABASE ${database} OWNER TO ${role}`,
      drift(before?.owner === owner, `belongs to ${former}`),
    );
    if (before?.owner !== owner)
      yield { warning: `database ${database} goes to ${role}, but its tables keep their owners` };
  }
}

function* planExtensions({ spec, before, contents, facts, drift }: Subject): Findings {
  const database = quoteIdent(spec.name);
  for (const name of new Set(spec.extensions)) {
    if (contents.extensions.includes(name)) continue;
    const extension = quoteIdent(name);
    if (contents.creators === null)
      yield obstacle(
        `database ${database} has no schema public for the extension ${extension}`,
        'create the extension yourself, in a schema of your choice',
      );
    // See "Security Considerations for Extensions" in PostgreSQL's manual.
    else if (contents.foreignCode !== null && !facts.trusted.includes(name))
      yield obstacle(
        `the script of the extension ${extension} runs as a superuser, and could call code of other roles in the schema public of database ${database}, such as ${JSON.stringify(contents.foreignCode)}`,
        `if you trust that code, first run there: CREATE EXTENSION ${extension} CASCADE`,
      );
    else
      yield {
        database: spec.name,
        // With CASCADE, an extension that demands another schema gets it.
        sql: `CREATE EXTENSION IF NOT EXISTS ${extension} SCHEMA public CASCADE`,
        createsExtension: true,
        drift: drift(before?.extensions.includes(name), `lacks the extension ${extension}`),
      };
  }
}

function* planGrants(subject: Subject, access: Access): Findings {
  const { spec, before, owner, admitted, contents, facts, drift } = subject;
  const name = accessRole(access, spec.name);
  const role = quoteIdent(name);
  const isOld = before !== undefined && before[access].length > 0;
  const lacks = (what: string, wasDeclared = true): string | null =>
    drift(isOld && wasDeclared, `lacks the privileges of \`${access}\` on ${what}`);
  const inside = (sql: string, why: string | null): Step => ({
    database: spec.name,
    sql: `${sql} TO ${role}`,
    drift: why,
  });
  if (named(facts.roles, name) === undefined) yield shared(`CREATE ROLE ${role}`, lacks('itself'));
  if (!admitted.includes(name))
    yield shared(`GRANT CONNECT ON DATABASE ${quoteIdent(spec.name)} TO ${role}`, lacks('itself'));
  if (access === 'write' && contents.creators?.includes(name) === false)
    yield inside('GRANT CREATE ON SCHEMA public', lacks('schema public'));
  const { lacking, undos, defaults } = contents.access[access] ?? NO_ACCESS;
  yield* warnOfOtherGrantors(spec.name, access, undos);
  for (const table of undos.filter(({ isOpen }) => isOpen))
    yield {
      database: spec.name,
      sql: `REVOKE ALL ON TABLE ${table.name} FROM ${role} CASCADE`,
      drift: drift(isOld, `opens ${table.name}, the private table of an undo, to \`${access}\``),
    };
  const limits = access === 'read' ? yield* planClosed(subject) : NO_LIMITS;
  const creators = [...new Set([owner, ...spec.write])].filter((one) => one !== AGENT_ROLE);
  for (const kind of OBJECT_KINDS) {
    const grant = `GRANT ${PRIVILEGES[access][kind].join(', ')} ON ${kind.toUpperCase()}`;
    for (const creator of kind === 'table' && !limits.coversFuture ? [] : creators)
      if (
        !defaults.some((one) => one.kind === kind && one.creator === creator && one.schema === null)
      )
        yield inside(
          `ALTER DEFAULT PRIVILEGES FOR ROLE ${quoteIdent(creator)} ${grant}S`,
          lacks(
            `what ${quoteIdent(creator)} creates`,
            creator === owner ? before?.owner === spec.owner : before?.write.includes(creator),
          ),
        );
    const names = lacking.flatMap((one) =>
      one.kind === kind && (kind !== 'table' || limits.covers(one.name)) ? one.name : [],
    );
    for (const some of inBatches(names))
      yield inside(`${grant} ${some}`, lacks(`${kind} ${inShort(names)}`));
  }
}

/** Which tables get a grant, and whether future ones do. */
interface Limits {
  covers: (table: string) => boolean;
  coversFuture: boolean;
}
const NO_LIMITS: Limits = { covers: () => true, coversFuture: true };

/** Takes from `read` the tables that it leaves out. Default privileges can't make such exceptions. */
function* planClosed({
  spec,
  before,
  contents,
  visible,
  drift,
}: Subject): Generator<Finding, Limits, void> {
  const { name: database, readExcept = [] } = spec;
  const role = quoteIdent(accessRole('read', database));
  const { tables = [], parent = null } = contents.closed ?? {};
  const isOld = before !== undefined && before.read.length > 0;
  const wasExcepted = isOld && readExcept.every((name) => before.readExcept?.includes(name));
  const coversFuture = parent === null && readExcept.length === 0;
  for (const { kind, creator, schema } of contents.access.read?.defaults ?? [])
    if (kind === 'table' && !coversFuture)
      yield {
        database,
        sql: `ALTER DEFAULT PRIVILEGES FOR ROLE ${quoteIdent(creator)}${schema === null ? '' : ` IN SCHEMA ${quoteIdent(schema)}`} REVOKE ALL ON TABLES FROM ${role}`,
        drift:
          parent === null
            ? drift(wasExcepted, 'opens all new tables to `read` at once, despite `read_except`')
            : drift(
                isOld,
                `opens all new tables to \`read\` at once, also partitions or children of ${parent}, which has row security`,
              ),
      };
  for (const isExcepted of [true, false]) {
    const names = tables.flatMap((one) =>
      one.isOpen && one.isExcepted === isExcepted ? one.name : [],
    );
    const despite = isExcepted ? '`read_except`' : 'the row security of a parent table';
    for (const some of inBatches(names))
      yield {
        database,
        sql: `REVOKE ALL ON TABLE ${some} FROM ${role} CASCADE`,
        drift: drift(
          isExcepted ? wasExcepted : isOld,
          `opens ${inShort(names)} to \`read\`, despite ${despite}`,
        ),
      };
  }
  yield* warnOfOtherGrantors(database, 'read', tables);
  // The table that is meant may be misspelt or renamed. A datanode need not have every table.
  const unknown = named(visible.databases, database)?.contents?.closed?.unknown ?? [];
  for (const name of unknown)
    yield {
      warning: `database ${quoteIdent(database)} has no table ${JSON.stringify(name)}: \`read\` gets no further tables until you create it or correct \`read_except\`, and run \`pgorbit up\``,
    };
  const closed = new Set(tables.map(({ name }) => name));
  return { covers: (table) => unknown.length === 0 && !closed.has(table), coversFuture };
}

/** A superuser revokes only as the owner. Taking the grant option would also hit other roles. */
function* warnOfOtherGrantors(
  database: string,
  access: Access,
  closed: readonly TableGrants[],
): Findings {
  const role = quoteIdent(accessRole(access, database));
  for (const grantor of new Set(closed.flatMap((one) => one.otherGrantors))) {
    const names = closed.flatMap((one) => (one.otherGrantors.includes(grantor) ? one.name : []));
    yield {
      warning: `database ${quoteIdent(database)} opens ${inShort(names)} to \`${access}\` by a grant of role ${quoteIdent(grantor)}, which \`pgorbit up\` cannot revoke: as that role, revoke it from ${role}`,
    };
  }
}

function* inBatches(names: readonly string[]): Generator<string> {
  for (let at = 0; at < names.length; at += OBJECTS_PER_GRANT)
    yield names.slice(at, at + OBJECTS_PER_GRANT).join(', ');
}

const inShort = (names: readonly string[]): string =>
  `${names[0]}${names.length > 1 ? ` and ${names.length - 1} more` : ''}`;

/** The owner counts as a writer, so that it can use the tables that the writers create. */
function membersOf(spec: DatabaseSpec | undefined, access: Access): Set<string> {
  const members = new Set(spec?.[access]);
  if (access === 'write' && members.size > 0 && spec?.owner !== undefined) members.add(spec.owner);
  return members;
}

function* planNewMembers({ spec, before, facts, drift }: Subject, access: Access): Findings {
  const name = accessRole(access, spec.name);
  for (const member of membersOf(spec, access)) {
    if (named(facts.roles, name)?.members.includes(member)) continue;
    const role = quoteIdent(member);
    const { inherits = true, isSuperuser = false } = named(facts.roles, member) ?? {};
    if (isSuperuser && access === 'read')
      yield obstacle(
        `role ${role} is a superuser, so \`read\` would not keep it from writing`,
        `name another role, or first run: ALTER ROLE ${role} NOSUPERUSER`,
      );
    else if (!inherits && facts.major < INHERIT_OPTION)
      yield obstacle(
        `role ${role} inherits no privileges, so \`${access}\` would have no effect`,
        `name another role, or first run: ALTER ROLE ${role} INHERIT`,
      );
    else
      yield shared(
        `GRANT ${quoteIdent(name)} TO ${role}${inherits ? '' : ' WITH INHERIT TRUE'}`,
        drift(membersOf(before, access).has(member), `does not let ${role} ${access}`),
      );
  }
}

function* planFormerMembers({ spec, before, facts, drift }: Subject, access: Access): Findings {
  const name = accessRole(access, spec.name);
  for (const member of named(facts.roles, name)?.members ?? []) {
    if (membersOf(spec, access).has(member)) continue;
    const role = quoteIdent(member);
    if (before === undefined && named(facts.databases, spec.name) !== undefined)
      yield obstacle(
        `an earlier manifest has let ${role} ${access} database ${quoteIdent(spec.name)}, and declaring it would end that`,
        `add the role to \`${access}\`, or first run: REVOKE ${quoteIdent(name)} FROM ${role}`,
      );
    else
      yield shared(
        `REVOKE ${quoteIdent(name)} FROM ${role} CASCADE`,
        drift(before && !membersOf(before, access).has(member), `lets ${role} ${access}`),
      );
  }
}
