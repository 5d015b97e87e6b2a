/** Brings back the tables and schemas of some mistakes, in one transaction on the primary. */
import type { FormerParent, Mistake, Undone } from '../../model/mistake.ts';
import { PgorbitError } from '../../system/errors.ts';
import { quoteLiteral } from '../quote.ts';
import { putBeside, type Living, type Staged } from './beside.ts';
import { dumpCommands } from './by-hand.ts';
import { withRecord } from './compat.ts';
import {
  choose,
  columnsOf,
  droppedBesides,
  familiesOf,
  lostWithColumns,
  remarkOn,
  unloggedRows,
  type Missing,
} from './choice.ts';
import { bringLargeObjectsBack } from './large-objects.ts';
import { areTaken, neededByColumns, tableKey, type Key } from './objects.ts';
import { findPlaces, schemasOf, tablesOf } from './places.ts';
import { emptyPlan, Plans, withMerge, writePlan } from './plans.ts';
import { markAs } from './private-tables.ts';
import { NeedsDump, Rebuild, titleOf, UNKNOWN_KIND } from './rebuild.ts';
import { findRecords, planAfter, type Recorded } from './records.ts';
import { followObjects, followSchemas, followShared, yieldNames } from './renames.ts';
import { lendSchemas, lendSchemasOf, prepare } from './rights/owners.ts';
import { oidArray, type Progress, type Session } from './session.ts';
import { stepsFor } from './steps.ts';
import { reassignUnsafeTables } from './superusers-tables.ts';
import { Distrust } from './trust.ts';
import { shapeOf } from './versions.ts';

const LISTED = new Set(['schema', 'table', 'view', 'materialized view']);

/** A mistake, and sessions in its database on the copies from just before and just after it. */
export interface Copies {
  mistake: Mistake;
  before: Session;
  after: Session | null;
  /** By today's OID. */
  parents: ReadonlyMap<number, FormerParent>;
}

export interface Returning extends Progress {
  database: string;
  trusted: readonly string[];
  /** Whether the rows that the mistakes have only inserted are wanted, too. */
  withInserted: boolean;
}

/** To be given the mistakes from new to old, so that each finds the tables that it needs. */
export class TableUndo {
  readonly #primary: Session;
  readonly #options: Returning;
  readonly #distrust: Distrust;
  readonly #rebuild: Rebuild;
  #records: Recorded[] = [];
  /** The names of the tables that have returned, by their former OIDs. */
  readonly #returned = new Map<number, string>();
  readonly #staged: Staged[] = [];
  readonly #missing: Missing = [];
  #commands: string[] = [];
  /** To be called after the commit. */
  readonly #restored: (() => Undone['restored'])[] = [];

  constructor(primary: Session, options: Returning) {
    this.#primary = primary;
    this.#options = options;
    this.#distrust = new Distrust(options.trusted);
    this.#rebuild = new Rebuild(primary, this.#distrust, options);
  }

