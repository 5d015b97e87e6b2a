/**
 * The relations and functions of one database of a sharded cluster, as a coordinator knows them.
 */
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import { familyOf, type Distribution, type Method } from './distribution.ts';
import { REFERENCE_SYSTEMS } from './gtm-rows.sql.ts';
import { Routines, type BuiltIn, type Routine } from './routines.ts';
import { UNKNOWN_CODE, type Unread } from './unread.ts';

export interface Column {
  name: string;
  /** Its attnum on the gtm. */
  number: number;
  /** The type as it is written in SQL, such as `character varying(20)`. */
  type: string;
  /** The name of its domain, if `type` is the base type because old rows may violate the domain. */
  lostDomain?: string | null;
  /** The type without its length, or the base type of a domain. A cast to it truncates nothing. */
  baseType: string;
  /** Whether the type is not built in. Such a type has a different OID on each node. */
  hasUserType: boolean;
  /** Null for the default collation. */
  collation: string | null;
  /** An SQL expression with qualified names, or null. */
  default: string | null;
  /** Whether it is a generated column, which cannot be written. */
  generated: boolean;
}

export interface Relation {
  /** Its OID on the gtm. */
  oid: string;
  /** Changes whenever its rows in the gtm's catalogs do. */
  version?: number;
  schema: string;
  name: string;
  /** The rows of `local` relations are on the gtm: catalogs, sequences and temporary tables. */
  kind: 'table' | 'view' | 'local';
  /** Null if the relation is not on the datanodes. */
  distribution: Distribution | null;
  /**
   * Set if each copy may show other rows, as a view with random() does. A statement for one datanode
   * can use any of these. For all others, `distribution` has only the first.
   */
  varyingCopies?: readonly string[];
  columns: readonly Column[];
  /** Empty if it is deferrable, because it then does not always identify a row. */
  primaryKey: readonly string[];
  /** The columns of its other unique constraints that always identify a row, and the OIDs of `policies`. */
  uniqueKeys?: readonly (readonly string[])[];
  policyIds?: readonly string[];
  /** Whether `definition`, `policies` and `checks` are not the real ones (unread.ts). */
  isUnread?: boolean;
  /** The query of a view. All names in it are qualified, except those of temporary relations. */
  definition: string | null;
  /** Those of the view's options `security_barrier` and `security_invoker` that are on. */
  options: readonly string[];
  isPartitioned: boolean;
  /** Whether a role may have a privilege on only some of its columns. */
  hasColumnGrants: boolean;
  hasRowSecurity: boolean;
  hasRules: boolean;
  /** The expressions of its row security policies, and of its CHECK constraints. */
  policies: readonly string[];
  checks: readonly string[];
  /** The names of the functions of its triggers for changed rows, and for TRUNCATE. */
  triggers: readonly string[];
  truncateTriggers: readonly string[];
  /** Those of `triggers` that can skip the deletion or the update of a row. */
  beforeDelete?: readonly string[];
  beforeUpdate?: readonly string[];
  /** Whether one of them can fire at the commit. */
  defersTriggers?: boolean;
  /** The bits of `tgtype` of those that have transition tables. */
  transitionEvents?: number | null;
  /** Whether a trigger can change or skip its new rows. */
  computesRows: boolean;
  /** Whether its triggers, defaults, constraints, policies or query call functions of users. */
  callsCode: boolean;
  /** The OIDs of its parents, and of the tables that its foreign keys reference. */
  parents: readonly string[];
  references: readonly string[];
  /** The OIDs of its parents, and of the tables whose changes cascade to it. */
  changedBy: readonly string[];
  /** The families of types for which the database has an operator `=` of a user, which may mean anything. */
  ownEqualities?: readonly string[];
}

/** The schemas and temporary relations in which the session finds a name without a schema. */
export interface SearchPath {
  /** As current_schemas(false) returns them. */
  schemas: readonly string[];
  /** The session's temporary relations by name, with the query of each view. */
  temporary: ReadonlyMap<string, string | null>;
}

/** The values of `pclocatortype` in pgxc_class. */
export const LOCATORS: Record<Method, string> = {
  hash: 'H',
  modulo: 'M',
  roundrobin: 'N',
  replication: 'R',
};
export const METHODS = new Map(
  Object.entries(LOCATORS).map(([method, locator]) => [locator, method as Method]),
);

/** Returns the qualified name of a relation, quoted for SQL. */
export const fullName = ({ schema, name }: Relation): string =>
  `${quoteIdent(schema)}.${quoteIdent(name)}`;