  /** @param mistakes all of the undo, also those that need no copy */
  async begin(mistakes: readonly Mistake[]): Promise<void> {
    await this.#primary.begin();
    await prepare(this.#primary, mistakes, this.#options.trusted);
    this.#records = await findRecords(this.#primary, mistakes, await Plans.read(this.#primary));
  }

  async add(copies: Copies): Promise<void> {
    const { mistake, before: copy, after } = copies;
    const [primary, options, rebuild] = [this.#primary, this.#options, this.#rebuild];
    const sides = { copy, primary };
    options.onStep(`read the definitions before ${mistake.id}`);
    for (const one of after === null ? [copy] : [copy, after]) await one.begin();
    await lendSchemasOf(primary, [mistake]);
    await followShared(sides);
    await followSchemas(sides);
    if (after !== null) await followSchemas({ copy: after, primary });
    const families = await familiesOf(copy, mistake, tablesOf(mistake, options.withInserted));
    await lendSchemas(primary, families);
    const membersOf = (some: { oid: number }[]): number[] =>
      some.flatMap(({ oid }) => families.get(oid)!.members);
    const places = await findPlaces(
      primary,
      mistake,
      [...families.values()],
      this.#records,
      this.#returned,
    );
    const open = places.filter(({ isDone }) => !isDone);
    const returning = open.filter(
      ({ present, oid }) => present === null && !families.get(oid)!.isOfExtension,
    );
    const living: Living[] = [];
    for (const place of open.filter(({ present }) => present !== null)) {
      const later =
        after && ((await shapeOf(after, place.oid)) ?? (await shapeOf(after, place.name)));
      living.push({ place, before: (await shapeOf(copy, place.oid))!, after: later });
    }
    this.#missing.push(
      ...places.flatMap((place) => remarkOn(place, families.get(place.oid)!)),
      ...(await unloggedRows(copy, `oid = any(${oidArray(membersOf(places))})`)),
    );
    const renamed = await yieldNames(sides, membersOf(returning));
    await followObjects(sides);
    if (after !== null) await followObjects({ copy: after, primary });
    const detached = await primary.rows<Missing[number]>(`
      select 'partition ' || oid::regclass as name, 'it was detached and still exists, so it stays as it is' as reason
      from pg_class where oid = any(${oidArray(membersOf(returning))})`);

    const types: Key[] = [];
    for (const one of living) {
      const numbers = [
        ...columnsOf(mistake, one, 'drop-column'),
        ...columnsOf(mistake, one, 'alter-type'),
      ];
      types.push(...(await neededByColumns(copy, one.place.oid, numbers)));
    }
    const { objects, missing } = await choose(
      sides,
      [
        ...schemasOf(mistake).map(({ oid }) => `pg_namespace ${oid}`),
        ...membersOf(returning).map(tableKey),
      ],
      membersOf(
        living.flatMap(({ place }) => (place.lives || this.#returned.has(place.oid) ? [] : place)),
      ).map(tableKey),
      types,
    );
    for (const one of living) missing.push(...(await lostWithColumns(sides, mistake, one)));
    const named = new Set(missing.map(({ name }) => name));
    missing.push(
      ...(await droppedBesides(sides, mistake, objects)).filter(({ name }) => !named.has(name)),
    );
    missing.push(...(await reassignUnsafeTables(copy, objects)));
    const steps = await stepsFor(sides, objects);
    // The copy also has the schemas that return with their privileges.
    for (const session of [copy, primary])
      await this.#distrust.learn(
        session,
        objects.flatMap(({ owner }) => owner ?? []),
      );
    options.onStep('copy the tables into the primary');
    const commands = dumpCommands(mistake, options.database);
    await rebuild.build(copy, objects, steps).catch((cause: unknown) => {
      if (!(cause instanceof NeedsDump)) throw cause;
      const hint = [
        '--table brings back the tables that do not need it. pg_dump brings back everything:',
        ...commands,
      ];
      throw new PgorbitError('operation-failed', `nothing was brought back: ${cause.message}`, {
        hint: hint.join('\n'),
        cause,
      });
    });
    const largeObjects = await bringLargeObjectsBack(sides, mistake, options);
    const staging = { ...sides, ...copies, progress: options };
    this.#staged.push(...(await putBeside(staging, living, membersOf(returning))));

    const unknown = objects.filter(({ key, kind }) => !rebuild.hasSteps(key) && kind !== 'index');
    const invalid = objects.filter(({ key, kind }) => !rebuild.hasSteps(key) && kind === 'index');
    if (unknown.length > 0) this.#commands = commands;
    this.#missing.push(
      ...detached,
      ...renamed,
      ...missing,
      ...unknown.map((object) => ({ name: titleOf(object), reason: UNKNOWN_KIND, object })),
      ...invalid.map((object) => ({ name: titleOf(object), reason: 'it was invalid' })),
      ...largeObjects.missing,
    );
    const rows = new Map<Key, number>();
    for (const table of returning) {
      const key = tableKey(table.oid);
      const name = objects.find((one) => one.key === key)?.name ?? table.name;
      this.#returned.set(table.oid, name);
      const [target] = await primary.run(`select to_regclass(${quoteLiteral(name)})::oid`);
      const plan = { ...emptyPlan(mistake, table.oid, Number(target)), hasReturned: true };
      await writePlan(primary, await withMerge(primary, plan, null));
      rows.set(
        key,
        membersOf([table]).reduce((sum, oid) => sum + (rebuild.rows.get(tableKey(oid)) ?? 0), 0),
      );
    }
    this.#restored.push(() => [
      ...objects
        .filter(
          ({ key, kind }) =>
            LISTED.has(kind) && rebuild.isBack(key) && (kind !== 'table' || rows.has(key)),
        )
        .map(({ key, kind, name }) => ({ kind, name, rows: rows.get(key) ?? null })),
      ...largeObjects.restored,
    ]);
  }

  /** @param mistakes those that were added */
  async commit(
    mistakes: readonly Mistake[],
  ): Promise<Pick<Undone, 'restored' | 'missing' | 'commands'> & { staged: Staged[] }> {
    const primary = this.#primary;
    const returned = [...this.#returned.keys()];
    await lendSchemasOf(primary, mistakes);
    const plans = await Plans.read(primary);
    for (const { mistake, name, comment, tables, ...staged } of this.#staged) {
      const record = { ...staged.record, returned };
      const oids = [record.before.oid, record.table.oid] as const;
      const fresh = { ...emptyPlan(mistake, ...oids), made: { record, tables } };
      await writePlan(primary, planAfter(plans.find(mistake, ...oids), fresh));
      await primary.asSuperuser(
        `comment on table ${name} is ${quoteLiteral(withRecord(comment, record))}`,
      );
    }
    const records = await findRecords(primary, mistakes, await Plans.read(primary));
    for (const one of mistakes) {
      const own = records.filter(({ mistake }) => mistake === one);
      const isPart = one.narrowed || own.some(({ conflicts }) => conflicts !== null);
      const state = own.some(({ isMerged }) => !isMerged)
        ? 'unmerged'
        : isPart
          ? 'partly'
          : 'fully';
      await primary.asSuperuser(`select ${markAs(state, [one])}`);
    }
    await this.#rebuild.link();
    await primary.commit();
    await this.#rebuild.validate();

    const doubtful = this.#missing.filter(({ object }) => object !== undefined);
    // The tables are back, so this must not fail.
    const taken = await areTaken(
      primary,
      doubtful.map(({ object }) => object!),
    ).catch((): boolean[] => []);
    const present = new Set(doubtful.filter((_, at) => taken[at]));
    const missing = new Map(
      [...this.#missing.filter((one) => !present.has(one)), ...this.#rebuild.missing].map(
        ({ name, reason }) => [name, reason],
      ),
    );
    const needsDump = [...missing.values()].includes(UNKNOWN_KIND);
    return {
      restored: this.#restored.flatMap((list) => list()),
      staged: this.#staged,
      missing: [...missing].map(([name, reason]) => ({ name, reason })),
      ...(needsDump && { commands: this.#commands }),
    };
  }
}