/** Returns an expression for a table's OID on any node. Unlike a cast, it needs no right on the schema. */
export const lookUp = ({ schema, name }: Relation): string =>
  `(select c.oid from pg_catalog.pg_class c, pg_catalog.pg_namespace n where n.oid operator(pg_catalog.=) relnamespace
    and nspname operator(pg_catalog.=) ${quoteLiteral(schema)} and relname operator(pg_catalog.=) ${quoteLiteral(name)})`;

/** Whether a relation has complete copies on datanodes. */
export const isReplicated = ({ distribution }: Relation): boolean =>
  distribution?.method === 'replication';

/** Whether `=` on a column of the relation with a type of this family holds only for equal values. */
export const hasPlainEquality = ({ ownEqualities }: Relation, family: string | null): boolean =>
  ownEqualities?.includes(family ?? '') !== true;

export const isIdentity = (column: Column): boolean =>
  column.default?.startsWith('pg_catalog.pgxc_nextval(') === true;

export const writableColumns = ({ columns }: Relation): string[] =>
  columns.filter(({ generated }) => !generated).map(({ name }) => name);

/** Returns the writable columns as an SQL list. */
export const columnList = (relation: Relation): string =>
  writableColumns(relation).map(quoteIdent).join(', ');

/** Returns the column's COLLATE clause, if it needs one. */
export const collateClause = ({ collation }: Pick<Column, 'collation'>): string =>
  collation === null ? '' : ` collate ${collation}`;

interface RelationRow extends Omit<Relation, 'kind' | 'distribution'> {
  kind: string;
  method: string | null;
  key: string | null;
  nodes: string[] | null;
  shards: Distribution['shards'] | null;
}

/** The function of a user's cast, or a constraint of a domain. */
interface Conversion {
  code: string;
  /** The name of the resulting type. */
  target: string;
  /** The names of those of the two types that are not built in. */
  types: readonly string[];
  isImplicit: boolean;
  /** Whether it belongs to a domain that is a part of another type. */
  isNested?: boolean;
}

type Versioned<T> = T & { version: number };

/** The result of pgxc_read_scope(). */
interface Patch {
  map: number;
  scope: string[];
  relations: Versioned<RelationRow>[];
}

/** The result of pgxc_read_definitions(). */
interface Definitions extends Omit<Patch, 'scope'>, Surroundings {
  versions: number[];
  routines: Versioned<Routine>[];
}

/** What belongs to no relation and no routine. */
interface Surroundings {
  operators: [name: string, implementation: string][];
  hasImplicitCode?: boolean;
  ownEqualities?: string[];
  hasCollatedTypes?: boolean;
  conversions?: Conversion[];
  /** The names of the fields of composite types and of the results of functions. */
  fields?: string[];
}

const local = (schema: string, name: string, definition: string | null = null): Relation => ({
  oid: '',
  schema,
  name,
  kind: definition === null ? 'local' : 'view',
  distribution: null,
  columns: [],
  primaryKey: [],
  definition,
  options: [],
  isPartitioned: false,
  hasColumnGrants: false,
  hasRowSecurity: false,
  hasRules: false,
  policies: [],
  checks: [],
  triggers: [],
  truncateTriggers: [],
  computesRows: false,
  callsCode: schema === 'pg_temp',
  parents: [],
  references: [],
  changedBy: [],
});

export class Tables {
  /** The version of the map of row locations. It increases when rows move between datanodes. */
  readonly map: number;
  /** Whether the gtm has the functions for guards and views, such as pgxc_touched(). */
  readonly isCurrent: boolean;
  /** Whether a cast, operator or domain calls a function of a user, which no statement then names. */
  readonly hasImplicitCode: boolean;
  /** Whether a domain or composite type has a collation of its own. */
  readonly hasCollatedTypes: boolean;
  readonly conversions: readonly Conversion[];
  readonly #surroundings: Surroundings;
  readonly #builtIn: BuiltIn;
  readonly #changedWith = new Map<string, Relation[]>();
  readonly #byOid: Map<string, Versioned<Relation>>;
  readonly #byName: Map<string, readonly Relation[]>;
  #allRoutines: readonly Versioned<Routine>[];
  #routines: Routines | null = null;
  #datanodes: readonly string[] | null = null;
  #hasDeferredTriggers: boolean | null = null;

  /**
   * @param document the result of pgxc_read_definitions() or pgxc_read_scope()
   * @param before the definitions that the caller of that function has known
   */
  constructor(document: string, builtIn: BuiltIn, before: Tables | null) {
    const read = JSON.parse(document) as Definitions | Patch;
    this.#builtIn = builtIn;
    this.map = read.map;
    if ('scope' in read) {
      this.#surroundings = before!.#surroundings;
      this.#allRoutines = before!.#allRoutines;
      this.#byOid = new Map(before!.#byOid);
      this.#byName = new Map(before!.#byName);
      for (const oid of read.scope) this.#remove(oid);
      for (const row of read.relations) this.#add(relationOf(row));
    } else {
      const { versions, relations, routines, ...surroundings } = read;
      this.#surroundings = surroundings;
      [this.#byOid, this.#byName] = [new Map(), new Map()];
      const fresh = [...relations.map(relationOf), ...routines.map(routineOf)];
      const known = before === null ? [] : before.#all;
      const byVersion = new Map([...known, ...fresh].map((one) => [one.version, one]));
      const all = versions.map((version) => byVersion.get(version)!);
      this.#allRoutines = all.filter((one) => 'body' in one);
      for (const one of all) if (!('body' in one)) this.#add(one);
    }
    const { hasImplicitCode, hasCollatedTypes = false, conversions = [] } = this.#surroundings;
    this.isCurrent = hasImplicitCode !== undefined;
    this.hasImplicitCode = hasImplicitCode ?? false;
    this.hasCollatedTypes = hasCollatedTypes;
    this.conversions = conversions;
  }

  #add(known: Versioned<Relation>): void {
    const { ownEqualities = [] } = this.#surroundings;
    const isCurrent = (known.ownEqualities ?? []).join() === ownEqualities.join();
    const relation = isCurrent ? known : { ...known, ownEqualities };
    this.#byOid.set(relation.oid, relation);
    this.#byName.set(relation.name, [...this.named(relation.name), relation]);
  }

  #remove(oid: string): void {
    const name = this.#byOid.get(oid)?.name;
    if (name === undefined) return;
    const others = this.named(name).filter((one) => one.oid !== oid);
    this.#byOid.delete(oid);
    this.#byName.set(name, others);
  }

  /** Whether the object still exists, and is still unread. */
  lacks({ catalog, oid }: Unread): boolean {
    const found =
      catalog === 'pg_proc' ? this.#allRoutines.find((one) => one.oid === oid) : this.withOid(oid);
    return found?.isUnread === true;
  }

  /** @param document the result of pgxc_deparse() for the object; null if that has been dropped */
  withCode({ catalog, oid }: Unread, document: string | null): Tables {
    const unchanged: Patch = { map: this.map, scope: [], relations: [] };
    const next = new Tables(JSON.stringify(unchanged), this.#builtIn, this);
    const code = { ...(JSON.parse(document ?? '{}') as object), isUnread: false };
    if (catalog === 'pg_proc')
      next.#allRoutines = this.#allRoutines.map((one) =>
        one.oid === oid ? { ...one, ...code } : one,
      );
    else if (this.#byOid.has(oid)) {
      const relation = { ...this.#byOid.get(oid)!, ...code };
      next.#remove(oid);
      if (document !== null)
        next.#add({ ...relation, definition: withCallsOfNow(relation.definition) });
    }
    return next;
  }

  get routines(): Routines {
    return (this.#routines ??= new Routines(
      this.#allRoutines,
      this.#builtIn,
      (name) =>
        this.named(name).some(({ kind, schema }) => kind !== 'local' && schema !== 'pgorbit'),
      (word) => [
        ...this.named(word).flatMap(({ definition }) => definition ?? []),
        ...this.functionsOfOperator(word).map((one) => `${quoteIdent(one)}()`),
        ...this.conversions.flatMap(({ code, types }) => (types.includes(word) ? code : [])),
      ],
    ));
  }

  /** The datanodes on which at least one table is stored. */
  get datanodes(): readonly string[] {
    return (this.#datanodes ??= [
      ...new Set(this.relations.flatMap((one) => one.distribution?.nodes ?? [])),
    ]);
  }

  /** PostGIS's table of spatial reference systems, if the database has it. */
  get referenceSystems(): Relation | undefined {
    return this.named(REFERENCE_SYSTEMS).find(
      ({ kind, columns }) => kind === 'local' && columns[0]?.name === 'srid',
    );
  }

  get hasDeferredTriggers(): boolean {
    return (this.#hasDeferredTriggers ??= this.relations.some((one) => one.defersTriggers));
  }

  get #all(): Versioned<Relation | Routine>[] {
    return [...this.#byOid.values(), ...this.#allRoutines];
  }

  /** Returns the versions of the definitions that are complete, and contain none of these texts. */
  versionsWithout(texts: readonly string[]): number[] {
    const isValid = (one: Relation | Routine): boolean => {
      const code = texts.length === 0 ? '' : textsIn(one).join('\n');
      return one.isUnread !== true && !texts.some((text) => code.includes(text));
    };
    return this.#all.filter(isValid).map(({ version }) => version);
  }

  /** The text of all definitions, for searching it. */
  get code(): string {
    return textsIn(this.#all).join('\n');
  }

  get relations(): Relation[] {
    return [...this.#byOid.values()];
  }

  withOid(oid: string): Relation | undefined {
    return this.#byOid.get(oid);
  }

  /** Returns the relations of this name in all schemas. */
  named(name: string): readonly Relation[] {
    return this.#byName.get(name) ?? [];
  }

  /**
   * Returns undefined if the relation does not exist, or did not when the definitions were read.
   */
  find(schema: string | undefined, name: string, path: SearchPath): Relation | undefined {
    if ((schema ?? 'pg_temp').startsWith('pg_temp') && path.temporary.has(name))
      return local('pg_temp', name, path.temporary.get(name));
    if (schema === undefined && this.#builtIn.relations.has(name)) return local('pg_catalog', name);
    if (schema !== undefined && /^(?:pg_|information_schema$|pgorbit$)/.test(schema))
      return local(schema, name);
    for (const one of schema === undefined ? path.schemas : [schema]) {
      const found = this.named(name).find((relation) => relation.schema === one);
      if (found !== undefined) return found;
    }
    return schema === undefined && path.schemas.includes('information_schema')
      ? local('information_schema', name)
      : undefined;
  }

  /** Whether any relation or composite type has a column of this name. */
  hasField(name: string): boolean {
    return (
      this.#surroundings.fields?.includes(name) === true ||
      this.relations.some(({ columns }) => columns.some((one) => one.name === name))
    );
  }

  /** Returns the names of the functions that implement the users' operators of this name. */
  functionsOfOperator(name: string): string[] {
    return this.#surroundings.operators
      .filter(([one]) => one === name)
      .map(([, routine]) => routine);
  }

  /** Returns a table, and all tables whose rows a statement on it may change. */
  changedWith(table: Relation): readonly Relation[] {
    if (table.oid === '') return [table];
    let others = this.#changedWith.get(table.oid);
    if (others === undefined) {
      // The table itself is not kept, because a statement may have it from former definitions.
      others = closure(
        table,
        this.relations.filter(({ changedBy }) => changedBy.length > 0),
        'changedBy',
      ).slice(1);
      this.#changedWith.set(table.oid, others);
    }
    return [table, ...others];
  }

  /** Returns a table with its partitions or children. */
  familyOf(table: Relation): Relation[] {
    return closure(table, this.changedWith(table), 'parents');
  }

  /** Returns the tables whose foreign keys reference the table. */
  referencing({ oid }: Relation): Relation[] {
    return this.relations.filter(({ references }) => references.includes(oid));
  }
}

const textsIn = (value: unknown): unknown[] =>
  typeof value === 'object' ? Object.values(value ?? {}).flatMap(textsIn) : [value];

const routineOf = (row: Versioned<Routine>): Versioned<Routine> =>
  (row.body as string | null) === null ? { ...row, body: UNKNOWN_CODE, isUnread: true } : row;

function closure(
  first: Relation,
  others: readonly Relation[],
  link: 'changedBy' | 'parents',
): Relation[] {
  const found = new Map([[first.oid, first]]);
  for (const oid of found.keys())
    for (const one of others)
      if (one[link].includes(oid) && !found.has(one.oid)) found.set(one.oid, one);
  return [...found.values()];
}

/** Dumps of old versions of PostgreSQL spell CURRENT_DATE and its relatives with such a cast. */
const withCallsOfNow = (code: string | null): string | null =>
  code?.replaceAll(/\('now'::text\)(?=::(?:date|time))/gi, '(pg_catalog.now())') ?? null;

function relationOf(found: Versioned<RelationRow>): Versioned<Relation> {
  const { kind, method: locator, key, nodes, shards, ...row } = found;
  const method = METHODS.get(locator ?? '');
  const type = row.columns.find(({ name }) => name === key)?.type ?? '';
  const length = Number(/\d+/.exec(type)?.[0] ?? Infinity);
  return {
    ...local(row.schema, row.name),
    ...row,
    columns: row.columns.map((one) => ({ ...one, default: withCallsOfNow(one.default) })),
    definition: withCallsOfNow(row.definition),
    ...(row.isUnread && {
      definition: kind === 'v' ? UNKNOWN_CODE : null,
      policies: [],
      checks: [],
    }),
    isPartitioned: kind === 'p',
    kind: kind === 'v' ? 'view' : method === undefined ? 'local' : 'table',
    distribution:
      method === undefined
        ? null
        : {
            method,
            column: key,
            family: familyOf(type),
            length,
            nodes: nodes ?? [],
            ...(shards && { shards }),
          },
  };
}
